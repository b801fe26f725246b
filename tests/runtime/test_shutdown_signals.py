"""An ordinary stop is a goodbye: SIGINT and SIGTERM end the block of a node that handles them."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from typing import Any

import pytest

import gossip
from tests.support.nodes import SECONDS_MAX, blocking_node, next_of, node

pytestmark = pytest.mark.sockets


SIGNALS = (signal.SIGINT, signal.SIGTERM)


@pytest.fixture
def unhandled() -> Iterator[list[int]]:
    """The signals that reached the handlers that were there before."""
    got: list[int] = []

    def handler(number: int, _: object) -> None:
        got.append(number)

    before = {number: signal.signal(number, handler) for number in SIGNALS}
    try:
        yield got
        assert [signal.getsignal(number) for number in SIGNALS] == [handler, handler], "come back"
    finally:
        for number, previous in before.items():
            signal.signal(number, previous)


def send(number: int) -> None:
    os.kill(os.getpid(), number)


@pytest.mark.parametrize("number", SIGNALS)
async def test_a_signal_ends_the_block_and_the_node_leaves(
    unhandled: list[int], number: int
) -> None:
    async with node("a") as a:
        events = a.events(gossip.MemberLeft)
        async with node("b", a, handle_signals=True):
            send(number)
            await asyncio.Event().wait()
        assert (await next_of(events, gossip.MemberLeft)).member.name == "b"
        assert unhandled == []
        send(number)
        await asyncio.sleep(0)
        assert unhandled == [number]


async def test_a_cancellation_by_somebody_else_goes_on(unhandled: list[int]) -> None:
    async def serve(ready: asyncio.Event) -> None:
        async with node("a", handle_signals=True):
            ready.set()
            await asyncio.Event().wait()

    for signalled in (False, True):
        ready = asyncio.Event()
        task = asyncio.create_task(serve(ready))
        await ready.wait()
        if signalled:
            send(signal.SIGTERM)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
    assert unhandled == []


async def test_all_blocks_that_handle_signals_end_and_errors_pass(unhandled: list[int]) -> None:
    steps = []
    async with node("a", handle_signals=True) as a:
        async with node("b", a, handle_signals=True):
            send(signal.SIGTERM)
            await asyncio.Event().wait()
        steps.append("between")
    assert steps == []

    async def fail() -> None:
        async with node("c", handle_signals=True):
            send(signal.SIGTERM)
            try:
                await asyncio.Event().wait()
            finally:
                raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        await fail()


async def test_a_signal_while_the_node_leaves_anyway_changes_nothing_and_a_second_one_does(
    unhandled: list[int],
) -> None:
    async with node("a") as a:
        for count in (1, 2):
            events = a.events(gossip.MemberLeft)
            # It would take an hour to say goodbye.
            slow = {"gossip_interval": 3600.0, "leave_timeout": 3600.0} if count == 2 else {}
            async with node(f"b{count}", a, handle_signals=True, **slow) as b:
                await a.wait_for(2, timeout=SECONDS_MAX)
                for _ in range(count):
                    asyncio.get_running_loop().call_soon(send, signal.SIGTERM)
            assert not b.joined
            if count == 1:
                await next_of(events, gossip.MemberLeft, member="b1")


def silent_seed() -> socket.socket:
    """Takes a connection and says nothing; then a signal comes."""
    listener = socket.create_server(("127.0.0.1", 0))

    def accept() -> None:
        listener.accept()[0].detach()
        send(signal.SIGTERM)

    threading.Thread(target=accept, daemon=True).start()
    return listener


async def test_a_signal_ends_a_start_that_waits_for_its_seeds(unhandled: list[int]) -> None:
    reached = []
    with silent_seed() as silent:
        async with gossip.Memberlist("a", **seeded(silent)):
            reached.append("the block, which ends at its first wait")
            await asyncio.Event().wait()
    assert len(reached) == 1
    assert unhandled == []


def test_so_it_does_without_async(unhandled: list[int]) -> None:
    with silent_seed() as silent:
        node = gossip.blocking.Memberlist("a", **seeded(silent))
        with pytest.raises(SystemExit) as raised, node:
            raise AssertionError("there is no block")
    assert raised.value.code == 0
    assert unhandled == []


def seeded(seed: socket.socket) -> dict[str, Any]:
    seeds = [f"127.0.0.1:{seed.getsockname()[1]}"]
    return {"bind": "127.0.0.1:0", "seeds": seeds, "tcp_timeout": 3600.0, "handle_signals": True}


async def test_only_the_main_thread_can_handle_signals() -> None:
    async def elsewhere() -> None:
        async with node("a", handle_signals=True):
            pass

    with pytest.raises(gossip.StateError, match="only in the main thread"):
        await asyncio.to_thread(lambda: asyncio.run(elsewhere()))


def test_without_async_it_is_the_same(unhandled: list[int]) -> None:
    with blocking_node("a") as a:
        events = a.events(gossip.MemberLeft)
        with blocking_node("b", a, handle_signals=True) as b:
            send(signal.SIGTERM)
            for _ in b.events():
                pass
        assert isinstance(next(events), gossip.MembersSnapshot)
        assert isinstance(events.get(timeout=SECONDS_MAX), gossip.MemberLeft)
    assert unhandled == []


PROGRAM = """
import asyncio, gossip, os, signal, sys

async def main():
    async with gossip.Node("a", bind="127.0.0.1:0", driver="asyncio", handle_signals=True):
        if os.fork() == 0:
            os.kill(os.getpid(), signal.SIGTERM)  # a child ends as ever
            os._exit(1)
        print(os.waitstatus_to_exitcode(os.wait()[1]), flush=True)
        os.kill(os.getpid(), signal.SIGTERM)
        await asyncio.Event().wait()
    print("left")

asyncio.run(main())
"""


@pytest.mark.slow
def test_a_program_ends_without_a_failure_and_its_children_can_be_ended() -> None:
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM], capture_output=True, text=True, timeout=SECONDS_MAX
    )
    assert (done.stdout, done.stderr, done.returncode) == (f"{-signal.SIGTERM}\nleft\n", "", 0)


CHILD_WITH_A_NODE = """
import asyncio, os, signal, sys, warnings
import gossip, gossip.blocking

warnings.filterwarnings("ignore", ".*use of fork", DeprecationWarning)  # since Python 3.12

def node(kind, name):
    return kind(name, bind="127.0.0.1:0", handle_signals=True)

def blocking():
    with node(gossip.blocking.Node, "outer"):
        with node(gossip.blocking.Node, "inner"):
            os.kill(os.getpid(), signal.SIGTERM)
        print("the outer block goes on")

async def on_a_loop():
    async with node(gossip.Node, "child"):
        os.kill(os.getpid(), signal.SIGTERM)
        await asyncio.Event().wait()

with node(gossip.blocking.Node, "parent"):
    if os.fork() == 0:
        blocking() if sys.argv[1] == "blocking" else asyncio.run(on_a_loop())
        print("left", flush=True)
        os.kill(os.getpid(), signal.SIGTERM)  # after its block, the child ends as ever
        os._exit(1)
    print(os.waitstatus_to_exitcode(os.wait()[1]))
"""


@pytest.mark.slow
@pytest.mark.parametrize("form", ["blocking", "async"])
def test_a_signal_ends_the_blocks_of_a_child_that_was_forked_inside_a_block(form: str) -> None:
    command = [sys.executable, "-c", CHILD_WITH_A_NODE, form]
    done = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS_MAX)
    assert (done.stdout, done.stderr, done.returncode) == (f"left\n{-signal.SIGTERM}\n", "", 0)
