"""gevent support: real threads and selectors in a monkey-patched process.

gevent turns threads into greenlets, and replaces or removes the selectors. A node's loop and packet
thread need real threads, or they would block all greenlets. Callers wait in their own hub, which a
real thread may wake. eventlet's hub does not allow that, so eventlet is refused.

Each function checks for patching when it is called, because a server may patch after `import
gossip`.
"""

from __future__ import annotations

import selectors
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol

from gossip.errors import StateError


def refuse_eventlet() -> None:
    """Raises StateError if eventlet has patched this process."""
    patcher = sys.modules.get("eventlet.patcher")
    if patcher is not None and any(map(patcher.is_monkey_patched, ("thread", "select"))):
        raise StateError(
            "this node cannot run in a process that eventlet has monkey-patched: use gevent"
        )


def _patched(module: str) -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched(module))


def original(module: str, name: str) -> Any:
    """An attribute of a module of the standard library, as it was before gevent's patch."""
    if _patched(module):
        return sys.modules["gevent.monkey"].get_original(module, name)
    return getattr(sys.modules[module], name)


def selector() -> selectors.BaseSelector:
    """Returns an unpatched selector, for an event loop on a real thread."""
    if not _patched("select"):
        return selectors.DefaultSelector()

    class Unpatched(selectors.PollSelector):  # gevent has removed the class for epoll
        _selector_cls = original("select", "poll")

        def select(self, timeout: float | None = None) -> Any:
            # Runs this thread's hub. Only that wakes the greenlets that wait for a lock which this
            # thread has released, such as the lock of a logging handler.
            sys.modules["gevent"].sleep(0)
            return super().select(timeout)

    return Unpatched()


def real_thread(name: str, target: Callable[..., object], *arguments: object) -> threading.Thread:
    """Returns an unstarted daemon thread that is an OS thread even under gevent."""
    kind = _RealThread if _patched("threading") else threading.Thread
    return kind(target=target, args=arguments, name=name, daemon=True)


class _RealThread(threading.Thread):
    """An OS thread under gevent, where `threading.Thread` would start a greenlet."""

    _id: int | None = None
    _alive: Any = None

    def start(self) -> None:
        self._alive = original("_thread", "allocate_lock")()
        self._alive.acquire()
        started = original("_thread", "allocate_lock")()
        started.acquire()
        original("_thread", "start_new_thread")(self._main, (started,))
        started.acquire()

    def _main(self, started: Any) -> None:
        self._id, self._native_id = threading.get_ident(), threading.get_native_id()
        started.release()
        try:
            self.run()
        finally:
            try:  # a thread's first socket creates a gevent hub, which holds descriptors
                sys.modules["gevent"].get_hub().destroy(destroy_loop=True)
            finally:
                self._alive.release()

    @property
    def ident(self) -> int | None:
        return self._id

    def is_alive(self) -> bool:
        return bool(self._alive and self._alive.locked())

    def join(self, timeout: float | None = None) -> None:
        if self._alive.acquire(timeout=-1 if timeout is None else timeout):
            self._alive.release()


class HeldLock(Protocol):
    def acquire(self, *, timeout: float) -> bool: ...
    def release(self) -> None: ...


def held_lock() -> HeldLock:
    """Returns a lock on which the current thread or greenlet waits once, until any thread releases
    it."""
    if _patched("threading"):
        return _HubLock()
    lock = threading.Lock()
    lock.acquire()
    return lock


class _HubLock:
    """Before gevent 26.8, a lock that another thread releases does not wake its waiter."""

    def __init__(self) -> None:
        self._loop = sys.modules["gevent"].get_hub().loop
        self._released = sys.modules["gevent.event"].Event()

    def acquire(self, *, timeout: float) -> bool:
        return bool(self._released.wait(timeout))

    def release(self) -> None:
        with suppress(ValueError):  # the waiter's thread has ended, and its hub is destroyed
            self._loop.run_callback_threadsafe(self._released.set)


def greenlet_starter() -> Callable[..., object] | None:
    """Returns `start(f, *args)`, with which any thread can spawn a greenlet in the current thread;
    None if gevent has not patched threads.

    The application's callbacks must run there, because gevent's sockets only work in the thread
    that created them.
    """
    if not _patched("threading"):
        return None
    gevent = sys.modules["gevent"]
    loop = gevent.get_hub().loop
    return lambda *call: loop.run_callback_threadsafe(gevent.spawn, *call)
