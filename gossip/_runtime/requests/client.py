"""The client side of UDP requests: sends a request in a packet, and retries it over TCP.

Large requests, and requests to members without UDP support, go straight to TCP. Any other request
takes a free slot and the next request number. If no response arrives within RETRY_SECONDS, or the
server says FETCH, the same packet is sent over TCP, and the server deduplicates it. After several
such fallbacks in a row, the member gets only TCP for a while.

A request is sent again as a new one only if it cannot have been handled: the server says DECLINED,
or it says UNKNOWN and remembers every request since this one was first sent. Otherwise the caller
gets an error, so that delivery stays at most once.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable
from dataclasses import dataclass, field
from functools import partial

from gossip._core_events import ROW_STATE, row_address
from gossip._io import clock, limits
from gossip._runtime.drivers.layer_interface import DriverInterface
from gossip._runtime.drivers.stream_errors import Cause, classify
from gossip._runtime.requests.wire import Kind, RequestPacket, fits_packet, parse
from gossip._util.text import printable
from gossip.errors import ClosedError, RequestError, TimeoutExpired
from gossip.members import decode_name, encode_name

CLOCK_DRIFT = 1.01
"""Maximum assumed ratio of a member's clock rate to ours."""

GONE = (2, 3)
"""The states of a `MemberRow` that has failed or left."""


@dataclass(slots=True)
class _Peer:
    """Client state for one generation of a member."""

    process: int  # the member's generation, as known from gossip
    address: tuple[bytes, int]
    generation: (
        int  # the generation for requests: equal to `process` until the server names another
    )
    proof: int = 0
    idle: list[tuple[int, bytes]] = field(default_factory=list)  # free slots: generation and ID
    busy: int = 0
    misses: int = 0  # consecutive requests that fell back to TCP
    paused_until: float = 0.0


@dataclass(slots=True)
class _InFlight:
    """A request in flight."""

    name: bytes
    peer: _Peer
    request: RequestPacket
    deadline: float
    reply: asyncio.Future[RequestPacket]
    timer: asyncio.TimerHandle | None = None
    stream: asyncio.Future[bytes] | None = None
    pause: float = limits.RETRY_SECONDS


