"""`Node.request` over connections: callers wait, and each request is handled at most once."""

import asyncio
import contextlib
import random
from collections import Counter

import pytest

import gossip
import gossip.sim
from gossip._link import frames, limits
from gossip._virtual import tcp
from tests.virtual.programs import member, pool

each_connection = pytest.mark.parametrize("settings", [{}, {"topics": True}], ids=["own", "topics"])


@pytest.fixture(autouse=True)
def _event_buffer_decides(monkeypatch):
    monkeypatch.setattr(limits, "UNANSWERED_MIN", 1)


async def server(name, handled, settings):
    """Answers b"KEY SECONDS" with the key, after that time."""

    async def answer(event):
        key, seconds = event.payload.split()[:2]
        handled[key] += 1
        await asyncio.sleep(float(seconds))
        event.reply(key)

    async with (
        gossip.Node(name, seeds=["web-0"], **settings) as node,
        asyncio.TaskGroup() as tasks,
    ):
        async for event in node.events(gossip.MessageReceived, snapshot=False):
            tasks.create_task(answer(event))


async def two(world, **settings):
    """The calling node, the host that it calls, and how often that has handled each key."""
    called, caller = await pool(world, 2, server, handled := Counter(), settings)
    await asyncio.sleep(1)
    return caller.node, called, handled


def sockets_of(node):
    return len(node._links.sockets._sockets)


@each_connection
@gossip.sim.test(seeds=1)
async def test_all_requests_share_one_connection_that_stays_open_only_for_topics(world, settings):
    node, called, _ = await two(world, **settings)
    assert sockets_of(node) == len(settings)
    requests = [node.request("web-0", b"%d 0 " % size + bytes(size)) for size in (0, 2000, 1 << 20)]
    assert await asyncio.gather(*requests) == [b"0", b"2000", b"1048576"]
    assert sockets_of(node) == sockets_of(called.node) == 1
    assert await node.request("web-0", b"slow 100", timeout=200) == b"slow"
    await asyncio.sleep(2 * limits.IDLE_SECONDS + 1)
    assert sockets_of(node) == sockets_of(called.node) == len(settings)
    assert await node.request("web-0", b"again 0") == b"again"


@gossip.sim.test(seeds=1)
async def test_callers_wait_while_the_member_has_no_room(world, monkeypatch):
    monkeypatch.setattr(limits, "WINDOW_BYTES", 100_000)
    monkeypatch.setattr(limits, "BACKLOG_BYTES", 100_000)
    called, *callers = await pool(world, 3, server, handled := Counter(), {"event_buffer": 40})
    keys = [b"%d" % number for number in range(600)]
    requests = [random.choice(callers).node.request(called.name, key + b" 0.1") for key in keys]
    assert await asyncio.gather(*requests) == keys
    assert handled == Counter(keys)


@gossip.sim.test(seeds=1)
async def test_beyond_the_backlog_a_request_assert_refused_and_not_handled(world, monkeypatch):
    monkeypatch.setattr(limits, "BACKLOG_BYTES", 1000)
    node, _, handled = await two(world, event_buffer=2)
    requests = [node.request("web-0", b"%d 1" % number) for number in range(10)]
    results = await asyncio.gather(*requests, return_exceptions=True)
    assert results[:4] == list(handled) == [b"0", b"1", b"2", b"3"]
    assert all("this one was not handled" in str(error) for error in results[4:])


@gossip.sim.test(seeds=1)
async def test_cancelled_requests_give_their_bytes_of_the_backlog_back(world, monkeypatch):
    monkeypatch.setattr(limits, "BACKLOG_BYTES", 1000)
    node, _, _ = await two(world, event_buffer=2)
    running = asyncio.create_task(node.request("web-0", b"running 20", timeout=60))
    for _ in range(10):
        waiting = asyncio.create_task(node.request("web-0", b"waiting 0", timeout=60))
        await asyncio.sleep(0.5)
        assert waiting.cancel()  # it was not refused
    assert await node.request("web-0", b"next 0", timeout=60) == b"next"
    assert await running == b"running"


