"""Pings or queries a node from outside its pool, without joining and without the pool noticing."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from gossip._core import (
    Envelope,
    StreamReader,
    capability_bit,
    encode_message,
    encode_stream,
    member_of,
)
from gossip._io.seed_resolver import SeedError, parse_seed, resolve
from gossip._io.timeouts import stall_tolerant_timeout
from gossip._runtime.remote import records_request, report_request
from gossip.errors import RequestError
from gossip.members import AGENT_VERSION, Address, Member, Status, encode_name

TIMEOUT_SECONDS = 5.0
"""Timeout in seconds for a node's response over TCP."""

PING_SECONDS = 1.0

_READ_BYTES = 65536
_ANSWER_MAX = 1 << 26
_SERF_SINCE = 2
"""The lowest application protocol version (memberlist's "delegate version") of a Serf member. A
member without Serf has 0."""


class NoResponse(str):
    """The error for a node that accepts the connection, but whose event loop does not run."""

    __slots__ = ()


class NoResponseError(RequestError):
    """A request has failed with `NoResponse`."""


def _request_error(error: str) -> RequestError:
    return NoResponseError(error) if isinstance(error, NoResponse) else RequestError(error)


async def request(
    address: Address, keys: Sequence[bytes], label: str, kind: str, body: dict[str, Any]
) -> tuple[str, dict[str, Any]]:
    """Sends one message over TCP, and returns `(error, decoded response)`. The error is empty on
    success, `closed` if the peer closed without responding, `refused`, or another description."""
    return await _exchange(address, keys, label, encode_message(kind, body))


async def _exchange(
    address: Address,
    keys: Sequence[bytes],
    label: str,
    message: bytes,
    seconds: float = 0.0,
    source: str = "",
) -> tuple[str, dict[str, Any]]:
    seconds = seconds or TIMEOUT_SECONDS
    envelope = Envelope(keys=keys, label=label.encode(), refill=os.urandom)
    reply = StreamReader(envelope, reply=True, limit=_ANSWER_MAX)
    local = (source, 0) if source else None
    connected = heard = False
    try:
        async with stall_tolerant_timeout(seconds):
            reader, writer = await asyncio.open_connection(*address, local_addr=local)
            connected = True
            try:
                writer.write(encode_stream(envelope, message))
                state = "more"
                while state == "more":
                    data = await reader.read(_READ_BYTES)
                    heard = heard or bool(data)
                    state = reply.feed(data) if data else reply.end()
            finally:
                writer.close()
    except ConnectionRefusedError:
        return "refused", {}
    except ConnectionResetError:
        return "closed", {}
    except TimeoutError:
        if not connected:
            return f"no answer in {seconds:g} s", {}
        return NoResponse(f"it accepts the connection, but does not answer in {seconds:g} s"), {}
    except OSError as error:
        return str(error.strerror).lower(), {}
    return ("", reply.decoded()) if heard else ("closed", {})


async def answers_pings(address: Address, keys: Sequence[bytes], label: str) -> bool:
    """Whether the node responds to a UDP ping."""
    return await ping(address, keys, label, PING_SECONDS) == "answered"


async def tcp_ping_error(
    address: Address, keys: Sequence[bytes], label: str, name: str, seconds: float, source: str = ""
) -> str:
    """Returns why a TCP ping fails, or an empty string. `name` and `source` are as for `ping`."""
    message = encode_message("ping", {"SeqNo": 1, "Node": encode_name(name)})
    error, response = await _exchange(address, keys, label, message, seconds, source)
    return error or ("" if response.get("type_name") == "ackResp" else "it sends no ack")


async def ping(
    address: Address,
    keys: Sequence[bytes],
    label: str,
    seconds: float,
    name: str = "",
    source: str = "",
) -> str:
    """Returns `answered`, `refused` if no process has the UDP port, or `silent`. With a name, only
    that member answers. `source` is the local IP address to send from."""
    message = encode_message("ping", {"SeqNo": 1, "Node": encode_name(name)})
    envelope = Envelope(keys=keys, label=label.encode(), refill=os.urandom)
    packet = envelope.encode(message)
    family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as sock:
        sock.setblocking(False)
        try:
            if source:  # no connect(): the ack may come from another IP address of that machine
                sock.bind((source, 0))
                sock.sendto(packet, tuple(address))
            else:
                sock.connect(tuple(address))
                sock.send(packet)
            async with stall_tolerant_timeout(seconds):
                await asyncio.get_running_loop().sock_recv(sock, _READ_BYTES)
        except OSError as error:
            return "refused" if isinstance(error, ConnectionRefusedError) else "silent"
    return "answered"


def error_in(answer: dict[str, Any]) -> str:
    """Returns the error text in a response, or an empty string."""
    return str(answer.get("body", {}).get("Error") or answer.get("error") or "")


async def pool_at(address: Address, keys: Sequence[bytes], label: str) -> list[Member]:
    """Returns the member list of the node at `address`, by a push/pull with an empty list. Raises
    RequestError."""
    return [_member(node) for node in await _table_at(address, keys, label)]


async def pool_and_reporters_at(
    address: Address, keys: Sequence[bytes], label: str
) -> tuple[list[Member], set[str]]:
    """Like `pool_at`, but also returns the names of the members that are known to answer
    `report_at`."""
    table = await _table_at(address, keys, label)
    reporters = [node for node in table if node.get("Can", 0) & capability_bit("problems")]
    return [*map(_member, table)], {_member(node).name for node in reporters}


