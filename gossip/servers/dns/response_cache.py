"""A native thread (`dns.pyx`) that serves cached DNS responses over UDP, and its invalidation.

The thread reads the UDP socket without the GIL. It serves cache hits itself, and passes misses to
the event loop through a socket pair. The loop resolves them and adds the responses to the cache.

The core counts changes of members and records. As soon as that count differs from the count at
which the loop last validated the cache, the thread stops serving and passes on all queries. The
loop then evicts the stale responses, and enables the thread again for `LEASE_SECONDS`.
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

from gossip import _internal
from gossip._io.gevent_compat import real_thread
from gossip._io.native_thread import start_native_thread
from gossip._native.dns import CLIENT_BYTES, Repeater, key_of
from gossip._native.udp import keep_from_children
from gossip.catalog import Services
from gossip.servers.dns import wire
from gossip.servers.dns.answers import CachedResponse, View

CACHE_MAX = 512
CACHE_BYTES = 8 << 20
"""Limits on the cache's entries and memory. The oldest entries are evicted first."""

REFRESH_MAX = 16
"""Maximum number of recently served responses that are recomputed right after a change, instead of
at their next query."""

BACKLOG_MAX = 256
"""Queries queue up while the cache is revalidated after a change. At most this many of them are
served before the blocking queries that the same change wakes."""

LEASE_SECONDS = 1.0
"""Seconds for which the thread may serve before the cache must be revalidated. The limit is needed
because the core does not count every change that affects an answer."""

IDLE_SECONDS = 10.0
"""Seconds without a query after which the cache is cleared, so that the loop can go idle."""


