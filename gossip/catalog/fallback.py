"""Decides whether a lookup uses the instances on unstable and silent nodes. No I/O.

The check `serfHealth` of these instances is critical, so clients avoid them. If too few other
instances are left, the lookup reports that check as passing. This is decided for each lookup, among
the instances that match the client's filter.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from itertools import islice
from typing import NamedTuple

from gossip._util.answering import is_answering, too_many_unstable
from gossip.catalog.records import Health, Host, Instance, worst

PASSING = (Health.PASSING,)
NOT_CRITICAL = (Health.PASSING, Health.WARNING)

_ANSWERING_CHECKS = {it: Host("", "", port=1, failed=it).own_checks for it in (False, True)}
"""The `serfHealth` check of a member that is neither silent nor unstable, by its `failed`."""


class Condition(NamedTuple):
    """All that the rules need to know about an instance."""

    silent: bool
    unstable: bool
    status: Health  # as if its node were answering


def condition_of(instance: Instance) -> Condition:
    host, checks = instance.host, instance.checks
    is_marked = (host.silent or host.unstable) and not host.failed
    return Condition(host.silent, host.unstable, worst(checks[1:] if is_marked else checks))


def excused(counts: Counter[Condition], usable: Sequence[Health]) -> set[Condition]:
    """The conditions in which `serfHealth` passes although the node is silent or unstable.

    counts: the number of instances in each condition.
    """
    found = {each for each in counts if each.unstable and not each.silent}
    # Some clients accept instances with a warning, and others do not. Use the unstable nodes if
    # either kind of client would otherwise lose more than half of its instances.
    if found and not any(_too_many_unstable(counts, each) for each in (PASSING, NOT_CRITICAL)):
        found = set()
    if any(each.status in usable and (is_answering(each) or each in found) for each in counts):
        return found
    return found | {each for each in counts if each.silent}


def _too_many_unstable(counts: Counter[Condition], statuses: Sequence[Health]) -> bool:
    return too_many_unstable([each for each in counts.elements() if each.status in statuses])


def with_fallback(
    instances: list[Instance],
    usable: Sequence[Health] = PASSING,
    matches: Callable[[Instance], bool] | None = None,
) -> list[Instance]:
    """Returns the instances, and makes `serfHealth` pass where too few instances would be left.

    Instances on unstable nodes pass if they make up more than half of the otherwise healthy
    instances. Instances on silent nodes pass if no other instance is usable.

    Args:
        instances: those that the client has asked for, whatever their health.
        usable: the statuses that the client accepts.
        matches: the client's filter. This function removes no instance: the caller filters the
            result, because the filter may test the check statuses that are decided here. For the
            instances that match, the rule for unstable nodes counts only matching instances. The
            rule for silent nodes always counts all instances, because a matching instance in
            another datacenter may be a better choice than a silent instance here.
    """
    found = _decide(instances, usable)
    if matches is None or all(is_answering(each.host) for each in instances):
        return found
    wanted = [each for each in instances if not each.host.silent and matches(_without_marks(each))]
    decided = {(each.node, each.id): each for each in _decide(wanted, usable)}
    return [decided.get((each.node, each.id), each) for each in found]


def _decide(instances: list[Instance], usable: Sequence[Health]) -> list[Instance]:
    marked = len([each for each in instances if each.host.silent or each.host.unstable])
    passing = (each for each in instances if each.status is Health.PASSING)
    if not marked or any(islice(passing, marked, None)):  # more pass than are marked
        return instances
    conditions = [*map(condition_of, instances)]
    found = excused(Counter(conditions), usable)
    pairs = zip(instances, conditions, strict=True)
    return [_without_marks(each) if condition in found else each for each, condition in pairs]


def _without_marks(instance: Instance) -> Instance:
    """Returns the instance with the checks that it would have if its node were answering."""
    if is_answering(instance.host):
        return instance
    own_check = _ANSWERING_CHECKS[instance.host.failed]
    return Instance(instance.service, instance.host, own_check + instance.checks[1:])
