"""The server side of UDP requests: delivers each request to the application at most once.

It stores the last request of each client slot. A higher request number is a new request, and is
published as `MessageReceived`. The same number over TCP is a retry: it gets the cached response, or
waits for the pending one. A request for another generation in an unknown slot gets UNKNOWN, because
it may have been handled before a restart or an eviction.

A response goes back in a packet if it fits. Otherwise the server caches it and sends FETCH, and the
client retries over TCP. To prevent amplification attacks, only small responses go to an address
until the client has echoed a token (`proof`) that was sent there.
"""

from __future__ import annotations

import asyncio
import os
from collections import OrderedDict
from dataclasses import dataclass
from functools import partial

from gossip._core import hash_name
from gossip._io import clock, limits
from gossip._runtime.drivers.layer_interface import DriverInterface
from gossip._runtime.requests.reply import ReplyOnce
from gossip._runtime.requests.wire import Kind, RequestPacket, fits_packet
from gossip._serf.layer import MESSAGE, NAMED, decode_named_request
from gossip._util.validation import checked_payload, value_errors
from gossip.config import HOUR
from gossip.events import MessageReceived
from gossip.members import Address, decode_name, encode_name


@dataclass(slots=True, eq=False)
class _Request:
    """The last request of a slot."""

    generation: int
    slot: bytes
    number: int
    client: bytes | None
    stream: int  # the TCP stream on which the client waits; 0 for UDP
    proof: int  # the token for the request's source address
    proven: bool  # whether the request carried that token
    received_at: float
    deadline: float
    pending: bool = False  # whether the application may still respond
    cached: bytes | None = None  # the cached response, for a retry


