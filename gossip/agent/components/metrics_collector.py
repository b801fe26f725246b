"""Prometheus metrics of the agent, in addition to its node's counters."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from heapq import nlargest
from itertools import pairwise

from prometheus_client import Metric
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.registry import Collector

import gossip
from gossip._util.text import printable
from gossip.agent.component import Context
from gossip.catalog import Health, Services
from gossip.consensus.membership import failure_tolerance

SERVICES_MAX = 100
"""Per-service series are omitted if the pool has more services than this."""

FLAPPING_MAX = 20
FLAPPING_SECONDS = 3600.0
"""Report at most FLAPPING_MAX members that failed and rejoined within FLAPPING_SECONDS."""

DAY = 86400.0


class AgentCollector(Collector):
    """Exports the metrics of the components that this agent runs."""

    def __init__(self, context: Context) -> None:
        self._context = context

    def describe(self) -> Iterable[Metric]:
        """Describes no metrics: the collector is registered before the components start."""
        return ()

    def collect(self) -> Iterator[Metric]:
        context = self._context
        text = "Whether the agent could use its settings when it last read them."
        yield _gauge("agent_reload_successful", text, context.reloaded)
        if context.certificates:
            ends = min(each.not_valid_after_utc for each in context.certificates)
            days = (ends.timestamp() - time.time()) / DAY
            yield _gauge("http_certificate_days", "Days until the HTTP certificate expires.", days)
        for name in ("http", "dns"):
            if name in context.servers:
                text = f"Answers by {name.upper()}."
                answers = CounterMetricFamily(f"gossip_{name}_answers", text, labels=["code"])
                yield _add_samples(answers, context.servers[name].answers)
        if context.calls is not None:
            text = "Calls to the services of this agent, as their proxies report them."
            labels = ["source", "destination", "result"]
            calls = CounterMetricFamily("gossip_calls", text, labels=labels)
            for each, count in [*context.calls.counts.items()]:
                result = "allowed" if each.allowed else "refused"
                calls.add_metric(
                    [printable(each.source), printable(each.destination), result], count
                )
            yield calls
        if context.group is not None:
            status = context.group.status
            leads = status.leader == context.member.name
            yield _gauge("raft_leader", "Whether this agent leads Raft.", leads)
            text = "Whether this agent is in touch with a majority, which has a leader."
            yield _gauge("raft_majority", text, bool(status.leader))
            text = "Whether this agent has met another Raft group, or has stopped in favor of one."
            yield _gauge("raft_conflict", text, bool(context.group.conflicts))
            if servers := context.group.membership.servers:
                voters = sum(each.voter for each in servers)
                yield _gauge("raft_voters", "Voters of the Raft group, alive or not.", voters)
                text = "How many more voters may fail; negative if the majority is lost."
                yield _gauge("raft_failure_tolerance", text, failure_tolerance(servers))
        try:
            yield from _node_metrics(context)
        except gossip.StateError:  # the node is not running
            return


def _node_metrics(context: Context) -> Iterator[Metric]:
    failing = context.member.stats().serf.get("files_failing", 0)
    if context.registrations is not None:
        failing += context.registrations.failing
    text = "Whether the last write to each file of the agent worked."
    yield _gauge("agent_write_successful", text, not failing)
    text = "How often a member failed and came back within the last hour."
    flaps = GaugeMetricFamily("gossip_member_flaps", text, labels=["member"])
    yield _add_samples(flaps, _count_flaps(context.member))
    if context.services is not None:
        yield from _service_metrics(context.services)


def _service_metrics(services: Services) -> Iterator[Metric]:
    catalog = services.look()
    found = {name: catalog.find(name) for name in catalog.indexes("service")}
    counts = {name: Counter(each.status for each in all) for name, all in found.items() if all}
    best = Counter(next(each for each in Health if count[each]) for count in counts.values())
    text = "Services of the pool by the health of their best instance."
    family = GaugeMetricFamily("gossip_services", text, labels=["status"])
    yield _add_samples(family, {each: best[each] for each in Health})
    text = f"Instances of each service; none if there are more than {SERVICES_MAX} services."
    family = GaugeMetricFamily("gossip_service_instances", text, labels=["service", "status"])
    for name, count in counts.items() if len(counts) <= SERVICES_MAX else ():
        for status in Health:
            family.add_metric([printable(name), status], count[status])
    yield family
    checks = Counter(check.status for check in services.own_checks.values())
    family = GaugeMetricFamily("gossip_checks", "Checks of this agent.", labels=["status"])
    yield _add_samples(family, {each: checks[each] for each in Health})


def _count_flaps(node: gossip.Memberlist) -> dict[str, int]:
    """Counts how often each member failed and came back within `FLAPPING_SECONDS`. Returns the
    `FLAPPING_MAX` highest counts."""
    since, now = time.time() - FLAPPING_SECONDS, time.monotonic()
    counts = {}
    for member in node.members():
        if now - member.since < FLAPPING_SECONDS:
            facts = node.why(member.name).facts
            transitions = [each for each in facts if each.kind in ("failed", "left", "joined")]
            counts[member.name] = sum(
                (before.kind, after.kind) == ("failed", "joined") and after.at > since
                for before, after in pairwise(transitions)
            )
    most = nlargest(FLAPPING_MAX, counts, key=counts.__getitem__)
    return {name: counts[name] for name in most if counts[name]}


def _gauge(name: str, text: str, value: float) -> Metric:
    return GaugeMetricFamily(f"gossip_{name}", text, value)


def _add_samples(
    family: CounterMetricFamily | GaugeMetricFamily, values: Mapping[str, float]
) -> Metric:
    for value, count in values.items():
        family.add_metric([printable(value)], count)
    return family
