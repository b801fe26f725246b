"""`Node.request` by packets, as with release 0.3: each request is handled at most once."""

import asyncio
import contextlib
import random
import time
from collections import Counter

import pytest

import gossip
import gossip.sim
from gossip._io import limits
from gossip._link import limits as link_limits
from gossip._runtime.requests import wire
from gossip._runtime.requests.wire import Kind, RequestPacket
from tests.virtual.programs import member, pool

DELAY = 0.001


@pytest.fixture(autouse=True)
def _no_connections(monkeypatch):
    monkeypatch.setattr(link_limits, "REQUEST_CONNECTIONS_MAX", 0)


def question(key, seconds=0, size=0):
    """Asks for an answer that takes this long, and is longer than the key by this size."""
    return f"{key} {seconds} {size}".encode()


async def server(name, handled):
    async def answer(event):
        key, seconds, size = event.payload.split()[:3]
        handled[key.decode()] += 1
        assert event.reliable
        await asyncio.sleep(float(seconds))
        event.reply(key + bytes(int(size)))

    async with gossip.Node(name, seeds=["web-0"]) as node, asyncio.TaskGroup() as tasks:
        async for event in node.events(gossip.MessageReceived, snapshot=False):
            tasks.create_task(answer(event))


class Tap:
    """Sees the notes that a node gets in packets. It can lose them, and bring them again."""

    def __init__(self, host):
        self.layer = host.node._serf
        self.packets, self.streams, self.loses = [], 0, False
        self._take, self.layer.handle_event = self.layer.handle_event, self.take

    def take(self, told):
        if told[0] == "message" and told[4]:
            self.streams += 1
        elif told[0] == "message":
            self.packets.append(told)
            if self.loses:
                return None
        return self._take(told)

    def again(self):
        for told in self.packets:
            self._take(told)

    def notes(self):
        return [wire.parse(told[1]) for told in self.packets]


async def two(world):
    """An asking node, the host that it asks, and how often that has handled each key."""
    handled = Counter()
    world.network(delay=(DELAY, DELAY))
    asker, asked = await pool(world, 2, server, handled)
    return asker, asked, handled


@gossip.sim.test(seeds=1)
async def test_a_request_takes_one_packet_each_way(world):
    asker, asked, _ = await two(world)
    here, there, began = Tap(asker), Tap(asked), world.now
    assert await asker.node.request("web-1", question("k")) == b"k"
    assert world.now - began < 3 * DELAY
    assert (len(here.packets), len(there.packets), there.streams) == (1, 1, 0)


@pytest.mark.parametrize("lost", ["question", "answer"])
@gossip.sim.test(seeds=1)
async def test_a_lost_packet_is_made_up_for_over_tcp_and_does_nothing_if_it_comes_late(world, lost):
    asker, asked, handled = await two(world)
    here, there = Tap(asker), Tap(asked)
    (there if lost == "question" else here).loses = True
    assert await asker.node.request("web-1", question("first")) == b"first"
    assert there.streams == 1
    there.again()
    assert await asker.node.request("web-1", question("second")) == b"second"
    there.again()
    await asyncio.sleep(1)
    assert handled == {"first": 1, "second": 1}


@pytest.mark.parametrize("seconds", [0.047, 0.049, 0.051, 0.053, 0.5, 100])
@gossip.sim.test(seeds=1)
async def test_a_slow_handler_runs_once(world, seconds):
    asker, _, handled = await two(world)
    assert await asker.node.request("web-1", question("k", seconds), timeout=200) == b"k"
    await asyncio.sleep(1)
    assert handled == {"k": 1}


@gossip.sim.test(seeds=1)
async def test_large_questions_and_answers_go_over_tcp_without_a_wait(world):
    asker, asked, handled = await two(world)
    there, began = Tap(asked), world.now
    assert await asker.node.request("web-1", question("a") + b" " * 2000) == b"a"
    assert not there.packets
    assert await asker.node.request("web-1", question("b", size=9999)) == b"b" + bytes(9999)
    assert world.now - began < limits.RETRY_SECONDS
    assert handled == {"a": 1, "b": 1}


@pytest.mark.slow
@gossip.sim.test(seeds=5)
async def test_in_a_bad_network_all_are_answered_and_none_is_handled_twice(world):
    asker, _, handled = await two(world)
    world.network(loss=0.1, duplicates=0.4, delay=(0.001, 0.03))

    async def ask(worker):
        for turn in range(30):
            key, size = f"{worker}-{turn}", random.choice([0, 0, 500, 5000])
            asked = question(key, random.choice([0, 0, 0, 0.03, 0.3]), size)
            answer = await asker.node.request("web-1", asked, timeout=60)
            assert answer == key.encode() + bytes(size)
            await asyncio.sleep(random.choice([0, 0, 5]))

    await asyncio.gather(*map(ask, range(4)))
    assert list(handled.values()) == [1] * 120


