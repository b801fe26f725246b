"""Channels: sessions between the members that have opened the same name."""

import asyncio
import contextlib
import errno
import time
from itertools import pairwise

import pytest

import gossip
import gossip.sim
from gossip._link import frames, limits
from gossip._link.channel import open_channel
from gossip._link.sockets import ConnectError, Sockets

MIB = 1 << 20


class Recorder:
    """Notes each call, and echoes each request but b"wait"."""

    def __init__(self):
        self.calls = []

    def on_open(self, peer):
        self.calls.append(("open", peer.name))

    def on_message(self, peer, data):
        self.calls.append(("message", data))
        if data == b"raise":
            raise ValueError("a fault of the listener")

    def on_request(self, peer, id, data):
        self.calls.append(("request", data))
        if data != b"wait":
            peer.reply(id, data)

    def on_close(self, peer, orderly):
        self.calls.append(("close", peer.name, orderly))


async def worker(name, channel, opened, settings):
    async with gossip.Node(name, **settings) as node:
        listener = Recorder()
        opened[name] = open_channel(node, channel, listener), listener.calls
        await asyncio.Future()


async def workers(world, *channels, **settings):
    """Members a, b, ... with these channels: their hosts, and channel and calls by name."""
    opened, hosts = {}, []
    for name, channel in zip("abcdef", channels, strict=False):
        hosts.append(await world.run(worker, name, channel, opened, settings))
    await asyncio.sleep(1)
    return hosts, opened


@pytest.mark.parametrize("settings", [{}, {"topics": True}, {"key": bytes(32)}])
@gossip.sim.test(seeds=1)
async def test_messages_and_requests_of_any_size_keep_one_order(world, settings):
    _, opened = await workers(world, "chat", "chat", **settings)
    peer, sent, replies = opened["a"][0].peers["b"], [], []
    for size in 0, 5 * MIB, 1, 70_000:
        peer.send(bytes(size))
        replies.append(peer.request(bytes(size + 1), 10))
        sent += ("message", bytes(size)), ("request", bytes(size + 1))
    assert peer.congested
    await peer.drain()
    assert not peer.congested
    assert list(map(len, await asyncio.gather(*replies))) == [1, 5 * MIB + 1, 2, 70_001]
    assert opened["b"][1] == [("open", "a"), *sent]


@gossip.sim.test(seeds=1)
async def test_a_slow_import_of_tls_does_not_count_against_the_timeout(world, monkeypatch):
    await workers(world, "chat", "chat", key=bytes(32))
    monkeypatch.setattr("gossip._link.sockets.import_module", lambda name: time.sleep(4))
    peers = []

    async def connect(name):
        async with gossip.Node(name, key=bytes(32)) as node:
            await node.wait_for(3)
            channel = open_channel(node, "chat", Recorder())
            await channel.connected(3)
            peers.extend(channel.peers)

    world.start(connect, "c")
    await world.until(lambda: sorted(peers) == ["a", "b"], within=10)


@gossip.sim.test(seeds=2)
async def test_only_members_with_the_same_channel_connect_and_users_see_no_tag(world):
    hosts, _ = await workers(world, "chat", "other", "chat")
    async with gossip.Node("d") as node:
        channel = open_channel(node, "chat", Recorder())
        await channel.connected(5)
        assert sorted(channel.peers) == ["a", "c"]
        assert not hosts[1].node._links.peers
        assert [dict(member.tags) for member in node.members()] == [{}] * 4


@pytest.mark.parametrize(("end", "orderly"), [("stop", True), ("crash", False), ("kill", False)])
@gossip.sim.test(seeds=1)
async def test_a_session_ends_with_its_member_and_begins_again_after_a_restart(world, end, orderly):
    (_, b), opened = await workers(world, "chat", "chat")
    channel, calls = opened["a"]
    before = channel.peers["b"]
    reply = before.request(b"wait", None)
    await asyncio.sleep(1)
    await world.stop(b) if end == "stop" else getattr(world, end)(b)
    with pytest.raises(gossip.RequestError, match="session with b ended"):
        await reply
    await world.restart(b)
    await world.until(lambda: channel.peers, within=10)
    assert calls == [("open", "b"), ("close", "b", orderly), ("open", "b")]
    assert channel.peers["b"].generation != before.generation
    with pytest.raises(gossip.RequestError):
        await before.request(b"too late", 1)


@gossip.sim.test(seeds=1)
async def test_a_member_that_leaves_but_still_runs_loses_its_sessions(world):
    _, opened = await workers(world, "chat")
    async with gossip.Node("b") as node:
        await open_channel(node, "chat", Recorder()).connected(5)
        await node.leave()
        await world.until(lambda: not opened["a"][0].peers, within=5)


