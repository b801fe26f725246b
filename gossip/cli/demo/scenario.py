"""The steps of `gossip demo`. Each is run, timed and reported as records; nothing is printed."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field

import gossip
from gossip._core import retransmit_limit, suspicion_k, suspicion_min_ns
from gossip._io.cleanup_steps import close_all
from gossip.cli.demo.cluster import Cluster, DemoNode, lagging, names, wait_for_all
from gossip.cli.demo.record import Fact, Kind, Record, Show
from gossip.cli.demo.workers import Workers
from gossip.members import Status

SECONDS_MAX = 29.0
RETRY_SECONDS = 2.0
TAGS = {"version": "2"}
EVENT, QUERY = "cache-refresh", "uptime"
QUERY_SECONDS = 3.0


@dataclass(frozen=True, slots=True)
class Step:
    """One step of the demo. key: a one-word name. aim: a description. limit: the timeout in
    seconds."""

    key: str
    aim: str
    limit: float
    run: Callable[[], Awaitable[Outcome]]


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a step, as text and as machine-readable facts."""

    text: str
    facts: Mapping[str, Fact] = field(default_factory=dict)


class Scenario:
    """A demo with `count` nodes. `run` returns whether all steps passed; then call `close`.

    step_min: minimum duration of a step in seconds, so that a viewer can follow. knows: a function
    that tests whether the current step's update has reached a node.
    """

    def __init__(self, count: int, show: Show, step_min: float = 0.0) -> None:
        self.cluster = Cluster(count, self._on_event)
        self.count = count
        self._show = show
        self._began = self._step_began = time.monotonic()
        self._step = ""
        self._step_min = step_min
        self.knows: Callable[[DemoNode], bool] = never
        self._retries = 0
        self._workers, self._room = Workers(), ""
        self._victim: str | None = None
        self._accusers: dict[str, str] = {}
        self._heard_at: dict[str, float] = {}
        self._failed_at: list[tuple[float, str]] = []
        self._suspected_first: set[str] = set()
        self._false_alarms: set[tuple[str, str]] = set()
        every, last, leaver = self.cluster.all, self.cluster.all[-1], self.cluster.all[-2]
        self.steps = (
            Step("start", f"{count} nodes open their sockets", 5.0, self._start),
            Step("join", f"all join {every[0].name}; each should see all others", 12.0, self._join),
            Step("update", f"{every[1].name} changes its tags", 8.0, self._update),
            Step("event", f"{every[0].name} sends a user event to all", 8.0, self._event),
            Step("query", f"{every[0].name} sends a query to all", 8.0, self._query),
            Step("call", f"{every[0].name} calls a function in a key's owner", 12.0, self._call),
            Step("fail", f"{last.name} is killed without warning", 24.0, self._fail),
            Step("failover", "the same call should reach a new owner", 8.0, self._failover),
            Step("leave", f"{leaver.name} leaves with a goodbye", 8.0, self._leave),
        )

    # Running the steps.

    async def run(self) -> bool:
        text = f"{self.count} nodes on 127.0.0.1 form a cluster, and survive a crash"
        self._emit(Kind.BEGAN, text, self.timers())
        for step in self.steps:
            if not await self._run_step(step):
                return False
            await asyncio.sleep(self._step_min - self.step_elapsed)
        self._emit(Kind.DONE, *self._summary())
        return True

    async def close(self) -> None:
        # The cluster goes first, so that the workers do not wait for a handover.
        await close_all(self.cluster.close, self._workers.close)

    def suspects(self, each: DemoNode) -> bool:
        """Returns whether a node suspects the killed node."""
        return self._victim is not None and each.status_of(self._victim) is Status.SUSPECT

    @property
    def elapsed(self) -> float:
        return time.monotonic() - self._began

    @property
    def step_elapsed(self) -> float:
        return time.monotonic() - self._step_began

    async def _run_step(self, step: Step) -> bool:
        self._step, self._step_began = step.key, time.monotonic()
        self.knows = never
        self._emit(Kind.STEP_BEGAN, step.aim)
        limit = min(step.limit, SECONDS_MAX - self.elapsed)
        try:
            async with asyncio.timeout(limit):
                outcome = await step.run()
        except TimeoutError:
            late = lagging(self.cluster.up(), self.knows)
            reason = f"not within {limit:.1f} s"
            self._fail_step(reason + (f": waited for {names(late)}" if late else ""), late)
            return False
        except (gossip.GossipError, OSError) as error:
            self._fail_step(f"{type(error).__name__}: {error}", [])
            return False
        self._emit(Kind.STEP_DONE, outcome.text, outcome.facts)
        return True

    def _fail_step(self, reason: str, late: list[DemoNode]) -> None:
        facts: dict[str, Fact] = {"reason": reason, "waited_for": [each.name for each in late]}
        self._emit(Kind.STEP_FAILED, reason, facts)
        step, self._step = self._step, ""
        self._emit(Kind.FAILED, f"step {step!r} failed: {reason}", {"failed_step": step})

    def _emit(self, kind: Kind, text: str, facts: Mapping[str, Fact] | None = None) -> None:
        whole = kind in (Kind.BEGAN, Kind.DONE, Kind.FAILED)
        step, seconds = ("", self.elapsed) if whole else (self._step, self.step_elapsed)
        self._show(Record(kind, self.elapsed, text, step, seconds, facts or {}))

    def interrupted(self) -> None:
        self._emit(Kind.INTERRUPTED, f"interrupted in step {self._step!r}")

    async def _wait_for_all(self, retry: Callable[[list[DemoNode]], Awaitable[None]]) -> None:
        """Waits until the update has reached all nodes. Calls `retry` with the nodes that gossip
        has missed."""
        retry_after = RETRY_SECONDS + self.count / 50
        await wait_for_all(self.cluster.up(), self.knows, retry_after=retry_after, retry=retry)

    async def _push_pull(self, late: list[DemoNode]) -> None:
        """Updates lagging nodes with a push/pull now, rather than after `push_pull_interval`."""
        first = self.cluster.all[0]
        text = f"gossip has missed {len(late)}, a push/pull updates them: {names(late)}"
        self._note(text, {"missed": [each.name for each in late]})
        self._retries += len(late)
        for each in late:
            other = first if each is not first else self.cluster.all[1]
            await each.node.join(other.address)

    def _note(self, text: str, facts: Mapping[str, Fact]) -> None:
        self._emit(Kind.NOTED, text, facts)

    # The steps.

    async def _start(self) -> Outcome:
        self.knows = lambda each: each.address != ""
        await self.cluster.start()
        ports = {each.name: each.node.address.port for each in self.cluster.all}
        text = f"{self.count} nodes, each with a UDP and a TCP socket of its own"
        return Outcome(text, {"ports": ports})

    async def _join(self) -> Outcome:
        nodes, seed = self.cluster.all, self.cluster.all[0].address

        def sees_all(each: DemoNode) -> bool:
            return all(each.status_of(other.name) is Status.ALIVE for other in nodes)

        self.knows = sees_all
        await asyncio.gather(*(each.node.join(seed) for each in nodes[1:]))
        called = self.step_elapsed
        await self._wait_for_all(self._push_pull)
        return Outcome(
            f"{self.count - 1} nodes joined {nodes[0].name}; each sees all {self.count}",
            {"push_pulls": self.count - 1, "push_pull_seconds": round(called, 4)},
        )

    async def _update(self) -> Outcome:
        writer = self.cluster.all[1]
        others = self.cluster.up(without=writer)

        def sees_tags(each: DemoNode) -> bool:
            member = each.members.get(writer.name)
            return each is writer or (member is not None and member.tags == TAGS)

        self.knows = sees_tags
        await writer.node.set_tags(TAGS)
        await self._wait_for_all(self._push_pull)
        text = f"{writer.name} set its tags to version=2; {others_know(others)}"
        return Outcome(text, {"node": writer.name, "tags": dict(TAGS)})

    async def _event(self) -> Outcome:
        sender, nodes = self.cluster.all[0], self.cluster.up()
        sent = {sender.node.send_event(EVENT, b"user:7")}

        def heard(each: DemoNode) -> bool:
            return any(event.ltime in sent for event in each.user_events)

        async def again(late: list[DemoNode]) -> None:
            text = f"gossip has missed {names(late)}: {sender.name} sends it again"
            self._note(text, {"missed": [each.name for each in late]})
            self._retries += len(late)
            sent.add(sender.node.send_event(EVENT, b"user:7"))

        self.knows = heard
        await self._wait_for_all(again)
        twice = sum(
            len(each.user_events) - len({event.ltime for event in each.user_events})
            for each in nodes
        )
        times = sorted(self._heard_at.values())
        half = f"half of them after {times[(len(times) - 1) // 2]:.2f} s"
        text = f"{sender.name}'s event reached all {len(nodes)}, {half}"
        facts: dict[str, Fact] = {
            "node": sender.name,
            "times_sent": len(sent),
            "twice": twice,
            "heard_at": {name: round(at, 4) for name, at in self._heard_at.items()},
        }
        return Outcome(text + (f"; {twice} duplicates" if twice else ""), facts)

    async def _query(self) -> Outcome:
        asker, nodes = self.cluster.all[0], self.cluster.up()
        silent, times = {each.name: each for each in nodes}, 0
        self.knows = lambda each: each.name not in silent
        first = last = 0.0
        while silent:
            if times:
                text = f"no answer from {names(list(silent.values()))}: asked again"
                self._note(text, {"missed": list(silent)})
                self._retries += len(silent)
            chosen = list(silent) if times else []
            async for answer in asker.node.query(QUERY, nodes=chosen, timeout=QUERY_SECONDS):
                silent.pop(answer.node, None)
                last = self.step_elapsed
                first = first or last
            times += 1
        text = f"all {len(nodes)} answered {asker.name}'s {QUERY!r}, the last after {last:.2f} s"
        facts: dict[str, Fact] = {"node": asker.name, "times_asked": times}
        return Outcome(text, facts | {"first": round(first, 4), "last": round(last, 4)})

    async def _call(self) -> Outcome:
        # Three workers only: each pair has a connection, and all sockets are in this one process.
        caller, victim = self.cluster.all[0], self.cluster.all[-1]
        workers = [caller, self.cluster.all[1], victim]
        ready: set[str] = set()
        self.knows = lambda each: each not in workers or each.name in ready
        for each in workers:
            await self._workers.add(each)
            ready.add(each.name)
        self._note(f"{names(workers)} have started an app", {"workers": sorted(ready)})
        for number in itertools.count(1):  # finds a key of the node that the next step kills
            self._room = f"room-{number}"
            if await self._workers.call(caller, self._room) == victim.name:
                break
        text = f"{caller.name}'s serve.at_owner({self._room!r}) ran in {victim.name}"
        return Outcome(text, {"node": caller.name, "key": self._room, "owner": victim.name})

    async def _failover(self) -> Outcome:
        caller = self.cluster.all[0]
        self.knows = lambda each: each is not caller
        owner = await self._workers.call(caller, self._room)
        self.knows = lambda _: True
        text = f"the same call ran in {owner}, the new owner of {self._room!r}"
        return Outcome(text, {"node": caller.name, "key": self._room, "owner": owner})

    async def _fail(self) -> Outcome:
        victim = self.cluster.all[-1]
        others, self._victim = self.cluster.up(without=victim), victim.name
        self._note(f"{victim.name} closes its sockets without warning", {"node": victim.name})
        await victim.stop("killed")

        def failed(each: DemoNode) -> bool:
            return each.status_of(victim.name) is Status.FAILED

        self.knows = failed
        await asyncio.gather(*(each.until(failed) for each in others))
        self._note_failures()
        by_way = len(self._suspected_first)
        text = f"{others_know(others)} that {victim.name} failed; {by_way} suspected it"
        return Outcome(text, {"node": victim.name, "suspect_before": by_way})

    async def _leave(self) -> Outcome:
        leaver = self.cluster.up()[-1]
        others = self.cluster.up(without=leaver)

        def left(each: DemoNode) -> bool:
            return each.status_of(leaver.name) is Status.LEFT

        self.knows = left
        await leaver.node.leave()
        spread = self.step_elapsed
        self._note(f"{leaver.name} has spread its goodbye and closes", {"node": leaver.name})
        await leaver.stop("left")
        await self._wait_for_all(self._push_pull)
        text = f"{others_know(others)} that {leaver.name} left and did not fail"
        return Outcome(text, {"node": leaver.name, "spread_seconds": round(spread, 4)})

    # Events from the nodes.

    def _on_event(self, by: DemoNode, event: gossip.Event) -> None:
        match event:
            case gossip.UserEvent():
                self._heard_at.setdefault(by.name, self.step_elapsed)
            case gossip.MemberSuspected(member, accuser) if member.name == self._victim:
                self._suspected_first.add(by.name)
                self._note_accuser(accuser, "suspects", "it got no answer")
            case gossip.SuspicionConfirmed(member, accuser) if member.name == self._victim:
                self._note_accuser(accuser, "confirms", "it got no answer either")
            case gossip.MemberSuspected(member):
                self._false_alarms.add((member.name, "suspected"))
            case gossip.MemberFailed(member):
                if member.name != self._victim:
                    self._false_alarms.add((member.name, "failed"))
                    return
                self._failed_at.append((self.step_elapsed, by.name))
                if len(self._failed_at) == 1:
                    # On a busy machine, the failure event may replace the unread suspicion.
                    self._note_accuser(event.by, "suspects", "it got no answer")
                    self._note_first_failure(by, event)

    def _note_accuser(self, accuser: str, verb: str, why: str) -> None:
        """Adds a note the first time that a node is reported as an accuser of the killed node."""
        if accuser in self._accusers:
            return
        self._accusers[accuser] = verb
        facts: dict[str, Fact] = {"node": self._victim, "by": accuser, "verb": verb}
        self._note(f"{accuser} {verb} {self._victim}: {why}", facts)

    def _note_first_failure(self, by: DemoNode, event: gossip.MemberFailed) -> None:
        why = f"{event.suspect_for:.1f} s without a refutation"
        if event.cause == "crashed":
            why = "its system refuses packets"
        text = f"{by.name} marks it as failed: {why}"
        facts: dict[str, Fact] = {
            "node": self._victim,
            "by": by.name,
            "cause": event.cause,
            "confirmations": event.confirmations,
            "suspect_for": round(event.suspect_for, 4),
        }
        self._note(text, facts)

    def _note_failures(self) -> None:
        _, last = self._failed_at[-1]
        facts: dict[str, Fact] = {
            "node": self._victim,
            "failed_at": {name: round(at, 4) for at, name in self._failed_at},
        }
        self._note(f"{last} is the last of {len(self._failed_at)}", facts)

    # Statistics.

    def timers(self) -> dict[str, Fact]:
        """Returns the protocol timers that the nodes use."""
        config = self.cluster.all[0].node.config
        interval_ns = round(config.probe_interval * 1e9)
        low = suspicion_min_ns(config.suspicion_mult, self.count, interval_ns) / 1e9
        k = suspicion_k(config.suspicion_mult, self.count)
        return {
            "nodes": self.count,
            "probe_interval": config.probe_interval,
            "probe_timeout": config.probe_timeout,
            "indirect_checks": config.indirect_checks,
            "gossip_interval": config.gossip_interval,
            "gossip_nodes": config.gossip_nodes,
            "push_pull_interval": config.push_pull_interval,
            "retransmissions": retransmit_limit(config.retransmit_mult, self.count),
            "confirmations": k,
            "suspicion_min": round(low, 3),
            "suspicion_max": round(low * config.suspicion_max_timeout_mult if k else low, 3),
        }

    def _summary(self) -> tuple[str, dict[str, Fact]]:
        stats = self.cluster.stats()
        packets = sum(each.packets_sent for each in stats)
        sent = sum(each.bytes_sent for each in stats)
        dropped: Counter[str] = Counter()
        for each in stats:
            dropped.update(each.dropped)
        alarms = sorted(f"{name} {what}" for name, what in self._false_alarms)
        quiet = f"wrongly {', '.join(alarms)}" if alarms else "no living node was suspected"
        text = f"all {len(self.steps)} steps, {packets:,} packets; {quiet}"
        facts: dict[str, Fact] = {
            "nodes": self.count,
            "packets_sent": packets,
            "bytes_sent": sent,
            "dropped": {reason: n for reason, n in sorted(dropped.items()) if n},
            "false_alarms": alarms,
            "missed_by_gossip": self._retries,
        }
        return text, facts


def never(_: DemoNode) -> bool:
    return False


def others_know(others: Sequence[DemoNode]) -> str:
    return f"all {len(others)} others know" if len(others) > 1 else "the other one knows"
