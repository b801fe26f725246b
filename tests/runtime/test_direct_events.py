"""Events that skip the log and the coalescer: what they cost, and that nobody misses them."""

import asyncio
import logging

import pytest

import gossip
from gossip._core import capability_bit, encode_message
from gossip._io import limits, slices
from gossip._serf.tags import encode_tags
from tests.support.call_counts import python_calls
from tests.support.invented_members import QUIET, alive, claim, receive
from tests.support.nodes import next_of, serf_node
from tests.support.waiting import until

pytestmark = pytest.mark.sockets
IDLE = sum(map(capability_bit, ("capabilities", "links", "topics", "lazy_topics")))
APP = {"gossip.ch": "0123abcd"}


@pytest.fixture(autouse=True)
def without_a_log(caplog):
    caplog.set_level(logging.CRITICAL, "gossip")


def idle_worker(number):
    """Joins with `topics=None`."""
    place = {"Addr": bytes([127, 200, *(number + 1).to_bytes(2)]), "Port": 9}
    more = {"Meta": encode_tags({}), "Vsn": bytes([1, 5, 5, 2, 5, 5]), "Can": IDLE, "Run": 7}
    return encode_message("alive", {"Incarnation": 1, "Node": f"m{number}", **place, **more})


def failure(number, incarnation=1):
    return claim("dead", number, incarnation)


async def tell(node, *messages):
    """Returns the most events that the core has handed out in one turn."""
    core, most = node._driver.core, 0
    receive(node, *messages)
    while core.waiting:
        before = core.events_taken
        await asyncio.sleep(0)
        most = max(most, core.events_taken - before)
    for _ in range(3):
        await asyncio.sleep(0)
    return most


@pytest.fixture
def quiet_node():
    return lambda **settings: serf_node("a", **QUIET | settings)


async def test_a_burst_stays_within_its_budget_although_each_event_causes_a_pump(quiet_node):
    async with quiet_node(topics=True) as node, node.topic("news"):
        assert await tell(node, *map(idle_worker, range(300))) <= 3 * limits.EVENTS_AT_ONCE
        assert len(node.alive()) == 301


async def test_a_turn_has_fewer_events_while_the_log_writes_them(quiet_node, caplog, monkeypatch):
    monkeypatch.setattr(limits, "LOG_LINES_PER_SECOND", 1e-6)
    caplog.set_level(logging.INFO, "gossip")
    async with quiet_node() as node:
        _events = node.events()
        await tell(node, alive(0))
        receive(node, *map(alive, range(1, 20)))
        assert len(node._driver.core.events(8)) == 3
        await tell(node, *map(alive, range(20, 300)))  # more than the log writes in a burst
        receive(node, *map(alive, range(300, 320)))
        [(_, direct)] = node._driver.core.events(8)
        assert len(direct) == 8


async def test_the_first_use_of_a_topic_greets_the_members_in_slices(quiet_node, monkeypatch):
    monkeypatch.setattr(slices, "SLICE_ITEMS_MAX", 10)
    async with quiet_node(topics=None) as node:
        await tell(node, *map(idle_worker, range(100)))
        node.topic("news").publish(b"")
        greeted = []
        async with asyncio.timeout(30):
            while sum(greeted) < 100:
                with python_calls() as called:
                    await asyncio.sleep(0)
                greeted.append(called.count("TopicService._send_alive"))
        assert max(greeted) <= 11


async def test_a_join_costs_no_more_after_many_failures(quiet_node):
    async with quiet_node(topics=True) as node, node.topic("news"):
        with python_calls() as before:
            await tell(node, *map(idle_worker, range(200)))
        await tell(node, *map(failure, range(200)))
        with python_calls() as after:
            await tell(node, *map(idle_worker, range(200, 400)))
        assert len(after) < 1.5 * len(before)


async def test_a_reader_gets_events_in_order_that_neither_the_log_nor_the_layer_handle(quiet_node):
    async with quiet_node() as node:
        await tell(node, alive(0))
        events, numbers = node.events(snapshot=False), range(2, 102)
        await tell(node, alive(1))
        with python_calls() as called:
            await tell(node, *map(alive, numbers), failure(0), alive(1, 2, v="2"), alive(102))
        assert not {"EventLog.report", "Layer.handle_event"} & {*called}
        events.close()
        assert [(type(it), it.member.name) async for it in events] == [
            *((gossip.MemberJoined, f"m{number}") for number in (1, *numbers)),
            (gossip.MemberFailed, "m0"),
            (gossip.MemberUpdated, "m1"),
            (gossip.MemberJoined, "m102"),
        ]
        assert node.stats().events["member_joined"] == 104


async def test_a_node_with_a_reader_tells_a_stopped_app_from_one_that_is_down(quiet_node):
    async with quiet_node() as node:
        _events = node.events()
        await tell(node, *map(alive, range(10, 40)))
        await tell(node, alive(1, **APP), alive(2, **APP), alive(3, **APP))
        await tell(node, failure(1))
        await tell(node, alive(2, 2), alive(3, 2), claim("dead", 2, 2, by="m2"))
        assert not node._serf.crashes.has_open("0123abcd")
        await tell(node, alive(4, **APP))
        await tell(node, failure(4))
        assert node._serf.crashes.has_open("0123abcd")
        await tell(node, alive(5, **APP))
        await tell(node, alive(5, 2, v="2"))  # it stops the app, and changes a tag at once
        assert not node._serf.crashes.has_open("0123abcd")


@pytest.mark.parametrize("topics", [True, None])
async def test_the_failure_of_an_idle_member_is_a_gap_behind_many_events(quiet_node, topics):
    gaps = []
    async with quiet_node(topics=topics) as node:
        await tell(node, *map(alive, range(10, 60)), idle_worker(1))
        async with node.topic("news", on_gap=lambda: gaps.append(None)):
            await tell(node, *map(failure, range(10, 60)))
            assert not gaps
            await tell(node, failure(1))
            await until(lambda: gaps)


async def test_a_warning_of_an_address_ends_when_its_member_returns_at_another(quiet_node):
    async with quiet_node() as node:
        await tell(node, alive(0), alive(1))
        events = node.events(gossip.MemberJoined, snapshot=False)
        node._driver.advertise_address.report_wrong_address(node.member("m0"), "127.200.0.9")
        assert [each.code for each in node.problems()] == ["advertise"]
        await tell(node, claim("dead", 0, 1, by="m0"), alive(2))
        await tell(node, alive(8, 2).replace(b"m8", b"m0"))
        await next_of(events, gossip.MemberJoined, member="m0")
        assert not node.problems()
