"""The packet thread serves streams while Python cannot, and lets the host have the core's lock."""

import asyncio
import select
import socket
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest

import gossip
from gossip._core import encode_message
from gossip._io import limits
from gossip._runtime.remote import remote_probe
from tests.support.nodes import SECONDS_MAX, next_of, node, serf_node
from tests.support.processes import process
from tests.support.stream_fuzz import PING, PUSH_PULL
from tests.support.waiting import until

from .helpers import connections_of

pytestmark = pytest.mark.sockets(runs=1)


@contextmanager
def resting(one):
    """Starts a node on a loop that runs only when the test says so."""
    with asyncio.Runner() as runner:
        runner.run(one.start())
        try:
            yield runner
        finally:
            runner.run(one.close())


def exchange(address, request):
    with socket.create_connection(address, SECONDS_MAX) as sock, sock.makefile("rb") as response:
        sock.sendall(request)
        return response.read()


def elsewhere(coroutine):
    """Runs a coroutine on a loop of its own."""
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        return runner.run(coroutine)


@pytest.mark.slow
async def test_a_newcomer_joins_at_the_first_attempt_through_a_member_that_holds_its_gil():
    with process("stall") as child:
        seeds = [str(child.address)]
        async with node("new", seeds=seeds, retry_join=0, tcp_timeout=SECONDS_MAX) as new:
            assert new.member("stalled").status == "alive"
            assert new.stats().core["push_pulls_sent"] == 1


def test_streams_without_news_do_not_wake_the_loop():
    with resting(a := node("a", driver="thread")) as runner:
        runner.run(asyncio.sleep(0))
        for request in [PING, PUSH_PULL] * 10:
            assert exchange(a.address, request)
        assert not select.select([a._driver._worker], [], [], 0)[0]


def test_a_newcomer_gets_the_local_state_at_once_and_waits_for_accept_member():
    asked = []
    a = node("a", driver="thread", accept_member=lambda member: asked.append(member.name) or True)

    async def join():
        b = node("b")
        states = b.events(gossip.StateReceived, snapshot=False)
        await b.start()
        await b.join(str(a.address))
        state = await next_of(states, gossip.StateReceived)
        await b.close()
        return state.payload

    with resting(a) as runner:
        events = a.events(gossip.MemberJoined, snapshot=False)
        a.set_local_state(b"set before")
        assert elsewhere(join()) == b"set before"
        assert (asked, a.member("b")) == ([], None)
        runner.run(next_of(events, gossip.MemberJoined, member="b"))
        assert asked == ["b"]


def test_only_so_many_connections_of_the_links_wait_for_the_loop(monkeypatch):
    monkeypatch.setattr(limits, "LISTEN_BACKLOG", 3)
    with resting(a := serf_node("a", driver="thread")) as runner, ExitStack() as stack:
        for _ in range(5):
            stack.enter_context(socket.create_connection(a.address)).sendall(b"T")
            assert exchange(a.address, PING)  # so the thread has seen the connection before it
        assert sum(not ending for *_, ending in connections_of(a)) == 3
        assert a.stats().core["streams_open"] == 0
        runner.run(until(lambda: len(a._links._callers) == 3))


@pytest.mark.slow
def test_a_message_that_a_blocked_program_has_no_room_for_is_refused():
    size = 17 << 20
    message = encode_message("userHeader", {"UserMsgLen": size}) + bytes(size)
    with resting(a := node("a", driver="thread", enable_compression=False)):
        responses = [exchange(a.address, message) for _ in range(4)]
    assert responses[:3] == [b""] * 3
    assert b"too many messages wait for the program there; try again" in responses[3]


def test_a_request_for_a_report_finds_that_the_loop_is_blocked():
    with (
        resting(a := serf_node("a", driver="thread")),
        pytest.raises(remote_probe.NoResponseError),
    ):
        elsewhere(remote_probe.report_at(a.address, [], "", 0.1))


@pytest.mark.slow
def test_a_call_waits_for_at_most_two_slices_of_a_push_pull():
    """The thread takes the lock once for each of the hundreds of slices of a large response."""
    with resting(a := node("a", driver="thread")), ThreadPoolExecutor(1) as peer:
        a.set_local_state(bytes(2 << 20))
        core = a._driver.core
        for number in range(100):
            if number >= 3 and core.longest_lock_wait:  # some call has had to wait
                break
            response = peer.submit(exchange, a.address, PUSH_PULL)
            while not response.done():
                assert a.health_score == 0
            assert response.result()
        assert 1 <= core.longest_lock_wait <= 2


@contextmanager
def gil_releases():
    """Yields a list that grows whenever the calling thread releases the GIL for a while."""
    releases, stop, interval = [], threading.Event(), sys.getswitchinterval()

    def record():
        while not stop.wait(0.0001):
            releases.append(None)

    with ThreadPoolExecutor(1) as thread:
        sys.setswitchinterval(SECONDS_MAX)
        try:
            thread.submit(record)
            yield releases
        finally:
            stop.set()
            sys.setswitchinterval(interval)


@pytest.mark.slow
@pytest.mark.skipif(not getattr(sys, "_is_gil_enabled", lambda: True)(), reason="needs the GIL")
def test_a_call_keeps_the_gil_while_it_waits_for_a_slice_of_a_push_pull():
    """Beside a computing thread, each release would cost the call a switch interval."""
    with resting(a := node("a", driver="thread")), gil_releases() as releases:
        a.set_local_state(bytes(2 << 20))
        core = a._driver.core

        def releases_during_a_push_pull():
            served = core.stats()["push_pulls_received"]
            with socket.create_connection(a.address) as sock:
                sock.sendall(PUSH_PULL)
                releases.clear()
                while (now := core.stats())["push_pulls_received"] == served or now["streams_open"]:
                    pass
                return len(releases)

        # On a loaded machine, the packet thread is sometimes preempted while it has the lock.
        assert any(releases_during_a_push_pull() <= 3 for _ in range(30))
        assert core.longest_lock_wait
