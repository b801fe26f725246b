"""The thread driver: what it answers while the interpreter cannot, and how it ends.

That it is otherwise the same object, the other tests of this folder show: they run on it, too.
"""

from __future__ import annotations

import asyncio
import errno
import gc
import logging
import os
import select
import socket
import threading
from typing import Any

import pytest

import gossip
from gossip._core import Identities, Swim, decode_packet, encode_message
from gossip._io import limits
from gossip._native.udp import Endpoint
from gossip._native.worker import Worker
from tests.support.nodes import SECONDS_MAX, alive, next_of, node, stranger
from tests.support.processes import process

pytestmark = pytest.mark.sockets


def ping(seq: int) -> bytes:
    return encode_message("ping", {"SeqNo": seq, "Node": "stalled"})


@pytest.mark.slow
def test_pings_are_answered_while_no_other_python_can_run() -> None:
    with process("stall") as child, stranger() as peer:
        peer.settimeout(SECONDS_MAX)
        for seq in range(100):
            peer.sendto(ping(seq), child.address)
            ack = decode_packet(peer.recv(2000))["message"]
            assert (ack["type_name"], ack["body"]["SeqNo"]) == ("ackResp", seq)
        # Not a byte was read so far: the child held the GIL all the time.
        child.go_on()
        assert int(child.line()) == 100
        child.go_on()
        assert child.process.wait(SECONDS_MAX) == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "code", "last"),
    [("exit", 0, "stalled"), ("raise", 3, ""), ("forget", 0, "[]"), ("fork", 0, "4")],
)
def test_a_process_ends_whose_node_was_never_closed(how: str, code: int, last: str) -> None:
    """Under a flood: its thread is at work. `forget`: that ends with the last reference."""
    # Else the members that refuse packets are called, and asyncio tells of calls in progress.
    with process(how, crash_evidence=False) as child, stranger() as peer:
        for number in range(2000):
            peer.sendto(alive(f"n{number}", "127.0.0.1", 9), child.address)
        assert child.rest() == (last, "")
        assert child.process.wait(SECONDS_MAX) == code


def packet_threads() -> list[threading.Thread]:
    return [each for each in threading.enumerate() if each.name.startswith("gossip packets")]


async def test_the_thread_lives_from_start_to_close() -> None:
    async with node("a", driver="thread") as a:
        assert [thread.name for thread in packet_threads()] == ["gossip packets of a"]
        assert all(thread.daemon for thread in packet_threads())
        assert a.local_member.name == "a"
    assert packet_threads() == []


@pytest.mark.slow
async def test_children_may_end_while_the_thread_is_at_work() -> None:
    async with node("a", driver="thread") as a, node("b", a) as b:
        with stranger() as bare:
            for number in range(20):
                for name in range(50):
                    bare.sendto(alive(f"n{number}-{name}", "127.0.0.1", 9), a.address)
                child = os.fork()
                if child == 0:
                    os._exit(_in_child(a))
                assert os.waitpid(child, 0)[1] == 0
        assert await b.ping("a") > 0


def _in_child(a: gossip.Memberlist) -> int:
    try:
        a.members()
    except gossip.ForkedError:
        a._driver = None
        gc.collect()
        return 0
    return 1


async def test_calls_and_packets_may_come_at_the_same_time() -> None:
    key, other = gossip.generate_key(), gossip.generate_key()
    async with node("a", driver="thread", key=key) as a, node("b", a, key=key) as b:
        b.keyring.add(other)
        events = a.events(gossip.MemberUpdated)
        asked = [b.ping("a") for _ in range(200)]
        answered = asyncio.gather(*asked)
        for number in range(200):
            assert {member.name for member in a.members()} == {"a", "b"}
            assert a.stats().members["alive"] == 2
            a.set_local_state(bytes(number))
            a.broadcast(b"x" * number, name="x")
            if number % 10 == 0:
                a.keyring.add(other)
                a.keyring.remove(other)
                await b.update_meta(b"%d" % number)
                await next_of(events, gossip.MemberUpdated, member="b")
        assert all(seconds > 0 for seconds in await answered)


async def test_a_consumer_that_raises_harms_nobody() -> None:
    async def consume() -> None:
        async for event in events:
            raise ZeroDivisionError(event)

    async with node("a", driver="thread") as a:
        events = a.events()
        with pytest.raises(ZeroDivisionError):
            await consume()
        async with node("b", a) as b:
            assert await b.ping("a") > 0


async def test_python_that_seals_is_warned_of(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING, "gossip")
    key = gossip.generate_key()
    async with (
        node("a", driver="thread", key=key, aead="cryptography") as a,
        node("b", a, key=key) as b,
    ):
        assert await b.ping("a") > 0
        assert await a.ping("b") > 0
    assert "a: packets are encrypted by cryptography, which needs the GIL" in caplog.text