@pytest.mark.parametrize("how", ["cancel", "timeout", "kill"])
@gossip.sim.test(seeds=1)
async def test_a_request_that_is_given_up_makes_room_and_its_reply_is_dropped(world, how):
    called, first, second = await pool(world, 3, server, handled := Counter(), {"event_buffer": 2})
    timeout = 1 if how == "timeout" else 60
    requests = [
        asyncio.create_task(first.node.request(called.name, payload, timeout=timeout))
        for payload in (b"running 20", b"waiting 0")
    ]
    await asyncio.sleep(0.5)
    if how == "cancel":
        for request in reversed(requests):
            request.cancel()
    elif how == "kill":
        world.kill(first)
    await asyncio.gather(*requests, return_exceptions=True)
    assert await second.node.request(called.name, b"next 0", timeout=1) == b"next"
    await asyncio.sleep(30)
    assert await second.node.request(called.name, b"later 0", timeout=1) == b"later"
    assert how == "timeout" or b"waiting" not in handled


@gossip.sim.test(seeds=1)
async def test_a_timeout_names_the_member_and_the_request(world):
    node, _, _ = await two(world)
    with pytest.raises(
        gossip.TimeoutExpired, match="request 'cache' to web-0 was not done within 2 s"
    ):
        await node.request("web-0", b"k 5", name="cache", timeout=2)


@gossip.sim.test(seeds=1)
async def test_a_refused_connection_names_the_remedy(world):
    node, called, _ = await two(world)
    world.kill(called)
    with pytest.raises(gossip.RequestError, match=r"was not sent.*open its TCP port"):
        await node.request("web-0", b"first 0")


@each_connection
@pytest.mark.parametrize("end", ["crash", "kill"])
@gossip.sim.test(seeds=1)
async def test_a_restarted_member_does_not_handle_a_request_again(world, settings, end):
    node, called, handled = await two(world, **settings)
    request = asyncio.create_task(node.request("web-0", b"first 50", timeout=100))
    await asyncio.sleep(1)
    getattr(world, end)(called)
    await world.restart(called)
    with pytest.raises(gossip.RequestError, match="may have been handled"):
        await request
    assert await node.request("web-0", b"next 0") == b"next"
    assert handled == {b"first": 1, b"next": 1}


@each_connection
@gossip.sim.test(seeds=2)
async def test_through_restarts_and_loss_no_request_is_handled_twice(world, settings):
    node, called, handled = await two(world, **settings)
    world.network(loss=0.05, duplicates=0.3, delay=(0.001, 0.02))
    answered = []

    async def call(worker):
        for turn in range(40):
            key = b"%d-%d" % (worker, turn)
            with contextlib.suppress(gossip.RequestError, gossip.TimeoutExpired):
                assert await node.request("web-0", key + b" 0.2", timeout=3) == key
                answered.append(key)
            await asyncio.sleep(random.random())

    calls = asyncio.gather(*map(call, range(4)))
    for _ in range(2):
        await asyncio.sleep(8)
        await world.restart(called)
    await calls
    assert set(handled.values()) == {1}
    assert len(answered) > 100


@gossip.sim.test(seeds=1)
async def test_a_member_at_its_limit_gets_a_request_on_a_stream(world, monkeypatch):
    monkeypatch.setattr(limits, "REQUEST_CONNECTIONS_MAX", 1)
    _, first, second = await pool(world, 3, server, handled := Counter(), {})
    await first.node.request("web-0", b"first 0")
    assert await second.node.request("web-0", b"second 0") == b"second"
    assert (sockets_of(second.node), handled[b"second"]) == (0, 1)


