"""The interface through which the supervisor of a task gets its keys."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import Protocol

from gossip._app.ownership.feature import Ownership
from gossip._app.ownership.view import Servers


class KeyListener(Protocol):
    """Is notified when the keys change."""

    def check_soon(self, key: bytes) -> None:
        """The key may have been added or removed."""

    def check_all_soon(self) -> None:
        """Any key may have been added or removed."""

    def restart(self, key: bytes) -> None:
        """Restarts the task of this key, because the task's entry is outdated."""


class Keys(ABC):
    """The keys that should have a task in some member.

    Attributes:
        ownership: decides which member owns each key.
        name: the name under which `ownership` knows these keys.
    """

    def __init__(self, ownership: Ownership, name: str) -> None:
        self.ownership, self.name = ownership, name

    @abstractmethod
    def watch(self, listener: KeyListener) -> None:
        """Starts to notify the listener of changes."""

    @abstractmethod
    def all(self) -> Iterable[bytes]:
        """Returns a snapshot of the keys, which is safe to iterate over while the keys change."""

    @abstractmethod
    def argument(self, key: bytes) -> object:
        """Returns the original object of an encoded key, which is passed to the task. Returns None
        if the key does not exist now."""

    def owners(self) -> Servers:
        return self.ownership.view.servers(self.name)

    def may_run(self, key: bytes) -> bool:
        """See `Ownership.owns`."""
        return self.ownership.owns(self.name, key)

    def hold(self, key: bytes) -> None:
        """Keeps the key in this member until `free`."""
        self.ownership.running(self.name)[key] = 1

    def free(self, key: bytes) -> None:
        del self.ownership.running(self.name)[key]
        self.ownership.hold(self.name, key)  # see `Ownership.running`
        self.ownership.free(self.name, key)

    def use(self, key: bytes) -> AbstractAsyncContextManager[None]:
        """Returns the context manager in which the user's code runs, between `hold` and `free`."""
        return nullcontext()

    def enter(self, key: bytes) -> None:  # noqa: B027
        """Called in the task, inside `use`, just before the user's code. One more context manager
        would cost each task several objects that the garbage collector visits."""

    def leave(self, key: bytes) -> None:  # noqa: B027
        """Called when that code has ended."""
