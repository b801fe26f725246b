"""Programs see the same through two proxies and a gateway as over one TCP connection."""

from __future__ import annotations

import asyncio
import os
import random
import socket
from contextlib import asynccontextmanager, suppress

import pytest

import gossip
from gossip._io import tcp
from gossip._io.tcp_state import reset_on_close
from gossip.mesh import relay, upstreams
from tests.support.mesh_pool import agent, gateway, proxy
from tests.support.waiting import SECONDS_MAX, until

SCRIPTS = int(os.environ.get("GOSSIP_TEST_SCRIPTS", "40"))
WRITES_MAX, WRITE_BYTES_MAX = 8, 4000
"""All writes of a script fit TCP's first window, so the direct outcome never depends on timing."""


class Side:
    """One end of a connection, and what it has seen."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock, self.sent, self.received, self.was_reset = sock, 0, b"", False
        sock.settimeout(SECONDS_MAX)
        tcp.tune(sock)

    def write(self, data: bytes) -> None:
        self.sent += len(data)
        try:
            self.sock.sendall(data)
        except ConnectionResetError:  # the first call after a reset gets the error
            self.was_reset = True
        except BrokenPipeError:
            pass

    def read(self, total: float) -> None:
        """Reads until it has this many bytes in all, or until the end."""
        try:
            while len(self.received) < total and (data := self.sock.recv(1 << 16)):
                self.received += data
        except ConnectionResetError:
            self.was_reset = True


def script_of(seed: int) -> list[tuple[int, str, bytes]]:
    """Returns steps of a side, an action and data. At most one side closes or resets."""
    draw, steps = random.Random(seed), []
    writing, present = {0, 1}, [0, 1]
    for _ in range(WRITES_MAX):
        side = draw.choice(present)
        action = draw.choice(["write"] * 4 + ["read", "read", "half-close", "close", "reset"])
        if action in ("close", "reset"):
            if len(present) == 1:
                continue
            present.remove(side)
        elif action != "read" and side not in writing:
            continue
        elif action == "half-close":
            writing.remove(side)
        steps.append((side, action, draw.randbytes(draw.randint(1, WRITE_BYTES_MAX))))
    if len(present) == 2:
        steps += [(side, "half-close", b"") for side in sorted(writing)]
    return steps + [(side, "finish", b"") for side in present]


def connect(at: gossip.Address, server: socket.socket) -> tuple[socket.socket, socket.socket]:
    client = socket.create_connection(at, SECONDS_MAX)
    client.sendall(b"!")
    while True:
        accepted = server.accept()[0]
        if accepted.recv(1):
            return client, accepted
        accepted.close()  # a health check


def outcome(script, at: gossip.Address, server: socket.socket) -> list[tuple[bytes, bool]]:
    sides = [*map(Side, connect(at, server))]
    with sides[0].sock, sides[1].sock:
        for number, action, data in script:
            side, other = sides[number], sides[1 - number]
            if action == "write":
                side.write(data)
            elif action in ("read", "finish"):
                side.read(other.sent if action == "read" else float("inf"))
            elif action == "half-close":
                with suppress(OSError):
                    side.sock.shutdown(socket.SHUT_WR)
            else:
                if other.sent > len(
                    side.received
                ):  # closing with unread data resets, once it is here
                    side.sock.recv(1, socket.MSG_PEEK)
                reset_on_close(side.sock, action == "reset")
                side.sock.close()
    return [(each.received, each.was_reset) for each in sides]


@pytest.fixture(autouse=True)
def _only_through_gateways(monkeypatch: pytest.MonkeyPatch) -> None:
    order = upstreams.dial_order
    monkeypatch.setattr(upstreams, "dial_order", lambda to, _, gateways: order(to, (), gateways))


@asynccontextmanager
async def relayed():
    """Yields a service's socket, the port that leads to it, and the tasks of all three hops."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(SECONDS_MAX)
        async with (
            agent() as a,
            proxy(a, "db", local=gossip.Address(*server.getsockname())) as db,
            gateway(a) as gate,
            proxy(a, "web", "db") as web,
        ):
            yield server, web.upstreams["db"], [each.listeners.tasks for each in (web, gate, db)]


@pytest.mark.slow
async def test_random_scripts_end_as_they_do_directly() -> None:
    async with relayed() as (server, upstream, tasks):
        for seed in range(SCRIPTS):
            script = script_of(seed)
            direct, through = [
                await asyncio.to_thread(outcome, script, at, server)
                for at in (server.getsockname(), upstream)
            ]
            assert through == direct, (seed, [step[:2] for step in script])
        await until(lambda: not any(tasks))


async def test_an_early_answer_arrives_although_the_upload_is_reset() -> None:
    def upload(client: socket.socket) -> bytes:
        with client:
            with suppress(ConnectionError):
                while True:
                    client.sendall(bytes(1 << 16))
            return client.recv(100)

    def refuse(accepted: socket.socket) -> None:
        with accepted:
            accepted.recv(1)
            accepted.sendall(b"413")

    async with relayed() as (server, upstream, _):
        for _ in range(3):
            ends = await asyncio.to_thread(connect, upstream, server)
            results = await asyncio.gather(*map(asyncio.to_thread, (upload, refuse), ends))
            assert results[0] == b"413"


@pytest.mark.slow
async def test_a_call_is_freed_when_its_caller_has_gone_and_the_service_hangs(monkeypatch) -> None:
    monkeypatch.setattr(relay, "HALF_CLOSED", tcp.KeepAlive(idle=1, interval=1))
    async with relayed() as (server, upstream, tasks):
        client, accepted = await asyncio.to_thread(connect, upstream, server)
        with accepted:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_LINGER2, 1)  # a minute by default
            client.close()
            await until(lambda: not any(tasks), every=0.05)
            assert accepted.recv(1) == b""


@pytest.mark.parametrize("turns", range(1, 6))
async def test_a_relay_that_is_cancelled_as_it_starts_reports_both_ends_as_lost(turns) -> None:
    one, other = socket.socketpair(), socket.socketpair()
    with one[0], one[1], other[0], other[1]:
        ends = relay.RelayProtocol(), relay.RelayProtocol()
        task = asyncio.create_task(relay.relay(one[1], other[1], ends))
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
        await until(lambda: task.done() and all(end.lost.done() for end in ends))


async def test_the_kernel_resets_the_calls_of_a_killed_proxy() -> None:
    one, other = socket.create_server(("127.0.0.1", 0)), socket.socketpair()
    with one, other[0], socket.create_connection(one.getsockname()) as program:
        sock, ends = one.accept()[0], (relay.RelayProtocol(), relay.RelayProtocol())
        task = asyncio.create_task(relay.relay(sock, other[1], ends))
        await until(lambda: ends[0].transport)
        with open(os.devnull) as null:  # closes the socket behind the relay, as a kill would
            ends[0].transport.pause_reading()
            os.dup2(null.fileno(), sock.fileno())
        with pytest.raises(ConnectionResetError):
            program.recv(1)
        task.cancel()
        await asyncio.wait([task, ends[0].lost, ends[1].lost])