async def can_report(member: Member, keys: Sequence[bytes], label: str, seconds: float) -> bool:
    """Asks a member whether it knows `report_at`. A Go member or a `Memberlist` would log a warning
    for that request. Raises RequestError."""
    table = await _table_at(member.address, keys, label, seconds)
    own = (node for node in table if _bytes(node["Name"]) == encode_name(member.name))
    return any(node.get("Can", 0) & capability_bit("problems") for node in own)


async def sends_tcp_packets(address: Address, keys: Sequence[bytes], label: str) -> bool:
    """Whether the node at `address` has `transport="tcp"`, according to its own member list.

    The node is found in that list by its address. Behind a port mapping it advertises another
    address, and is not found. The result is then True only if all alive members have the setting.
    """
    try:
        table = await _table_at(address, keys, label)
    except RequestError:
        return False
    alive = [node for node in table if _member(node).status == Status.ALIVE]
    asked = [node for node in alive if _member(node).address == address] or alive
    bit = capability_bit("sends_tcp_packets")
    return bool(asked) and all(node.get("Can", 0) & bit for node in asked)


async def report_at(
    address: Address, keys: Sequence[bytes], label: str, seconds: float, question: bytes = b""
) -> report_request.Report:
    """Returns a node's report about itself. question: from `encode_request`, if it has arguments.
    Raises RequestError."""
    question = question or report_request.encode_request()
    response = await _ask(address, keys, label, question, seconds)
    try:
        return report_request.decode_response(response)
    except ValueError as invalid:
        raise RequestError(f"its response is invalid: {invalid}") from None


async def reporting_addresses(address: Address, keys: Sequence[bytes], label: str) -> list[Address]:
    """Returns the addresses of the live members that may be asked for reports and records,
    according to the node at `address`. Raises RequestError."""
    table = await _table_at(address, keys, label)
    alive = [node for node in table if _member(node).status == Status.ALIVE]
    bit = capability_bit("problems")
    found = [_member(node).address for node in alive if node.get("Can", 0) & bit]
    if address not in found and len(found) == len(alive):  # the node advertises another address
        found.append(address)
    return found


async def records_at(
    address: Address, keys: Sequence[bytes], label: str, prefixes: Sequence[str]
) -> records_request.PoolRecords:
    """Returns the records of all members under these prefixes. Raises RequestError."""
    question = records_request.encode_request(prefixes)
    response = await _ask(address, keys, label, question, TIMEOUT_SECONDS)
    try:
        return records_request.decode_response(response)
    except ValueError as error:
        raise RequestError(str(error)) from None


async def _ask(
    address: Address, keys: Sequence[bytes], label: str, question: bytes, seconds: float
) -> bytes:
    # Longer than our own timeout: the packet thread of a blocked node closes the stream then.
    header = {"UserMsgLen": len(question), "Wait": round((seconds + TIMEOUT_SECONDS) * 1000)}
    message = encode_message("userHeader", header) + question
    error, response = await _exchange(address, keys, label, message, seconds)
    if error or "user_msg" not in response:
        raise _request_error(error or error_in(response))
    return _bytes(response["user_msg"])


async def _table_at(
    address: Address, keys: Sequence[bytes], label: str, seconds: float = 0.0
) -> list[dict[str, Any]]:
    empty_state = encode_message("pushPull", {"Nodes": 0, "UserStateLen": 0, "Join": False})
    error, response = await _exchange(address, keys, label, empty_state, seconds)
    if not error and "nodes" not in response:
        error = error_in(response) or "something else answers there"
    if error:
        raise _request_error(error)
    return list(response["nodes"])


async def pool_of(
    seeds: Sequence[str], port: int, keys: Sequence[bytes], label: str
) -> list[Member]:
    """The members known to the first seed that answers; empty if no seed answers."""
    asked = [asyncio.ensure_future(_pool_of(seed, port, keys, label)) for seed in seeds]
    try:
        for answer in asyncio.as_completed(asked):
            if found := await answer:
                return found
        return []
    finally:
        for task in asked:
            task.cancel()


async def _pool_of(seed: str, port: int, keys: Sequence[bytes], label: str) -> list[Member]:
    with suppress(SeedError):
        for address in await resolve(parse_seed(seed, port)):
            with suppress(RequestError):
                return await pool_at(address, keys, label)
    return []


def is_bare(member: Member) -> bool:
    """Whether the member runs without Serf's layer, as a `gossip.Memberlist` does."""
    return member.versions[5] < _SERF_SINCE


def is_agent(member: Member) -> bool:
    """Whether the member is an agent, and not an application that embeds the library. This is a
    guess from its protocol version: by default agents speak 5, and libraries 4."""
    return member.versions[5] == AGENT_VERSION


def _member(node: dict[str, Any]) -> Member:
    meta = _bytes(node["Meta"])
    versions = _bytes(node["Vsn"]).ljust(6, b"\0")
    place = _bytes(node["Addr"]), node["Port"]
    row = _bytes(node["Name"]), *place, meta, versions, node["State"], node["Incarnation"], 0
    return member_of((*row, False, False), tagged=versions[5] >= _SERF_SINCE)


def _bytes(field: Any) -> bytes:
    """Converts a decoded field, either text or `{"$hex": ...}`, back to bytes."""
    if isinstance(field, dict):
        return bytes.fromhex(field["$hex"])
    return encode_name(field or "")
