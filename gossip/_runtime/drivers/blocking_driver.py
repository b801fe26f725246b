"""The driver of `gossip.blocking`: a thread driver on a private event loop (`loop_thread.py`).

Calls that only read the core or enqueue something run on the calling thread, under the core's lock.
All other calls run on the private loop.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, TypeVar

from gossip._runtime.drivers.accept_member import ThreadedAdmission
from gossip._runtime.drivers.loop_thread import Portal
from gossip._runtime.drivers.thread_driver import ThreadDriver
from gossip.keyring import Keyring

T = TypeVar("T")


class BlockingDriver(ThreadDriver):
    """Runs one node on the loop of a portal, and lets other threads read its state."""

    admission_class = ThreadedAdmission

    def __init__(self, portal: Portal, *settled: Any) -> None:
        super().__init__(*settled)
        self._portal = portal

    def require_open(self) -> None:
        self.require_same_process()
        if self._closed:
            raise self.closed_error()

    def require_loop_thread(self) -> None:
        self.require_open()

    def require_running_loop(self) -> None:
        super().require_loop_thread()

    def call_and_pump(self, call: Callable[[], T]) -> T:
        return self._portal.call(super().call_and_pump, call)

    def run_on_loop(self, call: Callable[[], None]) -> None:
        self.require_open()
        self._portal.call_or_queue(call)

    def enqueue(self, call: Callable[[], T]) -> T:
        result = call()
        self._portal.call_soon(self.pump)
        return result

    def enqueue_threadsafe(self, call: Callable[[], T]) -> T:
        return self.enqueue(call)

    def forked(self) -> None:
        """Also closes the sockets, so that the port is free when the parent exits. This is safe
        because the private loop does not run in a forked child."""
        super().forked()
        self.sockets.close()


class BlockingKeyring(Keyring):
    """The keyring of a blocking node. While the node runs, changes are serialized on its loop."""

    __slots__ = ("_portal",)

    def __init__(self, portal: Portal, keys: Iterable[bytes]) -> None:
        self._portal = portal
        super().__init__(keys)

    def add(self, key: bytes) -> None:
        self._portal.call(super().add, key)

    def use(self, key: bytes) -> None:
        self._portal.call(super().use, key)

    def remove(self, key: bytes) -> None:
        self._portal.call(super().remove, key)
