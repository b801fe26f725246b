"""The thread that repeats answers over UDP (`_dns.pyx`), and what keeps its answers up to date.

The thread stops repeating when the core counts a change of a member or a record, and passes
questions on to the event loop. The loop lets it go on when it has dropped the answers that changed.
"""

from __future__ import annotations

import asyncio
import os
import random
import socket
import sys
import threading
import weakref
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

from gossip._dns import CLIENT_BYTES, Repeater, key_of
from gossip._udp import keep_from_children
from gossip.catalog import Services
from gossip.servers.dns import wire
from gossip.servers.dns.answers import Known, View

KEPT_MAX = 512
KEPT_BYTES = 8 << 20
"""Answers that the thread has, and their memory. The oldest make room."""

REMADE_MAX = 16
"""Answers in use that are made again after a change, before anybody asks."""

CAUGHT_UP_MAX = 256
"""Questions that came during a change, and are answered before the clients that wait for it."""

PATIENCE = 1.0
"""Seconds for which the thread goes on without the loop: the core does not count all changes."""

UNUSED = 10.0
"""Seconds without a question after which all answers are dropped, so that the loop can rest."""


class Repeating:
    """Takes over the reading of a socket.

    Args:
        services: of a running node.
        datagrams: the socket.
        look: gives the present catalogue.
        make: gives the present answer to a packet.
        readable: answers what `receive` has; an argument says how many at most.
    """

    def __init__(
        self,
        services: Services,
        datagrams: socket.socket,
        look: Callable[[], View],
        make: Callable[[bytes], Known | None],
        readable: Callable[..., None],
    ) -> None:
        self._services, self._family = services, datagrams.family
        self._look, self._make, self._readable = look, make, readable
        self._core = services.node._running().core
        bits = random.SystemRandom().getrandbits
        self._repeater = Repeater(self._core, bits(64), bits(64))
        self._kept: dict[bytes, tuple[bytes, Known, int]] = {}  # with a packet, and its memory
        self._bytes = 0
        self._members = 0  # the last count of changes whose events the catalogue has had
        self._checked: tuple[View, int] | None = None
        self._soon: asyncio.Handle | None = None
        self._beat: asyncio.Handle | None = None
        self._process = os.getpid()
        self._loop = asyncio.get_running_loop()
        self._used_at = self._loop.time()
        self._repeats = 0  # of the thread, at the last check
        self._passed, theirs = socket.socketpair(type=socket.SOCK_DGRAM)
        sockets = self._passed, theirs, datagrams.dup()
        thread = threading.Thread(
            target=self._repeater.run,
            args=(sockets[2].fileno(), theirs.fileno()),
            name="gossip DNS",
            daemon=True,
        )
        # Also when the server is forgotten, and at the interpreter's exit.
        self._stop = weakref.finalize(self, _stop, thread, self._process, *sockets)
        with ExitStack() as failed:
            failed.callback(self._stop)
            for each in *sockets, datagrams:
                each.setblocking(False)
                keep_from_children(each.fileno())
            thread.start()
            self._loop.add_reader(self._passed, readable)
            failed.pop_all()
        services._listeners.append(self._changed)

    def close(self) -> None:
        """Ends the thread."""
        self._services._listeners.remove(self._changed)
        for handle in filter(None, (self._soon, self._beat)):
            handle.cancel()
        if self._process == os.getpid():  # a child shares the loop's selector with its parent
            self._loop.remove_reader(self._passed)
        self._stop()

    def repeated(self) -> list[int]:
        """How many answers the thread gave, by their code."""
        return self._repeater.repeated()

    def receive(self) -> tuple[bytes, Any]:
        """A datagram that the thread has passed on, and its sender. Raises OSError."""
        data = self._passed.recv(CLIENT_BYTES + wire.TCP_BYTES)
        port = int.from_bytes(data[2:4], "big")
        if self._family == socket.AF_INET:
            return data[CLIENT_BYTES:], (socket.inet_ntoa(data[4:8]), port)
        host = socket.inet_ntop(socket.AF_INET6, data[8:24])
        return data[CLIENT_BYTES:], (host, port, 0, int.from_bytes(data[24:28], sys.byteorder))

    def offer(self, packet: bytes, known: Known) -> None:
        """The loop has this answer for a packet: the thread may give it from now on."""
        self._used_at = self._loop.time()
        if self._keep(packet, known) and not self._repeater.allowed:
            self._check_soon()

    def _keep(self, packet: bytes, known: Known) -> bool:
        """A failure is not kept: another datacentre may know more, or the node will soon."""
        key = key_of(packet) if len(packet) <= wire.EDNS_BYTES else None
        if key is None or known.answer.code == wire.Code.FAILED:
            return False
        if key not in self._kept:
            size = self._repeater.keep(packet, wire.plan(known.question, known.answer, udp=True))
            self._kept[key] = packet, known, size
            self._bytes += size
            while len(self._kept) > KEPT_MAX or self._bytes > KEPT_BYTES:
                self._drop(next(iter(self._kept)))
        return True

    def _drop(self, key: bytes) -> bool:
        """Returns whether the answer was in use."""
        packet, _, size = self._kept.pop(key)
        self._bytes -= size
        return self._repeater.drop(packet)

    def _changed(self) -> None:
        """The catalogue may have changed. Clients that wait for that are woken after this, so the
        check comes before their turn."""
        if self._process == os.getpid():
            self._repeater.allow(0, 0)
            self._check_soon()

    def _check_soon(self) -> None:
        """If no event waits in the core now, the catalogue gets those of all changes of members
        before the check: the task that reads them was woken earlier."""
        if self._kept and self._soon is None and self._process == os.getpid():
            members = self._repeater.changes()[0]
            settled = members == self._members or not self._core.waiting
            self._soon = self._loop.call_soon(self._check, members if settled else self._members)

    def _check(self, members: int) -> None:
        """Drops the answers that have changed, and lets the thread go on."""
        if self._process != os.getpid():
            return
        self._members = members
        records = self._repeater.changes()[1]  # before the look, which has at least these
        try:
            self._drop_unused()
            self._renew(self._look())
        finally:
            self._soon = None
        self._repeater.allow(members + records, round(PATIENCE * 1e9) if self._kept else 0)
        if self._beat is not None:
            self._beat.cancel()
        self._beat = self._loop.call_later(PATIENCE / 4, self._check_soon)
        self._readable(CAUGHT_UP_MAX)

    def _drop_unused(self) -> None:
        """Without answers there are no checks, neither by the timer nor after a change."""
        repeats = sum(self.repeated())
        if repeats != self._repeats:
            self._repeats, self._used_at = repeats, self._loop.time()
        elif self._loop.time() - self._used_at > UNUSED:
            for key in list(self._kept):
                self._drop(key)

    def _renew(self, view: View) -> None:
        if self._checked == (view, view.catalog.index):
            return
        self._checked = view, view.catalog.index
        old = [(key, each) for key, (each, known, _) in self._kept.items() if not known.holds(view)]
        in_use = [packet for key, packet in old if self._drop(key)]
        for packet in in_use[:REMADE_MAX]:
            if known := self._make(packet):
                self._keep(packet, known)


def _stop(thread: threading.Thread, process: int, *sockets: socket.socket) -> None:
    """The sockets stay open until the thread has ended, or others could get their numbers. A forked
    child has no thread."""
    if process == os.getpid() and thread.is_alive():
        sockets[0].send(b"\0")
        if thread is not threading.current_thread():
            thread.join()
    for each in sockets:
        each.close()
