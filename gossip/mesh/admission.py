"""Decides who may call one service: when a call begins, and again whenever the rules change."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from gossip._tls.names import Name
from gossip._tls.rules import Rule, decisive
from gossip.mesh.errors import RefusedError
from gossip.mesh.notices import Notices

CALLERS_MAX = 1024
"""For this many callers the calls are counted between two reports."""


@dataclass(frozen=True, slots=True)
class Rules:
    """The rules of one moment.

    default: whether a call is allowed where none fits; None while the rules are unknown.
    """

    listed: tuple[Rule, ...] = ()
    default: bool | None = None

    def refusal(self, caller: Name, own: Name) -> str:
        """Why `caller` may not call `own`; empty if it may."""
        rule = decisive(self.listed, caller, own.service, own.datacenter)
        if self.default if rule is None else rule.allowed:
            return ""
        why = "no rule allows it, and the default is deny"
        if self.default is None:
            why = f"{own.service} does not know the rules now"
        elif rule is not None:
            why = f"the rule `deny {rule.source} to {rule.destination}`"
        return f"{seen_from(own, caller)} may not call {own.service}: {why}"


def seen_from(own: Name, other: Name) -> str:
    """The name of another service as rules write it: `web`, or `web.london` if it is elsewhere."""
    return other.service if other.datacenter == own.datacenter else str(other)


class Admission:
    """The rules of one service, and its open calls. Nobody may call before it has rules.

    Attributes:
        counts: calls by caller and by whether they were allowed; whoever reports them clears it.
    """

    def __init__(self) -> None:
        self.rules = Rules()
        self.counts: Counter[tuple[Name, bool]] = Counter()
        self._open: dict[Callable[[str], object], tuple[Name, Name]] = {}
        self._notices = Notices()

    def admit(self, caller: Name, own: Name) -> None:
        """Raises RefusedError unless a new call may begin. Any thread may ask."""
        refusal = self.rules.refusal(caller, own)
        if len(self.counts) < CALLERS_MAX:
            self.counts[caller, not refusal] += 1
        if refusal:
            self._notices.warn(caller, refusal, refusal)
            raise RefusedError(refusal)
        self._notices.over(caller)

    @contextmanager
    def watching(self, caller: Name, own: Name, end: Callable[[str], object]) -> Iterator[None]:
        """Calls `end` with the reason if the rules come to forbid a call that was admitted."""
        self._open[end] = caller, own
        try:
            yield
        finally:
            self._open.pop(end, None)

    def end(self) -> None:
        """Forbids all calls, open ones too, until it has rules again."""
        self.rules = Rules()
        while self._open:
            end, (_, own) = self._open.popitem()
            end(f"{own.service} takes no more calls")

    def take(self, rules: Rules) -> None:
        """Replaces the rules, and ends the calls that they forbid."""
        if rules == self.rules:
            return
        self.rules = rules
        refusals = {names: rules.refusal(*names) for names in set(self._open.values())}
        for end, names in list(self._open.items()):
            if refusal := refusals[names]:
                del self._open[end]
                end(refusal)
                self._notices.warn(names[0], f"{refusal}; its open calls end", refusal)
