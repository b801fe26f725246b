"""The states of a `ProcessNode`, and the events that change them. No I/O.

Three states change independently. Different threads change them, so each event only assigns.

| event | `Role` | `Apps` |
|---|---|---|
| a web server or a lifespan begins | WORKER | |
| a lifespan ends | the default | |
| a worker's main thread ends | CALLER, also as the default | |
| a lifespan takes the node | the default becomes CALLER | |
| all apps have started | | CALLING for a CALLER, else SERVING |
| an app is added, or the node closes | | PENDING |
| a fork, in the child | the default | PENDING |

| `Placement` | an adapter that blocks | a lifespan of async apps | one with a blocking app |
|---|---|---|---|
| ANY | THREAD | LIFESPAN_LOOP | LIFESPAN |
| LIFESPAN | LIFESPAN_THREAD | LIFESPAN_LOOP | LIFESPAN |
| LIFESPAN_LOOP | refused | LIFESPAN_LOOP | LIFESPAN |
| THREAD, LIFESPAN_THREAD | unchanged | refused | LIFESPAN_THREAD; refused with an async app |

A lifespan without apps is never refused: it takes the loop unless an adapter blocks.
"""

from __future__ import annotations

import os
from enum import Enum, auto

from gossip.errors import WrongLoopError

NEEDS_A_THREAD = (
    "the storage gossip:// and GossipManager block, so they cannot use a node that runs on the "
    "application's event loop: use async+gossip:// and AsyncGossipManager, or a gossip.blocking.App"
)


class Role(Enum):
    """What this process does with the apps."""

    CALLER = auto()  # it only calls them
    SERVER = auto()  # it serves them whenever its node runs
    WORKER = auto()  # it serves them because it works for a web server


class Apps(Enum):
    """How the apps run in this process."""

    PENDING = auto()  # some have not started
    CALLING = auto()
    SERVING = auto()


class Placement(Enum):
    """Who starts the node, and where it runs."""

    ANY = auto()  # a server or the first use starts it, on a thread
    THREAD = auto()  # the same, and an adapter that blocks relies on that thread
    LIFESPAN = auto()  # a lifespan starts it, on a thread
    LIFESPAN_THREAD = auto()  # the same, and an adapter that blocks relies on that thread
    LIFESPAN_LOOP = auto()  # a lifespan starts it, on the application's loop


_SERVING = Apps.SERVING  # each request asks, and Python 3.11 is slow to look up a member
_WITHOUT_LIFESPAN = Placement.ANY, Placement.THREAD
_NEEDS_THREAD = Placement.THREAD, Placement.LIFESPAN_THREAD


class ProcessState:
    """The present states, with a method for each event.

    Attributes:
        default_role: the role of each process that is no worker: CALLER or SERVER.
    """

    def __init__(self, default_role: Role) -> None:
        self.default_role = default_role
        self.placement = Placement.ANY
        # By PID, so that a forked child has no entry.
        self._roles: dict[int, Role] = {}
        self._apps: dict[int, Apps] = {}

    @property
    def role(self) -> Role:
        return self._roles.get(os.getpid(), self.default_role)

    @property
    def is_serving(self) -> bool:
        """Whether this process serves all apps."""
        return self._apps.get(os.getpid()) is _SERVING

    @property
    def has_lifespan(self) -> bool:
        return self.placement not in _WITHOUT_LIFESPAN

    def worker_begins(self) -> None:
        self._roles[os.getpid()] = Role.WORKER

    def lifespan_ends(self) -> None:
        self._roles.pop(os.getpid(), None)

    def main_thread_ends(self) -> None:
        self.default_role = Role.CALLER  # exit handlers may still call the apps
        self._roles.pop(os.getpid(), None)

    def set_apps(self, apps: Apps) -> None:
        self._apps[os.getpid()] = apps

    def require_thread(self) -> None:
        """Called for an adapter that blocks. Raises WrongLoopError."""
        if self.placement is Placement.LIFESPAN_LOOP:
            raise WrongLoopError(NEEDS_A_THREAD)
        self.placement = Placement.LIFESPAN_THREAD if self.has_lifespan else Placement.THREAD

    def placement_in_lifespan(self, *, has_async: bool, has_blocking: bool) -> Placement:
        """Where the node would run with these kinds of apps. Async functions expect the
        application's loop, so it runs there if it can. Raises WrongLoopError."""
        if self.placement not in _NEEDS_THREAD:
            return Placement.LIFESPAN if has_blocking else Placement.LIFESPAN_LOOP
        if has_async:
            raise WrongLoopError(NEEDS_A_THREAD)
        return Placement.LIFESPAN_THREAD

    def lifespan_takes_node(self, placement: Placement) -> None:
        self.placement = placement
        self.default_role = Role.CALLER