@gossip.sim.test(seeds=1)
async def test_the_first_message_arrives_if_the_loop_reads_before_it_runs_callbacks(world):
    """uvloop does so. The topics have opened the connection before the channel needs it."""
    _, opened = await workers(world, "chat", topics=True)
    opened["a"][0]._listener.on_open = lambda peer: peer.send(b"hello")
    async with gossip.Node("b", topics=True) as node:
        await asyncio.sleep(1)
        loop, listener = asyncio.get_running_loop(), Recorder()
        node._links.dialer.call_soon = lambda callback: loop.call_later(0.1, callback)
        open_channel(node, "chat", listener)
        await asyncio.sleep(1)
        assert listener.calls == [("open", "a"), ("message", b"hello")]


@gossip.sim.test(seeds=1)
async def test_frames_of_a_closed_channel_do_not_reach_its_next_opening(world):
    _, opened = await workers(world, "chat")
    there, calls = opened["a"]
    async with gossip.Node("b") as node:
        first = open_channel(node, "chat", Recorder())
        await first.connected(5)
        await asyncio.sleep(1)
        there.peers["b"].send(b"for the first")
        first.peers["a"].send(b"last words")
        first.close()
        second = open_channel(node, "chat", listener := Recorder())
        await asyncio.sleep(1)
        assert listener.calls == [("open", "a")]
        assert calls[1:] == [("message", b"last words"), ("close", "b", True), ("open", "b")]
        second.close()
        await asyncio.sleep(2 * limits.IDLE_SECONDS)
        assert not node._links.peers


@gossip.sim.test(seeds=1)
async def test_each_request_has_its_own_timeout(world):
    _, opened = await workers(world, "chat", "chat")
    peer, begun = opened["a"][0].peers["b"], world.now
    replies = {seconds: peer.request(b"wait", seconds) for seconds in (3, 1, 2)}
    for seconds in 1, 2, 3:
        with pytest.raises(gossip.TimeoutExpired, match=f"to b was not done within {seconds} s"):
            await replies[seconds]
        assert world.now - begun == pytest.approx(seconds, abs=0.01)
    opened["b"][0].peers["a"].reply(1, b"late")
    assert await peer.request(b"next", 1) == b"next"


