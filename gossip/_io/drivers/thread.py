"""The thread driver: packets and timers on a thread that needs no GIL; the rest as with asyncio.

The thread (`_worker.pyx`) receives, lets the core answer and sends. The event loop still carries
streams, events and calls: it is woken once for whatever waits in the core, and wakes the thread if
a call of the user made the core's deadline come nearer.
"""

from __future__ import annotations

import _thread
import logging
import math
import os
import threading
import weakref
from collections.abc import Callable, Iterable
from types import BuiltinFunctionType
from typing import TYPE_CHECKING, NamedTuple, TypeAlias
from weakref import WeakSet

from gossip._aead import Backend
from gossip._exit import at_the_end
from gossip._io import bounds
from gossip._io.drivers.driver import Driver
from gossip._io.drivers.layer import UpperLayer
from gossip._io.handles.subscriptions import Hub
from gossip._udp import WAITING, Endpoint
from gossip._worker import Worker
from gossip.config import Config
from gossip.errors import BindError
from gossip.keyring import Keyring

if TYPE_CHECKING:
    from gossip._io.reporting.trace import Trace
    from gossip._udp import EndpointStats

_NEVER = (1 << 63) - 1
_log = logging.getLogger("gossip")


class ThreadDriver(Driver):
    """Runs one node on the event loop that starts it, and its packets on a thread.

    The thread is a daemon, so a program can exit without closing the node.
    """

    kind = "thread"

    def __init__(
        self,
        name: str,
        config: Config,
        keyring: Keyring,
        aead: Backend,
        hub: Hub,
        layer: UpperLayer,
    ) -> None:
        super().__init__(name, config, keyring, aead, hub, layer)
        udp = self.sockets.udp.fileno()
        self._apart = Endpoint(udp, self.sockets.ipv6, self.core, apart=True)
        try:
            self._worker = Worker(self._apart, patience_ns=round(self._patience * 1e9) or _NEVER)
        except OSError as error:
            self.sockets.close()
            reason = os.strerror(error.errno or 0).lower()
            text = f"cannot start the thread of node {name}: {reason}"
            raise BindError(error.errno, text) from error
        self._stop: weakref.finalize[[Worker, threading.Thread, int], ThreadDriver] | None = None
        if aead.needs_gil and keyring.keys:
            text = (
                "%s: packets are encrypted by %s, which needs the GIL: the node answers only as "
                "fast as"
            )
            _log.warning(text + " the interpreter allows", name, aead.name)

    def _copy_packets_to(self, trace: Trace) -> None:
        super()._copy_packets_to(trace)
        self._apart.trace(trace.descriptor())

    def _open_packets(self) -> None:
        self.loop.add_reader(self._worker.fileno(), self._on_news)
        thread = threading.Thread(
            target=_serve,
            args=(self._worker, self.name, self._patience),
            name=f"gossip packets of {self.name}",
            daemon=True,
        )
        self._worker.beat()
        thread.start()
        _threads.add(self)
        self._stop = weakref.finalize(self, _stop, self._worker, thread, os.getpid())
        self._stop.atexit = False  # that would come before the program's own exit handlers

    def _close_packets(self) -> None:
        self.loop.remove_reader(self._worker.fileno())
        _threads.discard(self)
        if self._stop is None or self.stop_thread():
            self._worker.close()  # the garbage collector may come hundreds of nodes later

    def stop_thread(self) -> bool:
        """Returns whether this call has ended the thread."""
        # Not by calling the finalizer: that does nothing once the interpreter has begun to exit.
        pending = None if self._stop is None else self._stop.detach()
        return pending is not None and _stop(*pending[2])

    def forked(self) -> None:
        # The thread exists only in the parent, which owns the descriptors.
        _threads.discard(self)
        super().forked()
        self._apart.detach()

    def packet_stats(self) -> EndpointStats:
        ours, theirs = self.endpoint.stats(), self._apart.stats()
        errors = {
            code: ours["send_errors"].get(code, 0) + theirs["send_errors"].get(code, 0)
            for code in ours["send_errors"].keys() | theirs["send_errors"].keys()
        }
        return {
            "packets_received": theirs["packets_received"],
            "packets_sent": ours["packets_sent"] + theirs["packets_sent"],
            "bytes_received": theirs["bytes_received"],
            "bytes_sent": ours["bytes_sent"] + theirs["bytes_sent"],
            "receive_errors": theirs["receive_errors"],
            "send_errors": errors,
        }

    @property
    def app_stalls(self) -> int:
        return self._worker.stalls

    @property
    def _patience(self) -> float:
        """How long the event loop may be stalled before this node falls silent; 0: for ever."""
        return self._config.app_stall_timeout or 0.0

    def _pulse_seconds(self) -> float:
        return min(bounds.PULSE_SECONDS, (self._patience or math.inf) / 4)

    def _on_beat(self, late: float) -> None:
        self._worker.beat()
        super()._on_beat(late)

    def _on_news(self) -> None:
        if self.closed:  # a forked child runs its loop: the events are the parent's
            return
        self._worker.heard()
        self._finish(WAITING)

    def _wake_in_time(self) -> None:
        self._worker.hurry()


_threads: WeakSet[ThreadDriver] = WeakSet()


def _stop_all() -> None:
    """At the exit of the interpreter: no thread may still use OpenSSL when that is unloaded."""
    for driver in list(_threads):
        driver.stop_thread()


at_the_end(_stop_all)


def make_driver(
    name: str,
    config: Config,
    keyring: Keyring,
    aead: Backend,
    hub: Hub,
    layer: UpperLayer,
) -> Driver:
    """The driver that a configuration names; "auto" uses a thread, unless that would not help."""
    threaded = config.driver == "thread"
    if config.driver == "auto":
        held = aead.needs_gil and keyring.keys
        green = not isinstance(_thread.start_new_thread, BuiltinFunctionType)  # gevent's
        threaded = not (held or green or len(_threads) >= bounds.THREADS_MAX)
    return (ThreadDriver if threaded else Driver)(name, config, keyring, aead, hub, layer)


MakeDriver: TypeAlias = Callable[[str, Config, Keyring, Backend, Hub, UpperLayer], Driver]


class Parts(NamedTuple):
    """The parts of a node that differ when it runs on a private loop (`apart.py`).

    start: how a program starts it, for error texts.
    """

    driver: MakeDriver = make_driver
    keyring: Callable[[Iterable[bytes]], Keyring] = Keyring
    start: str = "use it in `async with`, or `await node.start()`"


PARTS = Parts()


def _serve(worker: Worker, name: str, patience: float) -> None:
    """The thread's function. It needs no GIL while it serves; once it has fallen silent, it can
    afford to wait for the GIL."""
    while worker.run():
        text = (
            "%s: its event loop has been blocked for %g s (app_stall_timeout): the node stops "
            "answering"
        )
        _log.error(text, name, patience)
        if worker.await_beat():
            _log.warning("%s: its event loop runs again, and the node answers again", name)


def _stop(worker: Worker, thread: threading.Thread, process: int) -> bool:
    """Ends the thread, and returns whether it has ended; it needs a moment and the GIL for that. A
    forked child has no such thread."""
    if process != os.getpid():
        return False
    worker.stop()
    if thread is not threading.current_thread():
        thread.join(bounds.THREAD_STOP_SECONDS)
        if thread.is_alive():
            _log.error("%s did not end within %g s", thread.name, bounds.THREAD_STOP_SECONDS)
    return not thread.is_alive()