@gossip.sim.test(seeds=1)
async def test_where_packets_never_arrive_few_requests_wait_for_them(world):
    asker, asked, _ = await two(world)
    there = Tap(asked)
    there.loses = True
    for number in range(20):
        await asker.node.request("web-1", question(number))
    assert len(there.packets) == limits.MISSES_MAX
    there.loses, there.streams = False, 0
    await asyncio.sleep(limits.TCP_ONLY_SECONDS)
    await asker.node.request("web-1", question("again"))
    assert there.streams == 0


@pytest.mark.parametrize("how", ["cancel", "timeout", "lost cancel"])
@gossip.sim.test(seeds=1)
async def test_a_reply_is_dropped_if_the_asker_has_stopped_waiting(world, how):
    asker, asked, handled = await two(world)
    there = Tap(asked)
    request = asker.node.request(
        "web-1", question("k", 0.04), timeout=9 if how == "cancel" else 0.02
    )
    task = asyncio.create_task(request)
    await asyncio.sleep(0.01)
    there.loses = how == "lost cancel"
    if how == "cancel":
        task.cancel()
    with pytest.raises(asyncio.CancelledError if how == "cancel" else gossip.TimeoutExpired):
        await task
    await asyncio.sleep(1)
    assert await asker.node.request("web-1", question("next")) == b"next"
    assert handled == {"k": 1, "next": 1}


@gossip.sim.test(seeds=1)
async def test_a_member_that_is_restarted_in_between_does_not_handle_it_again(world):
    asker, asked, handled = await two(world)
    there = Tap(asked)
    request = asyncio.create_task(asker.node.request("web-1", question("k", 5)))
    await asyncio.sleep(0.01)
    await world.restart(asked)
    with pytest.raises(gossip.RequestError, match="web-1 was restarted meanwhile"):
        await request
    for told in there.packets:
        asked.node._serf.handle_event(told)
    assert await asker.node.request("web-1", question("next")) == b"next"
    assert handled == {"k": 1, "next": 1}


@gossip.sim.test(seeds=1)
async def test_a_restart_that_the_asker_has_not_heard_of_fails_no_later_request(world):
    handled = Counter()
    asked, asker = await pool(world, 2, server, handled)  # web-0 has no seed to call
    await asker.node.request("web-0", question("before"))
    await asyncio.sleep(30)
    core = asker.node._require_started().core
    run = core.run_of(b"web-0")
    world.crash(asked)
    await world.restart(asked)
    await asyncio.sleep(0.02)
    assert core.run_of(b"web-0") == run
    assert await asker.node.request("web-0", question("after")) == b"after"
    assert handled == {"before": 1, "after": 1}


@gossip.sim.test(seeds=1)
async def test_an_asker_that_is_restarted_gets_no_answer_of_its_former_run(world):
    asked, asker = await pool(world, 2, server, handled := Counter())
    there = Tap(asked)
    former = asyncio.create_task(asker.node.request("web-0", question("former", 0.04)))
    await asyncio.sleep(0.01)
    await world.restart(asker)
    with pytest.raises(gossip.ClosedError):
        await former
    await world.until(lambda: len(asker.node.alive()) == 2, step=0.001)
    assert await asker.node.request("web-0", question("new", 0.04)) == b"new"
    there.again()
    await asyncio.sleep(1)
    assert handled == {"former": 1, "new": 1}


@gossip.sim.test(seeds=1)
async def test_a_question_that_was_forgotten_is_not_handled_again(world, monkeypatch):
    monkeypatch.setattr(limits, "SLOTS_MAX", 4)
    asker, asked, handled = await two(world)
    here, there = Tap(asker), Tap(asked)
    here.loses = True
    first = asyncio.create_task(asker.node.request("web-1", question("first")))
    await asyncio.sleep(0.01)
    here.loses = False
    await asyncio.gather(*(asker.node.request("web-1", question(n)) for n in range(4)))
    with pytest.raises(gossip.RequestError, match="no longer has the answer"):
        await first
    there.again()
    assert len(there.layer.request_server._slots) <= 4
    there.streams = 0
    assert await asker.node.request("web-1", question("later")) == b"later"
    assert there.streams == 0
    assert list(handled.values()) == [1] * 6


@gossip.sim.test(seeds=1)
async def test_requests_that_are_under_way_succeed_when_old_slots_are_forgotten(world, monkeypatch):
    monkeypatch.setattr(limits, "SLOTS_MAX", 8)
    asked, *askers = await pool(world, 3, server, handled := Counter())
    for asker in askers:
        keys = [f"{asker.name}-{n}" for n in range(7)]
        await asyncio.gather(*(asker.node.request(asked.name, question(key)) for key in keys))
        await asyncio.sleep(1)
    assert list(handled.values()) == [1] * 14