@gossip.sim.test(seeds=1)
async def test_a_member_that_reads_nothing_does_not_fill_the_memory(world, monkeypatch, caplog):
    monkeypatch.setattr(limits, "MEMBER_BYTES", MIB // 4)
    _, opened = await workers(world, "chat", "chat")
    opened["b"][0].peers["a"]._connection.pause_reading()
    peer = opened["a"][0].peers["b"]
    for _ in range(8):
        peer.send(bytes(MIB))
    await world.until(lambda: peer.closed, within=3 * limits.STALL_SECONDS, step=1)
    await asyncio.sleep(1)
    assert "no connection with b: it has read nothing" in caplog.text


@gossip.sim.test(seeds=1)
async def test_a_session_is_congested_from_half_of_the_queue(world, monkeypatch):
    monkeypatch.setattr(limits, "MEMBER_BYTES", 2000)
    _, opened = await workers(world, "chat", "chat")
    peer = opened["a"][0].peers["b"]
    peer._connection.pause_writing()
    for size, is_congested in (900, False), (100, True):
        peer.send(bytes(size))
        assert peer.congested == is_congested


@gossip.sim.test(seeds=1)
async def test_drains_that_time_out_leave_nothing_behind(world):
    _, opened = await workers(world, "chat", "chat")
    opened["b"][0].peers["a"]._connection.pause_reading()
    peer = opened["a"][0].peers["b"]
    peer.send(bytes(8 * MIB))
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(peer.drain(), 1)
    assert not peer._connection._waiters


@gossip.sim.test(seeds=1)
async def test_the_pause_between_dials_stops_growing(world, monkeypatch):
    dials = []

    async def refuse(sockets, connection, address, omit_tls):
        dials.append(world.now)
        raise ConnectError("connection refused")

    with monkeypatch.context() as patch:
        patch.setattr(Sockets, "dial", refuse)
        _, opened = await workers(world, "chat", "chat")
        await asyncio.sleep(60)
    assert 1 < max(later - earlier for earlier, later in pairwise(dials)) <= limits.REDIAL_SECONDS
    await asyncio.sleep(limits.REDIAL_SECONDS + 0.1)
    assert "b" in opened["a"][0].peers


@gossip.sim.test(seeds=1)
async def test_a_channel_needs_a_free_name_of_1_to_255_bytes(world, monkeypatch):
    monkeypatch.setattr(limits, "CHANNELS_MAX", 2)
    async with gossip.Node("a") as node:
        for name in "", "x" * 256:
            with pytest.raises(gossip.ArgumentError, match="1 to 255 bytes"):
                open_channel(node, name, Recorder())
        open_channel(node, "x", Recorder())
        with pytest.raises(gossip.StateError, match="open on this node already"):
            open_channel(node, "x", Recorder())
        open_channel(node, "x" * 255, Recorder())
        with pytest.raises(gossip.NoRoomError, match="2 channels open"):
            open_channel(node, "third", Recorder())


@gossip.sim.test(seeds=1)
async def test_members_meet_in_the_one_channel_that_they_share(world):
    _, opened = await workers(world, *"abcd")
    async with gossip.Node("e") as node:
        channels = {name: open_channel(node, name, Recorder()) for name in "abc"}
        await asyncio.sleep(2)
        assert [[*each.peers] for each in channels.values()] == [["a"], ["b"], ["c"]]
        channels["b"].close()
        await asyncio.sleep(1)
        assert [[*each.peers] for each, _ in opened.values()] == [["e"], [], ["e"], []]


@pytest.mark.parametrize(
    ("opens", "is_valid"),
    [
        ([(b"x", b"1234")], True),
        ([(b"chat", b"1234")], False),
        ([(b"x", b"123")], False),
        ([(b"x", b"12345")], False),
        ([(b"x", b"1234"), (b"y", b"1234")], False),
    ],
    ids=["valid", "twice", "short", "long", "too many"],
)
@gossip.sim.test(seeds=1)
async def test_an_invalid_open_frame_ends_the_connection(
    world, monkeypatch, caplog, opens, is_valid
):
    monkeypatch.setattr(limits, "CHANNELS_MAX", 2)
    _, opened = await workers(world, "chat", "chat")
    peer = opened["a"][0].peers["b"]
    for name, address in opens:
        peer._connection.writer.put(frames.OPEN, name, address)
    await asyncio.sleep(1)
    assert peer.closed == ("an invalid OPEN frame" in caplog.text) != is_valid


@gossip.sim.test(seeds=1)
async def test_an_error_of_a_listener_is_reported_and_its_session_goes_on(world, monkeypatch):
    reports = []
    monkeypatch.setattr(asyncio.get_running_loop(), "call_exception_handler", reports.append)
    monkeypatch.setattr(Recorder, "on_open", lambda *_: 1 / 0)
    _, opened = await workers(world, "chat", "chat")
    assert await opened["a"][0].peers["b"].request(b"hello", 1) == b"hello"
    assert [type(each["exception"]) for each in reports] == [ZeroDivisionError] * 2


@pytest.mark.parametrize(("lasts", "is_quick"), [(1.1, True), (0.1, False)])
@gossip.sim.test(seeds=1)
async def test_only_a_connection_that_has_lasted_is_redialed_at_once(world, lasts, is_quick):
    _, opened = await workers(world, "chat", "chat")
    channel = opened["a"][0]
    for _ in range(8):
        await asyncio.sleep(lasts)
        (peer := channel.peers["b"])._connection.abort()
        pause = await world.until(lambda: peer.closed and channel.peers, step=0.01)
    assert (pause < 0.05) if is_quick else (pause >= limits.REDIAL_SECONDS / 2)


@gossip.sim.test(seeds=1)
async def test_a_node_without_descriptors_blames_itself_every_30_seconds(
    world, monkeypatch, caplog
):
    async def exhausted(*_):
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(asyncio.get_running_loop(), "create_connection", exhausted)
    (a, _), _ = await workers(world, "chat", "chat")
    await asyncio.sleep(45)
    assert caplog.text.count("a: this node cannot connect to others: it cannot open a socket") == 2
    assert [each.code for each in a.node.problems()] == ["topics"]


@gossip.sim.test(seeds=1)
async def test_failed_dials_are_a_problem_after_10_seconds_and_a_missing_one_after_15(
    world, monkeypatch
):
    async def refuse(*_, omit_tls):
        raise ConnectError("connection refused")

    monkeypatch.setattr(Sockets, "dial", refuse)
    (a, b), _ = await workers(world, "chat", "chat")
    began = world.now - 1
    for host, earliest, latest in (a, 10, 12.5), (b, 15, 15.5):
        await world.until(host.node.problems)
        assert earliest <= world.now - began <= latest


@gossip.sim.test(seeds=1)
async def test_a_new_caller_evicts_the_oldest_handshake_and_the_others_time_out(world, monkeypatch):
    monkeypatch.setattr(limits, "HANDSHAKES_MAX", 2)
    (a,), _ = await workers(world, "chat")

    async def call(delay):
        await asyncio.sleep(delay)
        reader, writer = await asyncio.open_connection(*a.node.address)
        writer.write(frames.MARK)
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            await reader.read()
        return round(world.now - began)

    began = world.now
    assert await asyncio.gather(*map(call, range(3))) == [2, 11, 12]


@pytest.mark.parametrize("name", ["stranger", "a"], ids=["no member", "another generation"])
@gossip.sim.test(seeds=1)
async def test_a_caller_that_gossip_does_not_know_gets_no_answer_and_ends_no_session(world, name):
    (a, b), opened = await workers(world, "chat", "chat")
    hello = a.node._links.dialer.hello("b")
    hello = hello._replace(sender=name, run=hello.run + 1)
    reader, writer = await asyncio.open_connection(*b.node.address)
    writer.write(frames.MARK + frames.frame(frames.HELLO, b"", hello.encode()))
    answer, began = b"", world.now
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        answer = await reader.read(1000)
    assert (answer, round(world.now - began)) == (b"", limits.HANDSHAKE_SECONDS)
    assert opened["b"][1] == [("open", "a")]
