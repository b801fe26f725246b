"""Reports a function that uses a dict without declaring it, and runs away from its key's entry.

Such a function has owners of its own, and does not wait for an entry that moves. Its calls are not
sent to the entry instead: nested calls could then deadlock in a deploy, and the function would lose
the other data that it keeps in its worker.
"""

from __future__ import annotations

from gossip._app.entries.group import Group
from gossip._app.entries.handover import Handover
from gossip._app.functions.spec import FunctionSpec


class Misses:
    """Checks the `at_owner` calls of one function."""

    def __init__(self, spec: FunctionSpec, handover: Handover) -> None:
        self._spec, self._handover, self._ownership = spec, handover, handover.ownership
        # The dicts that the function may use. Its code is searched only at a call, because it may
        # use names that are defined later.
        self._groups = handover.other_dicts(spec) if spec.exclusive else []
        self._is_searched = False

    def are_possible(self) -> bool:
        ownership = self._ownership
        return bool(self._groups and (ownership.waits or len(ownership.view.versions) > 1))

    def check(self, key: bytes) -> None:
        """Call this right before the function runs."""
        if not self.are_possible():
            return
        if not self._is_searched:
            used = self._handover.dicts_of(self._spec)
            self._groups, self._is_searched = [it for it in self._groups if it in used], True
        for group in self._groups:
            is_away = not group.is_mine(key) or self._ownership.awaited(group.name, key) is not None
            if is_away and key not in group.running and not group.entries.has_key(key):
                self._report(group)

    def _report(self, group: Group) -> None:
        name, servers = self._spec.name, self._ownership.view.servers
        advice = "declare it with the same `handover=`"
        if self._spec.handover is not None:
            advice = "let it call a function of that dict with `at_owner`"
        text = (
            f"runs {name} for a key whose entry of {group.name} may be in another worker. If "
            f"{name} uses that entry, {advice}"
        )
        # The deploy of an unchanged program must add no problem, because health checks may read
        # `problems()`. There, an entry is only late, or a worker has yet to declare the function.
        if servers(name).names == servers(group.name).names or name in self._handover.added:
            group.entries.warn(f"moving {name}", text)
        else:
            group.entries.report(f"missed by {name}", text, "entry-missed")
