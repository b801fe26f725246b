"""The right of a task to its entry, which ends when a call deletes that entry."""

from __future__ import annotations

from contextvars import ContextVar
from dataclasses import dataclass

from gossip._app.entries.group import Group
from gossip._app.execution import wrappers
from gossip.errors import StateError


class EntryDeleted(StateError):
    """A task has tried to change its entry after a call has deleted it."""


@dataclass(slots=True)
class TaskUse:
    """One run of a task.

    Attributes:
        has_taken_it: the task has removed the entry, and has not put it back.
        has_lost_it: a call has deleted the entry. A later entry of this key is another one.
    """

    group: Group
    key: bytes
    is_running: bool = True
    has_taken_it: bool = False
    has_lost_it: bool = False

    def may_change(self) -> bool:
        return not self.has_lost_it and (self.has_taken_it or self.group.entries.has_key(self.key))

    def check_for_deletion(self) -> None:
        """Call this between two calls for the key, before the second can add another entry. Whoever
        has taken the entry out may still put it back."""
        if not (self.key in self.group.taken or self.group.entries.has_key(self.key)):
            self.has_lost_it = True


current: ContextVar[TaskUse | None] = wrappers.inherited(ContextVar("task", default=None))