class RequestServer:
    """Deduplicates one node's inbound requests, and sends their responses."""

    def __init__(self, host: DriverInterface) -> None:
        self._driver = host
        self._generation = 0
        # Every request that reached this port since this time is still remembered.
        self._since = clock.monotonic()
        self._secret = int.from_bytes(os.urandom(8))
        self._slots: OrderedDict[tuple[int, bytes], _Request] = OrderedDict()
        self._pending_udp: set[_Request] = set()  # pending UDP requests; the core limits TCP ones
        self._large: dict[_Request, asyncio.TimerHandle] = {}  # responses awaiting a fetch
        self._large_bytes = 0

    def start(self) -> None:
        """Called once the core runs: adopts its generation."""
        self._generation = self._driver.core.run_of(encode_name(self._driver.name))

    def handle_packet(
        self, packet: RequestPacket, ip: bytes, port: int, client: bytes | None, stream: int
    ) -> None:
        """Handles a request or a cancellation. `stream` is 0 if it arrived over UDP."""
        if not stream and (
            client is None or self._driver.core.run_of(client) != int.from_bytes(packet.slot[:4])
        ):
            return  # cannot tell who sent this packet; the client will retry over TCP
        last = self._slots.get((packet.run, packet.slot))
        if packet.kind == Kind.CANCEL:
            if last is not None and last.number == packet.number:
                self._release(last)
        elif last is None or last.number < packet.number:
            proof = hash_name(self._secret, ip + port.to_bytes(2))
            proven, now = packet.proof == proof, clock.monotonic()
            ends = now + min(packet.micros / 1e6, HOUR)
            request = _Request(
                packet.run, packet.slot, packet.number, client, stream, proof, proven, now, ends
            )
            if last is None and packet.run != self._generation:
                self._send_reply(request, self._unknown(request, now - self._since))
            else:
                self._remember(request, last)
                self._publish(request, packet.payload, Address.from_bytes(ip, port))
        elif stream and last.number == packet.number:
            self._handle_retry(last, stream)
        elif stream:
            self._write(stream, None)

    @property
    def has_unfetched(self) -> bool:
        """Whether a client has yet to fetch a large response."""
        return bool(self._large)

    def close(self) -> None:
        for request in list(self._large):
            self._release(request)
        self._slots.clear()

    def _remember(self, request: _Request, last: _Request | None) -> None:
        key = request.generation, request.slot
        self._slots[key] = request
        if last is not None:
            self._release(last)
            self._slots.move_to_end(key)
        elif len(self._slots) > limits.SLOTS_MAX:
            # A late duplicate of an evicted request must not look new, so new slots need a new
            # generation from now on. Evicting half of the slots makes that rare.
            for _ in range(limits.SLOTS_MAX // 2):
                _, oldest = self._slots.popitem(last=False)
                self._since = oldest.received_at
                if not oldest.pending:  # a pending request may still get its response
                    self._release(oldest)
            self._generation = (self._generation + 1) % 2**32

    def _publish(self, request: _Request, message: bytes, source: Address) -> None:
        found = decode_named_request(message) if message.startswith(NAMED) else ("", message[1:])
        has_capacity = request.stream or self._has_capacity()
        if found is None or not has_capacity or not self._driver.hub.wants(MessageReceived):
            # The client then sends a plain TCP request, which is queued or fails with a reason.
            declined = RequestPacket(
                Kind.DECLINED, request.generation, request.slot, request.number
            )
            request.cached = declined.encode()
            self._send_reply(request, declined)
            return
        request.pending = True
        if not request.stream:
            self._pending_udp.add(request)
        member = None if request.client is None else decode_name(request.client)
        send = self._driver.unanswered.track(partial(self._reply, request), request.deadline)
        answer = ReplyOnce(send)
        self._driver.hub.publish(MessageReceived(found[1], source, True, member, answer, found[0]))

    def _has_capacity(self) -> bool:
        if len(self._pending_udp) >= limits.PACKET_REQUESTS_MAX:
            now = clock.monotonic()
            for request in [each for each in self._pending_udp if each.deadline < now]:
                self._release(request)
        return len(self._pending_udp) < limits.PACKET_REQUESTS_MAX

    def _handle_retry(self, request: _Request, stream: int) -> None:
        if request.pending:
            request.stream = stream
            self._pending_udp.discard(request)
        else:
            self._write(stream, request.cached or self._unknown(request, 0).encode())
            if request in self._large:
                self._release(request)

    def _reply(self, request: _Request, payload: bytes) -> None:
        """Implements `MessageReceived.reply`. With a blocking node, any thread may call it."""
        self._driver.require_loop_thread()
        data = MESSAGE + checked_payload(payload)
        self._driver.call_and_pump(lambda: self._send_response(request, data))

    def _send_response(self, request: _Request, data: bytes) -> None:
        """Sends or caches the response, if the client is still waiting."""
        if not request.pending or self._driver.closed:
            return
        core, now = self._driver.core, clock.monotonic_ns()
        fits = fits_packet(core, data)
        if request.stream or not fits:
            with value_errors():  # without a stream the core only checks the length
                core.answer(request.stream, data, now)
        self._release(request)
        left = request.deadline - now / 1e9
        if request.stream or request.client is None or left < 0:
            return
        request.cached = data
        if fits and (request.proven or len(data) <= limits.UNPROVEN_RESPONSE_BYTES):
            kind = Kind.ANSWER
        else:
            self._cache_large(request, left)
            kind, data = Kind.FETCH, b""
        # The token is only sent over UDP: over TCP, a client that spoofed the address would get it.
        packet = RequestPacket(
            kind, request.generation, request.slot, request.number, request.proof, 0, data
        )
        core.post(request.client, packet.encode(), now)

    def _cache_large(self, request: _Request, seconds: float) -> None:
        self._large[request] = self._driver.loop.call_later(seconds, self._release, request)
        self._large_bytes += len(request.cached or b"")
        while self._large_bytes > limits.CACHED_RESPONSES_BYTES:
            self._release(next(iter(self._large)))

    def _release(self, request: _Request) -> None:
        """Releases a request's resources. Its number stays in the slot, to reject duplicates."""
        self._pending_udp.discard(request)
        if request in self._large:
            self._large.pop(request).cancel()
            self._large_bytes -= len(request.cached or b"")
        request.pending, request.cached = False, None

    def _unknown(self, request: _Request, age: float) -> RequestPacket:
        micros, run = int(age * 1e6), self._generation.to_bytes(4)
        return RequestPacket(
            Kind.UNKNOWN, request.generation, request.slot, request.number, 0, micros, run
        )

    def _send_reply(self, request: _Request, packet: RequestPacket) -> None:
        """Sends a reply from within the driver's event dispatch, so the pump is deferred."""
        if request.stream:
            self._write(request.stream, packet.encode())
        elif request.client is not None:
            self._driver.core.post(request.client, packet.encode(), clock.monotonic_ns())
            self._driver.pump_soon()

    def _write(self, stream: int, data: bytes | None) -> None:
        self._driver.core.answer(stream, data, clock.monotonic_ns())
        self._driver.pump_soon()
