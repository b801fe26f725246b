"""The right of a task to its entry, which ends when a call deletes that entry."""

from __future__ import annotations

from contextvars import ContextVar
from dataclasses import dataclass

from gossip._app.entries.group import Group
from gossip._app.execution import wrappers
from gossip.errors import StateError


class EntryDeleted(StateError):
    """A task has tried to assign its entry after a call has deleted it."""


@dataclass(slots=True)
class TaskUse:
    """One run of a task.

    Attributes:
        has_taken_it: the task has removed the entry, and has not put it back.
        deletions: that of `Group.deletions` when the run began. Once it differs, an entry of this
            key is another one.
    """

    group: Group
    key: bytes
    deletions: int
    is_running: bool = True
    has_taken_it: bool = False

    def has_lost_it(self) -> bool:
        return self.group.deletions.get(self.key, 0) != self.deletions

    def may_assign(self) -> bool:
        is_there = self.has_taken_it or self.group.entries.has_key(self.key)
        return is_there and not self.has_lost_it()


current: ContextVar[TaskUse | None] = wrappers.inherited(ContextVar("task", default=None))
