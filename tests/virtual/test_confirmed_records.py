"""A member has the shared records of a writer before `spread()` or the leave returns."""

import asyncio
import random
import time
from unittest.mock import Mock

import pytest

import gossip
import gossip.sim
from tests.virtual.programs import member, pool

RECORDS = {f"key/{number}": bytes(100) for number in range(300)} | {"long": bytes(100_000)}


async def state_pool(world, size):
    hosts = await pool(world, size, lambda name: member(name, state=True))
    await asyncio.sleep(3)
    return hosts


def block_udp(world, writer, others):
    network = world._network
    for other in others:
        network.engine.link(
            *network.numbers_of(writer), *network.numbers_of(other), datagrams=False
        )
        network.engine.link(
            *network.numbers_of(other), *network.numbers_of(writer), datagrams=False
        )


def held_by(hosts):
    return {key: value for each in hosts for key, value in each.node.state.shared.items()}


@pytest.mark.parametrize("end", ["spread", "leave"])
@pytest.mark.parametrize("fault", ["loss", "no udp"])
@gossip.sim.test(seeds=2)
async def test_records_arrive_although_their_packets_are_lost(world, fault, end, caplog):
    *others, writer = await state_pool(world, 3)
    if fault == "loss":
        world.network(loss=0.2)
    else:
        block_udp(world, writer, others)
    writer.node.state.shared.update(RECORDS)
    await (writer.node.state.spread(timeout=20) if end == "spread" else world.stop(writer))
    assert held_by(others) == RECORDS
    assert "has confirmed" not in caplog.text


@pytest.mark.parametrize("after", [{}, {"key": b"new"}])
@gossip.sim.test(seeds=1)
async def test_an_older_version_does_not_confirm_a_write(world, after):
    other, writer = await state_pool(world, 2)
    shared = writer.node.state.shared
    shared["key"] = b"old"
    await shared.spread()
    block_udp(world, writer, [other])
    shared.clear()
    shared.update(after)
    await shared.spread()
    assert held_by([other]) == after


@gossip.sim.test(seeds=3)
async def test_members_that_do_not_answer_are_passed_over(world):
    *dead, other, writer = await state_pool(world, 4)
    world.block([writer], dead)
    block_udp(world, writer, [other])
    writer.node.state.shared["key"] = b"1"
    await writer.node.state.spread(timeout=1)
    assert held_by([other]) == {"key": b"1"}


@pytest.mark.parametrize(("timeout", "seconds"), [(None, 3), (0.5, 0.5)])
@gossip.sim.test(seeds=1)
async def test_spread_raises_if_no_member_answers(world, timeout, seconds):
    other, writer = await state_pool(world, 2)
    world.block([writer], [other])
    writer.node.state.shared["key"] = b"1"
    began = world.now
    with pytest.raises(gossip.TimeoutExpired, match="no member has confirmed 1 shared record,"):
        await writer.node.state.spread(timeout=timeout)
    assert world.now - began == pytest.approx(seconds, abs=0.2)
    world.heal()
    await writer.node.state.spread()
    assert held_by([other]) == {"key": b"1"}


@gossip.sim.test(seeds=1)
async def test_a_node_that_is_alone_does_not_wait(world, caplog):
    async with gossip.Node("script", state=True) as node:
        node.state.shared.update(RECORDS)
        began = world.now
        await node.state.spread()
        assert world.now - began < 0.001
    assert "has confirmed" not in caplog.text


@gossip.sim.test(seeds=1)
async def test_gossip_confirms_records_without_a_request(world):
    *others, writer = await state_pool(world, 3)
    writer.node.state.shared.update(RECORDS)
    await asyncio.sleep(30)
    world.block([writer], others)
    await writer.node.state.spread()


@gossip.sim.test(seeds=1)
async def test_a_malformed_response_confirms_nothing(world):
    _, writer = await state_pool(world, 2)
    writer.node.state.shared["key"] = b"1"
    records = writer.node._serf.records
    start = b"\xf4\xcd\x04\x00\x94\xa0\xa3key"
    draw = random.Random(1)
    for _ in range(2000):
        response = start[: draw.randrange(len(start) + 1)] + draw.randbytes(draw.randrange(12))
        assert 0 <= records.confirm(response, time.monotonic_ns()) <= 1024
    assert records.unconfirmed(records.index, 0) == (1, [])
    assert records.fault() is None


@gossip.sim.test(seeds=1)
async def test_concurrent_calls_of_spread_share_their_requests(world, monkeypatch):
    other, writer = await state_pool(world, 2)
    block_udp(world, writer, [other])
    driver = writer.node._driver
    request = Mock(wraps=driver.request_over_tcp)
    monkeypatch.setattr(driver, "request_over_tcp", request)

    async def write(number):
        await asyncio.sleep(number / 20_000)
        writer.node.state.shared[str(number)] = b"1"
        await writer.node.state.spread()
        assert str(number) in other.node.state.shared

    await asyncio.gather(*map(write, range(200)))
    assert request.call_count <= 10


@gossip.sim.test(seeds=1)
async def test_each_call_of_spread_waits_three_seconds_for_an_answer(world):
    other, writer = await state_pool(world, 2)
    world.block([writer], [other])

    async def write(delay):
        await asyncio.sleep(delay)
        began = world.now
        writer.node.state.shared[str(delay)] = b"1"
        with pytest.raises(gossip.TimeoutExpired):
            await writer.node.state.spread()
        return world.now - began

    assert await asyncio.gather(write(0), write(0.7)) == pytest.approx([3, 3], abs=0.2)


@gossip.sim.test(seeds=1)
async def test_a_missing_confirmation_does_not_fail_the_leave(world, caplog):
    other, writer = await state_pool(world, 2)
    world.block([writer], [other])
    writer.node.state.shared["key"] = b"1"
    began = world.now
    await writer.node.leave(timeout=3)
    assert world.now - began < 3.1
    assert "no member has confirmed 1 shared record," in caplog.text