@gossip.sim.test(seeds=1)
async def test_a_caller_at_its_limit_closes_a_further_connection_soon(world, monkeypatch):
    monkeypatch.setattr(limits, "REQUEST_CONNECTIONS_MAX", 1)
    *_, caller = await pool(world, 3, server, Counter(), {})
    await caller.node.request("web-0", b"first 0")
    second = asyncio.create_task(caller.node.request("web-1", b"second 1"))
    await asyncio.sleep(0.5)
    assert sockets_of(caller.node) == 2
    assert await second == b"second"
    await asyncio.sleep(0.5)
    assert sockets_of(caller.node) == 1


@pytest.mark.parametrize("pause", [0, 20], ids=["unnoticed", "failed"])
@gossip.sim.test(seeds=1)
async def test_the_next_process_at_an_address_gets_no_request_for_the_former(world, pause):
    names, handled = iter(["former", "next"]), Counter()
    node = (await world.run(server, "web-0", Counter(), {})).node

    async def program(_):
        name = next(names)
        async with gossip.Node(name, seeds=["web-0"] if name == "former" else []) as own:
            async for event in own.events(gossip.MessageReceived, snapshot=False):
                handled[name] += 1
                event.reply(name.encode())

    machine = await world.run(program, "machine")
    await node.wait_for(2)
    assert await node.request("former") == b"former"
    world.crash(machine)
    await asyncio.sleep(pause)
    await world.restart(machine)
    for _ in range(3):
        with pytest.raises((gossip.RequestError, gossip.UnknownMemberError)):
            await node.request("former")
    assert handled == {"former": 1}


@gossip.sim.test(seeds=1)
async def test_a_member_that_was_only_paused_still_answers(world):
    node, called, _ = await two(world)
    request = asyncio.create_task(node.request("web-0", b"k 2", timeout=200))
    await asyncio.sleep(1)
    world.stall(called, 60)
    await world.until(lambda: node.member("web-0").status == "failed", within=60)
    assert await request == b"k"


@gossip.sim.test(seeds=1)
async def test_a_large_reply_arrives_although_its_node_closes_at_once(world):
    caller = await world.run(member, "web-0")
    async with gossip.Node("web-1", seeds=["web-0"]) as node:
        events = node.events(gossip.MessageReceived, snapshot=False)
        await world.until(lambda: len(caller.node.alive()) == 2)
        request = asyncio.create_task(caller.node.request("web-1", b"?"))
        (await events.get()).reply(bytes(3 << 20))
        await node.close()
    assert len(await request) == 3 << 20


@gossip.sim.test(seeds=1)
async def test_a_caller_that_does_not_read_its_refusals_is_disconnected(world, monkeypatch, caplog):
    monkeypatch.setattr(limits, "UNREAD_BYTES", 10_000)
    monkeypatch.setattr(tcp, "WINDOW", 1000)
    node, called, _ = await two(world)
    await node.request("web-0", b"first 0")
    connection = node._links.requests.outbound["web-0"].connection
    connection._transport.pause_reading()
    for _ in range(5):
        for _ in range(500):
            connection.writer.put(frames.REQUEST, b"", bytes(frames.ID_BYTES))
        await asyncio.sleep(0.1)
    assert sockets_of(called.node) == 0
    assert "does not read the responses" in caplog.text


@gossip.sim.test(seeds=1)
async def test_requests_are_refused_before_a_subscription_opens_and_after_it_closes(world):
    called, caller = await pool(world, 2, member)
    await asyncio.sleep(1)

    async def assert_refused():
        with pytest.raises(gossip.RequestError, match="nobody there reads messages"):
            await caller.node.request(called.name, b"hello")

    await assert_refused()
    events = called.node.events(gossip.MessageReceived, snapshot=False)
    request = asyncio.create_task(caller.node.request(called.name, b"hello"))
    (await events.get(timeout=1)).reply(b"hi")
    assert await request == b"hi"
    events.close()
    await assert_refused()


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_hundreds_of_members_can_ask_one_member_at_once(world):
    called, *callers = await pool(world, 240, server, Counter(), {"state": False})
    requests = [each.node.request(called.name, b"key 0.2") for each in callers]
    assert set(await asyncio.gather(*requests, return_exceptions=True)) == {b"key"}
