"""Topics on real sockets: the shared port, TLS, threads, forks and wrong calls."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import queue
import socket
import ssl
import threading

import pytest

import gossip
from gossip._core import capability_bit, encode_message
from gossip._link import frames
from gossip._link import limits as link_limits
from gossip._link.ack_monitor import AckMonitor
from gossip._link.frames import Hello, frame
from gossip._tls.load_key import load_cert_and_key
from gossip._tls.pool_tls import PoolSSLContext
from gossip._tls.transport import TLSTransport
from gossip._topics import limits
from tests.support.nodes import SECONDS_MAX, blocking_node, serf_node, stranger
from tests.support.waiting import until

pytestmark = pytest.mark.sockets


KEY = bytes(range(32))
ON = {"topics": True, "silence_timeout": 0}  # a busy machine makes no member silent
NO_GOSSIP = ON | {"gossip_nodes": 0, "probe_interval": 1000.0, "push_pull_interval": 0}


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    monkeypatch.setattr(limits, "CONFIRM_SECONDS", SECONDS_MAX)
    monkeypatch.setattr(limits, "DRAIN_SECONDS", SECONDS_MAX)
    monkeypatch.setattr(link_limits, "CLOSE_SECONDS", SECONDS_MAX)


@contextlib.asynccontextmanager
async def pair(**settings):
    async with serf_node("a", **ON, **settings) as a, serf_node("b", a, **ON, **settings) as b:
        yield a, b


def hello_frame(*fields):
    return frame(frames.HELLO, b"", Hello(*fields, False).encode())


async def answer_to(node, data, context=None):
    """The first bytes that a node sends to a caller; none if it closes the connection."""
    reader, writer = await asyncio.open_connection(*node.address)
    try:
        writer.write(frames.MARK)
        if context is not None:
            await writer.start_tls(context)
        writer.write(data)
        return await reader.read(1 << 16)
    except OSError:
        return b""
    finally:
        writer.transport.abort()


@pytest.mark.slow
@pytest.mark.parametrize("key", [None, KEY], ids=["plain", "tls"])
async def test_a_burst_with_drain_loses_nothing_and_the_port_still_serves_the_pool(key):
    sent = [
        os.urandom(size) for size in (0, 100, 70_000, 3 << 20) * 4 + (link_limits.MESSAGE_BYTES,)
    ]
    async with pair(key=key) as (a, b), b.topic("news") as news:

        async def read():
            return [(await news.get()).data for _ in sent]

        reader = asyncio.create_task(read())
        for data in sent:
            assert a.topic("news").publish(data) == 1
            await a.topic("news").drain()
        assert await reader == sent
        events = b.events(gossip.MessageReceived, snapshot=False)
        await a.send("b", b"Told over a stream", reliable=True)
        assert (await events.get()).payload == b"Told over a stream"
        assert b.stats().core["streams_failed"] == 0


async def test_what_is_published_just_before_close_arrives_and_readers_end():
    async with pair() as (a, b), a.topic("news") as own, b.topic("news") as news:
        own.publish(bytes(5 << 20))
        await a.close()
        assert len((await news.get()).data) == 5 << 20
        assert [message.sender async for message in own] == ["a"]
        with pytest.raises(gossip.ClosedError):
            own.publish(b"")


async def test_another_thread_may_publish():
    async with pair() as (a, b), b.topic("news") as news:
        assert await asyncio.to_thread(a.topic("news").publish, bytearray(b"hello")) == 1
        assert await news.get() == gossip.TopicMessage(b"hello", "a")


def client_hello(node):
    sent = ssl.MemoryBIO()
    tls = PoolSSLContext(node.keyring, "topics", server=False).wrap_bio(ssl.MemoryBIO(), sent)
    with contextlib.suppress(ssl.SSLWantReadError):
        tls.do_handshake()
    return frames.MARK + sent.read()


async def test_a_node_monitors_the_acks_of_its_tls_response(monkeypatch):
    """A handshake can wait in a queue for longer than a new socket is monitored."""
    steps = []
    receive = TLSTransport.data_received

    def respond(tls, data):
        receive(tls, data)
        steps.append("respond")

    monkeypatch.setattr(TLSTransport, "data_received", respond)
    monkeypatch.setattr(AckMonitor, "watch", lambda *_: steps.append("monitor"))
    async with serf_node("a", **ON, key=KEY) as node:
        reader, writer = await asyncio.open_connection(*node.address)
        with contextlib.closing(writer):
            writer.write(client_hello(node))
            assert await reader.read(1)
            assert "monitor" in steps[steps.index("respond") :]


@pytest.mark.skipif(not hasattr(socket, "TCP_INFO"), reason="only Linux reports the state of TCP")
@pytest.mark.parametrize("gives_up", [False, True])
async def test_a_caller_that_has_given_up_costs_no_key_exchange(gives_up):
    async with serf_node("a", **ON, key=KEY) as node:
        reader, writer = await asyncio.open_connection(*node.address)
        with contextlib.closing(writer):
            writer.write(client_hello(node))
            if gives_up:
                writer.write_eof()
            assert (await reader.read(1) == b"") is gives_up


async def test_a_caller_without_the_key_for_topics_learns_nothing_and_says_nothing():
    async with pair(key=KEY) as (a, b), b.topic("news") as news:
        hello = hello_frame("a", "b", "", a._driver.core.run_of(b"a"))
        words = hello + frame(frames.MESSAGE, b"news", b"forged")
        assert b"news" not in await answer_to(b, words)
        for key, purpose in ((bytes(32), "topics"), (KEY, "raft")):
            context = PoolSSLContext(gossip.Keyring([key]), purpose, server=False)
            assert await answer_to(b, words, context) == b""
        anybody = ssl.create_default_context()
        anybody.check_hostname, anybody.verify_mode = False, ssl.CERT_NONE
        assert await answer_to(b, words, anybody) == b""
        a.topic("news").publish(b"real")
        assert (await news.get()).data == b"real"
        assert b"news" in await answer_to(
            b, hello, PoolSSLContext(b.keyring, "topics", server=False)
        )


@pytest.mark.parametrize(
    ("words", "logged"),
    [
        (b"\xff" * 20, "did not send a valid frame"),
        (frame(frames.MESSAGE, b"news", b"x"), "before it was accepted"),
        (frame(frames.HELLO, b"", b"[]"), "incomplete"),
        (hello_frame("a", "b", "other", 1), "another label"),
        (hello_frame("a", "c", "", 1), "wants to reach c"),
    ],
)
async def test_a_caller_that_breaks_the_rules_is_cut_off_and_logged(words, logged, caplog):
    async with serf_node("b", topics=True) as node:
        assert await answer_to(node, words) == b""
        assert node.stats().serf["topic_connections_refused"] == 1
    assert logged in caplog.text


async def test_a_caller_that_is_no_member_is_not_answered(monkeypatch):
    monkeypatch.setattr(link_limits, "HANDSHAKE_SECONDS", 0.2)
    async with serf_node("b", topics=True) as node, node.topic("news"):
        assert await answer_to(node, hello_frame("a", "b", "", 1)) == b""


async def test_a_forked_child_cannot_publish_and_leaves_the_connection_alone():
    async with pair() as (a, b), b.topic("news") as news:
        if (child := os.fork()) == 0:
            try:
                a.topic("news").publish(b"child")
            except gossip.ForkedError:
                os._exit(0)
            finally:
                os._exit(1)
        assert (await asyncio.to_thread(os.waitpid, child, 0))[1] == 0
        a.topic("news").publish(b"parent")
        assert (await news.get()).data == b"parent"


async def test_wrong_calls_say_what_is_wrong():
    with pytest.raises(gossip.SwitchedOffError, match="topics=True"):
        serf_node("a").topic("news")
    node = serf_node("a", topics=True)
    news = node.topic("news")
    with pytest.raises(gossip.StateError, match="not started"):
        news.publish(b"")
    for name in ("", "x" * 256):
        with pytest.raises(gossip.ArgumentError, match="1 to 255 bytes"):
            node.topic(name)
    async with node:
        with pytest.raises(gossip.WrongTypeError, match="not str"):
            news.publish("text")
        with pytest.raises(gossip.ArgumentError, match="at most 16777216 bytes"):
            news.publish(bytes(link_limits.MESSAGE_BYTES + 1))
        with pytest.raises(gossip.StateError, match="`with` block"):
            await anext(news)
        async with news:
            with pytest.raises(gossip.StateError, match="listens to 'news' already"):
                await news.__aenter__()


def test_topics_work_without_asyncio(monkeypatch):
    gaps = queue.Queue()
    monkeypatch.setattr(limits, "READER_BYTES", 0)
    with blocking_node("a", **ON) as a, blocking_node("b", a, **ON) as b:
        with b.topic("news", on_gap=lambda: gaps.put(b.topic("other").drain())) as news:
            assert a.topic("news").publish(b"one") == 1
            assert next(news) == (b"one", "a")
            with pytest.raises(gossip.TimeoutExpired):
                news.get(timeout=0.01)
            b.topic("news").publish(b"old")
            b.topic("news").publish(b"new")
            gaps.get(timeout=SECONDS_MAX)  # so `on_gap` may wait for the node
        assert [message.data for message in news] == [b"new"]


@pytest.mark.parametrize("wrapped", [False, True], ids=["async def", "lambda"])
def test_an_async_on_gap_is_awaited_without_asyncio(wrapped, monkeypatch):
    gaps = queue.Queue()

    async def reload():
        await asyncio.sleep(0)
        gaps.put("reloaded")

    monkeypatch.setattr(limits, "READER_BYTES", 0)
    on_gap = (lambda: reload()) if wrapped else reload
    with blocking_node("a", **ON) as a, a.topic("news", on_gap=on_gap) as news:
        news.publish(b"old")
        news.publish(b"new")
        assert gaps.get(timeout=SECONDS_MAX) == "reloaded"


def test_the_end_of_asyncio_run_does_not_call_on_gap_again(monkeypatch):
    monkeypatch.setattr(limits, "READER_BYTES", 0)
    calls = []
    started = asyncio.Event()
    background = set()

    async def reload():
        calls.append(asyncio.current_task())
        started.set()
        await asyncio.Event().wait()

    async def close_when_cancelled(stack):
        async with stack:
            try:
                await asyncio.Event().wait()
            finally:
                for _ in range(10):  # a clean-up, during which the topic is still open
                    await asyncio.sleep(0)

    async def main():
        stack = contextlib.AsyncExitStack()
        node = await stack.enter_async_context(serf_node("a", **ON))
        news = await stack.enter_async_context(node.topic("news", on_gap=reload))
        background.add(asyncio.create_task(close_when_cancelled(stack)))
        news.publish(b"old")
        news.publish(b"new")
        await asyncio.wait_for(started.wait(), SECONDS_MAX)
        news.publish(b"newer")

    asyncio.run(main())
    assert [task.cancelled() for task in calls] == [True]


def tell_of(node, to, **fields):
    claim = {"Incarnation": 1, "Node": node.name, "Port": node.address.port}
    claim |= {"Addr": socket.inet_aton(node.address.host), "Meta": b""}
    claim |= {"Vsn": bytes(node.member(node.name).versions)} | fields
    with stranger() as gossiper:
        gossiper.sendto(encode_message("alive", claim), tuple(to.address))


async def test_a_member_that_was_not_told_who_has_topics_is_told(monkeypatch):
    """As after a join through a Go member, which passes no abilities on."""
    monkeypatch.setattr(link_limits, "INTRODUCE_SECONDS", 0.05)
    async with serf_node("a", **NO_GOSSIP) as new, serf_node("b", **NO_GOSSIP) as elder:
        gap = asyncio.Event()
        elder.topic("news").publish(b"so its connection is told as a gap")
        async with new.topic("news", on_gap=gap.set):
            tell_of(elder, new)
            tell_of(new, elder, Can=0x7F)
            await asyncio.wait_for(gap.wait(), SECONDS_MAX)
        for node in new, elder:
            await node.close()  # without gossip, a leave would wait for its timeouts


async def test_an_idle_newcomer_learns_which_members_have_topics():
    """As after a join through a Go member. No missing connection shows that here."""
    async with (
        serf_node("a", **NO_GOSSIP | {"topics": None}) as new,
        serf_node("b", **NO_GOSSIP) as elder,
        elder.topic("news"),
    ):
        tell_of(elder, new)
        tell_of(new, elder, Can=capability_bit("topics") | capability_bit("lazy_topics"))
        await until(lambda: new._require_open().core.can(b"b", "topics"))
        assert await asyncio.to_thread(new.topic("news").publish, b"first") == 1
        for node in new, elder:
            await node.close()


async def test_the_first_message_after_a_later_join_arrives():
    async with serf_node("b", **ON) as b, b.topic("news") as news:
        async with serf_node("a", **ON) as a:
            await a.join(str(b.address))
            assert a.topic("news").publish(b"first") == 1
        assert (await news.get()).data == b"first"


def test_a_greeting_with_a_name_that_no_member_can_have_is_refused_at_once():
    with pytest.raises(ValueError, match="name"):
        Hello.decode(Hello("\ud800", "b", "", 1, False).encode())


async def test_a_caller_cannot_write_a_long_line_into_the_log(caplog):
    async with serf_node("b", topics=True) as node:
        assert await answer_to(node, hello_frame("a", "c" * 60_000, "", 1)) == b""
    assert "wants to reach c" in caplog.text
    assert max(map(len, caplog.messages)) < 1000


async def test_a_key_rotation_in_the_middle_of_a_burst_loses_nothing():
    keys, gaps = [KEY, bytes(32), bytes(16)], []
    messages = [b"%d" % number + bytes(200_000) for number in range(40)]
    async with pair(key=KEY) as (a, b), b.topic("news", on_gap=lambda: gaps.append(1)) as news:
        for old, new in itertools.pairwise(keys):
            for number, message in enumerate(messages):
                a.topic("news").publish(message)
                if number == 10:
                    for change, key in ("add", new), ("use", new), ("remove", old):
                        getattr(a.keyring, change)(key)
                        getattr(b.keyring, change)(key)
                await asyncio.sleep(0)
            assert [(await anext(news)).data for _ in messages] == messages
            sockets = b._links.sockets
            assert all(map(sockets._is_trusted, sockets._sockets))
        assert not gaps


async def test_a_thread_builds_the_contexts_of_tls_for_a_new_key(monkeypatch):
    threads, new_key = [], gossip.generate_key()

    def load(*arguments):
        threads.append(threading.current_thread())
        load_cert_and_key(*arguments)

    async with pair(key=KEY) as (a, b), b.topic("news") as news:
        a.topic("news").publish(b"before")
        await anext(news)
        monkeypatch.setattr("gossip._tls.pool_tls.load_cert_and_key", load)
        for change, key in ("add", new_key), ("use", new_key), ("remove", KEY):
            getattr(a.keyring, change)(key)
            getattr(b.keyring, change)(key)
        sockets = b._links.sockets
        await until(lambda: threads and all(map(sockets._is_trusted, sockets._sockets)))
    assert threading.current_thread() not in threads


@pytest.mark.parametrize("cause", ["_gap", "_on_drop"])
def test_the_prefetched_messages_of_a_blocking_topic_are_followed_by_on_gap(cause):
    calls = queue.Queue()
    seen = []
    with (
        blocking_node("web", topics=True) as node,
        node.topic("prices", on_gap=lambda: calls.put(len(seen))) as topic,
    ):
        topic.publish(b"1")
        topic.publish(b"2")
        seen.append(next(topic))
        node._portal.call(getattr(topic._twin, cause))
        assert calls.get(timeout=SECONDS_MAX) == 1
        topic.publish(b"3")
        topic.publish(b"4")
        for _ in range(3):
            seen.append(next(topic))
            topic.drain()  # gives an early call the time to begin
        with pytest.raises(gossip.TimeoutExpired):
            topic.get(timeout=0)
        assert calls.get(timeout=SECONDS_MAX) == 4