class CacheThread:
    """Reads a UDP socket in the native thread, and keeps that thread's cache valid.

    Args:
        services: the catalog of a running node.
        datagrams: the UDP socket.
        get_view: returns the current catalog view.
        resolve: returns the current response to a query packet.
        readable: serves the queries from `receive`; an optional argument limits their number.
    """

    def __init__(
        self,
        services: Services,
        datagrams: socket.socket,
        get_view: Callable[[], View],
        resolve: Callable[[bytes], CachedResponse | None],
        readable: Callable[..., None],
    ) -> None:
        self._services, self._family = services, datagrams.family
        self._get_view, self._resolve, self._readable = get_view, resolve, readable
        self._core = _internal.require_loop_thread(services.node).core
        bits = random.SystemRandom().getrandbits
        self._repeater = Repeater(self._core, bits(64), bits(64))
        self._cache: dict[
            bytes, tuple[bytes, CachedResponse, int]
        ] = {}  # query packet, response, size
        self._bytes = 0
        self._members = 0  # the member change count up to which the catalog has seen events
        self._checked: tuple[View, int] | None = None
        self._soon: asyncio.Handle | None = None
        self._lease_timer: asyncio.Handle | None = None
        self._pid = os.getpid()
        self._loop = asyncio.get_running_loop()
        self._used_at = self._loop.time()
        self._hits = 0  # the thread's hit count at the last check
        self._miss_socket, theirs = socket.socketpair(type=socket.SOCK_DGRAM)
        sockets = self._miss_socket, theirs, datagrams.dup()
        thread = real_thread("gossip DNS", self._repeater.run, sockets[2].fileno(), theirs.fileno())
        # Also stop the thread on garbage collection and at interpreter exit.
        self._stop = weakref.finalize(self, _stop, thread, self._pid, *sockets)
        with ExitStack() as failed:
            failed.callback(self._stop)
            for each in *sockets, datagrams:
                each.setblocking(False)
                keep_from_children(each.fileno())
            start_native_thread(thread, thread.name)
            self._loop.add_reader(self._miss_socket, readable)
            failed.pop_all()
        services._parts.tracker.listeners.append(self.invalidate)

    def close(self) -> None:
        """Stops the thread."""
        self._services._parts.tracker.listeners.remove(self.invalidate)
        for handle in filter(None, (self._soon, self._lease_timer)):
            handle.cancel()
        if self._pid == os.getpid():  # a child shares the loop's selector with its parent
            self._loop.remove_reader(self._miss_socket)
        self._stop()

    def hit_counts(self) -> list[int]:
        """Returns the number of responses that the thread has served, by response code."""
        return self._repeater.repeated()

    def receive(self) -> tuple[bytes, Any]:
        """Returns a query that the thread passed on, and its sender. Raises OSError."""
        data = self._miss_socket.recv(CLIENT_BYTES + wire.TCP_BYTES)
        port = int.from_bytes(data[2:4], "big")
        if self._family == socket.AF_INET:
            return data[CLIENT_BYTES:], (socket.inet_ntoa(data[4:8]), port)
        host = socket.inet_ntop(socket.AF_INET6, data[8:24])
        return data[CLIENT_BYTES:], (host, port, 0, int.from_bytes(data[24:28], sys.byteorder))

    def offer(self, packet: bytes, cached: CachedResponse) -> None:
        """Caches a response that the loop has computed, so that the thread can serve it."""
        self._used_at = self._loop.time()
        if self._store(packet, cached) and not self._repeater.allowed:
            self._revalidate_soon()

    def _store(self, packet: bytes, cached: CachedResponse) -> bool:
        """Caches a response, and returns whether it is in the cache now.

        SERVFAIL is not cached, because forwarding the query, or joining the pool, may soon give a
        real answer. Nor is a response that follows a CNAME: the thread would shuffle its records,
        but a CNAME must come before its target.
        """
        key = key_of(packet) if len(packet) <= wire.EDNS_BYTES else None
        if key is None or cached.answer.code == wire.Code.FAILED or cached.answer.targets:
            return False
        if key not in self._cache:
            size = self._repeater.keep(packet, wire.plan(cached.question, cached.answer, udp=True))
            self._cache[key] = packet, cached, size
            self._bytes += size
            while len(self._cache) > CACHE_MAX or self._bytes > CACHE_BYTES:
                self._evict(next(iter(self._cache)))
        return True

    def _evict(self, key: bytes) -> bool:
        """Evicts a response, and returns whether it was in use."""
        packet, _, size = self._cache.pop(key)
        self._bytes -= size
        return self._repeater.drop(packet)

    def invalidate(self) -> None:
        """Suspends the thread after a possible catalog change, and schedules revalidation. The
        catalog wakes its blocking queries only after this callback, so revalidation runs first."""
        if self._pid == os.getpid():
            self._repeater.allow(0, 0)
            self._revalidate_soon()

    def _revalidate_soon(self) -> None:
        """Schedules revalidation.

        The cache can only be validated for member changes that the catalog has seen. If the core
        has no pending event now, the catalog's reader task has already been woken, so it sees all
        changes before `_revalidate` runs. Otherwise the previous count of changes is used.
        """
        if self._cache and self._soon is None and self._pid == os.getpid():
            members = self._repeater.changes()[0]
            settled = members == self._members or not self._core.waiting
            self._soon = self._loop.call_soon(
                self._revalidate, members if settled else self._members
            )

    def _revalidate(self, members: int) -> None:
        """Evicts stale responses, and renews the thread's lease."""
        if self._pid != os.getpid():
            return
        self._members = members
        records = self._repeater.changes()[1]  # read before the view, which is then no older
        try:
            self._clear_if_idle()
            self._refresh(self._get_view())
        finally:
            self._soon = None
        self._repeater.allow(members + records, round(LEASE_SECONDS * 1e9) if self._cache else 0)
        if self._lease_timer is not None:
            self._lease_timer.cancel()
        self._lease_timer = self._loop.call_later(LEASE_SECONDS / 4, self._revalidate_soon)
        self._readable(BACKLOG_MAX)

    def _clear_if_idle(self) -> None:
        """Clears an idle cache. An empty cache needs no revalidation, by timer or on change."""
        repeats = sum(self.hit_counts())
        if repeats != self._hits:
            self._hits, self._used_at = repeats, self._loop.time()
        elif self._loop.time() - self._used_at > IDLE_SECONDS:
            for key in list(self._cache):
                self._evict(key)

    def _refresh(self, view: View) -> None:
        if self._checked == (view, view.catalog.index):
            return
        self._checked = view, view.catalog.index
        old = [
            (key, each)
            for key, (each, cached, _) in self._cache.items()
            if not cached.is_fresh(view)
        ]
        in_use = [packet for key, packet in old if self._evict(key)]
        for packet in in_use[:REFRESH_MAX]:
            if cached := self._resolve(packet):
                self._store(packet, cached)


def _stop(thread: threading.Thread, process: int, *sockets: socket.socket) -> None:
    """Stops the thread, and then closes its sockets. In the other order, the thread could use a
    descriptor that was reused meanwhile. A forked child has no thread, and only closes them."""
    if process == os.getpid() and thread.is_alive():
        sockets[0].send(b"\0")
        if thread is not threading.current_thread():
            thread.join()
    for each in sockets:
        each.close()