@gossip.sim.test(seeds=1)
async def test_large_answers_that_nobody_fetches_are_bounded_and_expire(world, monkeypatch):
    monkeypatch.setattr(limits, "CACHED_RESPONSES_BYTES", 25_000)
    asker, asked, handled = await two(world)
    Tap(asker).loses = True
    answering = asked.node._serf.request_server
    requests = [asker.node.request("web-1", question(n, size=10_000)) for n in range(3)]
    answers = await asyncio.gather(*requests, return_exceptions=True)
    assert Counter(map(type, answers)) == {bytes: 2, gossip.RequestError: 1}
    assert list(handled.values()) == [1, 1, 1]
    assert answering._large_bytes == 0
    await asyncio.sleep(limits.TCP_ONLY_SECONDS)
    request = asyncio.create_task(asker.node.request("web-1", question("k", size=10_000)))
    await asyncio.sleep(0.01)
    world.crash(asker)
    assert answering._large_bytes > 10_000
    await asyncio.gather(request, asyncio.sleep(20), return_exceptions=True)
    assert answering._large_bytes == 0


@pytest.mark.parametrize("patience", [0.1, 60], ids=["cancelled", "awaited"])
@gossip.sim.test(seeds=1)
async def test_a_node_closes_although_an_answer_is_never_fetched(world, patience):
    asked = await world.run(member, "web-0")
    async with gossip.Node("web-1", seeds=["web-0"]) as node:
        events = node.events(gossip.MessageReceived, snapshot=False)
        await world.until(lambda: len(asked.node.alive()) == 2)
        request = asyncio.create_task(asked.node.request("web-1", b"?", timeout=60))
        event = await events.get()
        world.crash(asked)
        event.reply(bytes(5000))
        began = world.now
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(node.close(), patience)
        assert world.now - began == pytest.approx(min(patience, 1), abs=0.01)
        with pytest.raises(gossip.ClosedError):
            node.members()
    await asyncio.gather(request, return_exceptions=True)


@gossip.sim.test(seeds=1)
async def test_a_member_with_too_many_requests_fails_only_those_that_it_did_not_handle(world):
    handled = Counter()
    asked, *askers = await pool(world, 4, server, handled)
    keys = range(200)
    requests = [askers[n % 3].node.request(asked.name, question(n, 3)) for n in keys]
    answers = await asyncio.gather(*requests, return_exceptions=True)
    for key, answer in zip(map(str, keys), answers, strict=True):
        assert answer == key.encode() if handled[key] else isinstance(answer, gossip.RequestError)
    assert list(handled.values()) == [1] * len(handled)
    assert limits.PACKET_REQUESTS_MAX <= len(handled) <= limits.PACKET_REQUESTS_MAX + 64


@gossip.sim.test(seeds=1)
async def test_a_packet_gets_a_larger_answer_only_after_a_proof_of_its_address(world):
    asker, asked, _ = await two(world)
    here, there = Tap(asker), Tap(asked)
    for key in "ab":
        assert len(await asker.node.request("web-1", question(key, size=1000))) == 1001
    assert [note.kind for note in here.notes()] == [Kind.FETCH, Kind.ANSWER]
    here.packets.clear()
    there.again()  # copies get nothing
    _, message, *source = there.packets[-1]
    unproven = wire.parse(message)._replace(number=99, proof=1)
    there.take(("message", unproven.encode(), *source))
    await asyncio.sleep(1)
    assert [(note.kind, note.payload) for note in here.notes()] == [(Kind.FETCH, b"")]


@pytest.mark.slow
@gossip.sim.test(seeds=2)
async def test_any_bytes_after_the_mark_harm_nobody(world):
    hosts = await pool(world, 2)
    node, events = hosts[0].node, hosts[1].node.events(gossip.MessageReceived, snapshot=False)
    core = node._require_started().core
    run, slot = core.run_of(b"web-1"), core.run_of(b"web-0").to_bytes(4) + bytes(8)
    for number in range(2000):
        payload = random.choice([b"", b"\xf0", b"\xf1"]) + random.randbytes(random.randrange(3))
        kind, micros = random.randrange(8), random.choice([0, 1000, 2**64 - 1])
        data = bytearray(RequestPacket(kind, run, slot, number, 0, micros, payload).encode())
        data[random.randrange(1, len(data))] ^= random.choice([0, 1, 255])
        data = bytes(data[: random.choice([None, random.randrange(1, len(data))])])
        if number % 10:
            core.post(b"web-1", data, time.monotonic_ns())
            node._require_started().pump()
        else:
            node._require_started().request_over_tcp(b"web-1", data, 0.1)
        await asyncio.sleep(0.01)
    events.close()
    events = hosts[1].node.events(gossip.MessageReceived, snapshot=False)
    request = asyncio.create_task(node.request("web-1", b"still there?"))
    (await events.get()).reply(b"yes")
    assert await request == b"yes"