class RequestClient:
    """Sends one node's requests, and matches responses to them."""

    def __init__(self, host: DriverInterface) -> None:
        self._driver = host
        self._peers: dict[bytes, _Peer] = {}
        self._in_flight: dict[tuple[bytes, int], _InFlight] = {}
        self._number = 0

    def request(self, name: bytes, message: bytes, wait: float) -> Awaitable[bytes]:
        """Sends a request, and returns an awaitable of the response; await it immediately. Raises
        the same errors as `DriverInterface.request_over_tcp`."""
        peer = self._peer(name) if fits_packet(self._driver.core, message) else None
        if (
            peer is None
            or peer.busy >= limits.SLOTS_PER_MEMBER
            or peer.paused_until > clock.monotonic()
        ):
            return self._driver.request_over_tcp(name, message, wait)
        return self._request_over_udp(name, peer, message, wait)

    def handle_packet(self, packet: RequestPacket) -> None:
        """Handles a reply that arrived over UDP."""
        call = self._in_flight.get((packet.slot, packet.number))
        if call is None or call.reply.done():
            return
        call.peer.proof = packet.proof or call.peer.proof
        if packet.kind != Kind.FETCH:
            call.peer.misses = 0
            call.reply.set_result(packet)
        else:  # not at once: this packet can arrive while `_retry_over_tcp` opens its stream
            self._driver.loop.call_soon(self._retry_over_tcp, call)

    def close(self) -> None:
        for call in self._in_flight.values():
            if not call.reply.done():
                call.reply.set_exception(ClosedError("the node was closed while this call waited"))
                # Marks it retrieved: a simulated crash may have ended the caller.
                call.reply.exception()

    def _peer(self, name: bytes) -> _Peer | None:
        """Returns the member's state, or None if it does not support UDP requests. Also None if it
        has failed or left, because an older release may run at its address by now."""
        core = self._driver.core
        row, process = core.member(name), core.run_of(name)
        if row is None or row[ROW_STATE] in GONE:
            return None
        if not process or not core.can(name, "packet_requests"):
            return None
        peer = self._peers.get(name)
        if peer is None or peer.process != process:
            peer = self._peers[name] = _Peer(process, row_address(row), process)
            if len(self._peers) > limits.REQUEST_PEERS_MAX:
                del self._peers[next(iter(self._peers))]
        return peer

    def _slot_for(self, peer: _Peer) -> tuple[int, bytes]:
        while peer.idle:
            generation, slot = peer.idle.pop()
            if generation == peer.generation:
                return generation, slot
        local_generation = self._driver.core.run_of(encode_name(self._driver.name))
        return peer.generation, local_generation.to_bytes(4) + os.urandom(8)

    async def _request_over_udp(
        self, name: bytes, peer: _Peer, message: bytes, wait: float
    ) -> bytes:
        began = clock.monotonic()
        reply = await self._exchange(name, peer, message, began + wait)
        if reply.kind == Kind.ANSWER:
            return reply.payload
        self._driver.require_open()
        if reply.kind != Kind.DECLINED:
            self._check_unhandled(name, peer, reply, began)
        return await self._driver.request_over_tcp(name, message, began + wait - clock.monotonic())

    async def _exchange(
        self, name: bytes, peer: _Peer, message: bytes, ends: float
    ) -> RequestPacket:
        loop, (generation, slot) = self._driver.loop, self._slot_for(peer)
        self._number = number = self._number + 1
        micros = max(0, round((ends - clock.monotonic()) * 1e6))
        request = RequestPacket(
            Kind.QUESTION, generation, slot, number, peer.proof, micros, message
        )
        call = self._in_flight[slot, number] = _InFlight(
            name, peer, request, ends, loop.create_future()
        )
        peer.busy += 1
        try:
            self._send(name, request)  # the reply can arrive during this call
            call.timer = loop.call_later(limits.RETRY_SECONDS, self._retry_over_tcp, call)
            return await call.reply
        except (asyncio.CancelledError, RequestError, TimeoutExpired):
            if not self._driver.closed:
                self._send(name, RequestPacket(Kind.CANCEL, generation, slot, number))
            raise
        finally:
            del self._in_flight[slot, number]
            peer.busy -= 1
            peer.idle.append((generation, slot))
            if call.timer is not None:
                call.timer.cancel()
            if call.stream is not None:
                call.stream.cancel()

    def _send(self, name: bytes, packet: RequestPacket) -> None:
        self._driver.core.post(name, packet.encode(), clock.monotonic_ns())
        self._driver.pump()

    def _retry_over_tcp(self, call: _InFlight) -> None:
        if call.timer is not None:
            call.timer.cancel()
        if call.stream is not None or call.reply.done() or self._driver.closed:
            return
        left = call.deadline - clock.monotonic()
        call.stream = self._driver.request_over_tcp(call.name, call.request.encode(), left)
        call.stream.add_done_callback(partial(self._on_retry_done, call))

    def _on_retry_done(self, call: _InFlight, stream: asyncio.Future[bytes]) -> None:
        if stream.cancelled() or call.reply.done() or self._driver.closed:
            return
        error, now, peer = stream.exception(), clock.monotonic(), call.peer
        if isinstance(error, RequestError) and self._hit_stream_limit(call, error):
            # The member may be handling the UDP copy, so retry here: a retry by the caller could be
            # handled twice.
            if now < call.deadline:
                call.stream, call.pause = None, min(2 * call.pause, limits.RETRY_SECONDS_MAX)
                pause = min(call.pause, call.deadline - now)
                call.timer = self._driver.loop.call_later(pause, self._retry_over_tcp, call)
                return
            error = TimeoutExpired("timed out")
        if error is not None:
            call.reply.set_exception(error)
            return
        peer.misses += 1
        if peer.misses >= limits.MISSES_MAX:
            peer.paused_until = now + limits.TCP_ONLY_SECONDS
        data = stream.result()
        call.reply.set_result(parse(data) or call.request._replace(kind=Kind.ANSWER, payload=data))

    def _hit_stream_limit(self, call: _InFlight, error: RequestError) -> bool:
        """Whether the TCP retry failed only because a node is at its stream limit."""
        cause = classify(str(error))
        if cause is Cause.CLOSED:
            # A node at its limit closes new streams. So does a Go member or an older release that
            # has taken over the address, and then `_peer` returns None.
            return self._peer(call.name) is not None
        return cause is Cause.BUSY

    def _check_unhandled(
        self, name: bytes, peer: _Peer, reply: RequestPacket, began: float
    ) -> None:
        """Handles an UNKNOWN reply: raises RequestError unless the request cannot have been
        handled. That holds if the member remembers every request to its address since this one was
        sent."""
        peer.generation = int.from_bytes(reply.payload[:4])
        age, elapsed = reply.micros / 1e6, clock.monotonic() - began
        row = self._driver.core.member(name)
        if age <= elapsed * CLOCK_DRIFT or row is None or row_address(row) != peer.address:
            raise RequestError(
                f"{printable(decode_name(name))} was restarted meanwhile, or no longer has the "
                "answer: the request may have been handled"
            )