def shared_core(port: int) -> Swim:
    core = Swim(gossip.Config().settings(), name=b"x", address=b"\x7f\0\0\x01", port=port, seed=1)
    core.share()
    core.start(0)
    return core


def test_the_loop_is_told_once_for_whatever_waits() -> None:
    with stranger() as mine, stranger() as peer:
        core = shared_core(mine.getsockname()[1])
        assert len(core.events()) == 1, "its own"
        worker = Worker(Endpoint(mine.fileno(), False, core, apart=True))
        thread = threading.Thread(target=worker.run, daemon=True)
        thread.start()
        for number in range(50):
            peer.sendto(alive(f"n{number}", "127.0.0.1", 9), mine.getsockname())
        while core.stats()["packets_received"] < 50:
            pass
        assert select.select([worker], [], [], SECONDS_MAX)[0]
        assert os.eventfd_read(worker.fileno()) == 1
        worker.heard()
        assert len(core.events()) == 50
        peer.sendto(alive("late", "127.0.0.1", 9), mine.getsockname())
        assert select.select([worker], [], [], SECONDS_MAX)[0], "it is told again"
        worker.stop()
        worker.stop()
        thread.join(SECONDS_MAX)
        assert not thread.is_alive()


def test_a_thread_is_not_let_into_a_core_without_a_lock() -> None:
    core = Swim(gossip.Config().settings(), name=b"x", address=bytes(4), port=1, seed=1)
    with stranger() as mine, pytest.raises(ValueError, match="not shared"):
        Worker(Endpoint(mine.fileno(), False, core, apart=True))


def test_a_thread_is_not_let_into_a_core_whose_identities_others_may_use() -> None:
    common = Identities()
    settings = gossip.Config().settings()
    core = Swim(settings, name=b"x", address=bytes(4), port=1, seed=1, identities=common)
    with pytest.raises(ValueError, match="without `identities`"):
        core.share()
    with stranger() as mine, pytest.raises(ValueError, match="not shared"):
        Worker(Endpoint(mine.fileno(), False, core, apart=True))


def kind_of(one: gossip.Memberlist) -> str:
    return one.stats().driver


async def test_the_thread_is_the_default_where_it_is_a_help(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    fields: dict[str, Any] = {"bind": "127.0.0.1:0", "key": gossip.generate_key()}
    async with gossip.Node("a", **fields) as a, gossip.Node("b", driver="asyncio", **fields) as b:
        assert (kind_of(a), kind_of(b)) == ("thread", "asyncio")
    async with gossip.Node("a", aead="cryptography", **fields) as a:
        assert kind_of(a) == "asyncio", "each packet would wait for the GIL"
    async with gossip.Node("a", aead="cryptography", driver="thread", **fields) as a:
        assert kind_of(a) == "thread", "as it was chosen"
    with monkeypatch.context() as patched:
        patched.setattr("_thread.start_new_thread", lambda *_: None)  # as gevent does
        async with gossip.Node("a", **fields) as a:
            assert kind_of(a) == "asyncio"
    monkeypatch.setattr(limits, "THREADS_MAX", 1)
    for _ in range(2):  # whoever closes makes room
        async with gossip.Node("a", **fields) as a, gossip.Node("b", **fields) as b:
            assert (kind_of(a), kind_of(b)) == ("thread", "asyncio")


@pytest.mark.parametrize(
    ("fields", "seconds"),
    [
        ({}, 60.0),
        ({"app_stall_timeout": 0.0}, 0.0),
        ({"app_stall_timeout": 5.0}, 5.0),
        ({"driver": "thread"}, 0.0),
    ],
)
def test_only_the_default_driver_gives_up_a_hung_application_by_itself(
    fields: dict[str, Any], seconds: float
) -> None:
    async def patience() -> float:
        async with gossip.Memberlist("a", bind="127.0.0.1:0", **fields) as a:
            assert a._driver._stall_timeout == a.config.app_stall_timeout
            return a.config.app_stall_timeout

    assert asyncio.run(patience()) == seconds


async def test_a_node_without_a_descriptor_for_its_thread_leaves_no_socket(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise OSError(errno.EMFILE, "")

    monkeypatch.setattr("gossip._runtime.drivers.thread_driver.Worker", refuse)
    with pytest.raises(gossip.BindError, match="thread of node a: too many open files"):
        await gossip.Memberlist("a", bind="127.0.0.1:0").start()


def test_a_silent_stream_is_ended_while_the_loop_rests() -> None:
    with asyncio.Runner() as runner:
        a = runner.run(node("a", driver="thread", tcp_timeout=0.05).start())
        with socket.create_connection(a.address, SECONDS_MAX) as silent:
            assert silent.recv(1) == b""
        assert a.stats().core["streams_failed"] == 1
        runner.run(a.close())
