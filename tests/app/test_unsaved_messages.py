"""The listeners of a topic get a gap if a call has published there, and was not saved."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._store.model import model_at
from tests.app.counters import URL
from tests.app.pool import Pool, on


def rooms(app, worker):
    worker.settings = {"store": URL, "topics": True, "drain_timeout": 2}
    history = gossip.Entries[str, int]()

    @app.function(handover=history, serial=False)
    async def say(room: str, seconds: float = 0) -> None:
        history[room] = history.get(room, 0) + 1
        worker.node.topic(room).publish(b"line")
        await asyncio.sleep(seconds)

    worker.say = say


async def listen(world, *topics):
    """Starts a member without the app. Returns the topics of its gaps, as they come."""
    gaps = []

    async def program(name):
        async with gossip.Node(name, seeds=["w0"], topics=True) as node:
            await node.wait_for(2)
            for topic in topics:
                await node.topic(topic, on_gap=lambda topic=topic: gaps.append(topic)).__aenter__()
            await asyncio.Event().wait()

    await world.run(program, "viewer")
    await asyncio.sleep(5)
    gaps.clear()
    return gaps


@pytest.mark.parametrize("by_key", [True, False], ids=["at_owner", "at"])
@gossip.sim.test(seeds=1)
async def test_a_topic_gets_one_gap_when_the_store_takes_writes_again(world, by_key):
    [worker] = await Pool(world, rooms).add()
    gaps = await listen(world, "saved", "lost")
    await on(worker, worker.say.at_owner("saved"))
    model_at(URL).fail("full")
    for _ in range(10):
        call = worker.say.at_owner("lost") if by_key else worker.say.at(worker.name, "lost")
        with pytest.raises(gossip.RequestError):
            await on(worker, call)
        await asyncio.sleep(1)
    assert gaps == []
    model_at(URL).heal()
    await asyncio.sleep(30)
    assert gaps == ["lost"]


@gossip.sim.test(seeds=1)
async def test_a_call_that_a_stop_cancels_causes_a_gap(world):
    pool = Pool(world, rooms)
    [worker] = await pool.add()
    gaps = await listen(world, "saved", "lost")
    await on(worker, worker.say.at_owner("saved"))
    call = on(worker, worker.say.at_owner("lost", 9))
    await asyncio.sleep(0.1)
    await pool.stop(worker)
    await asyncio.gather(call, return_exceptions=True)
    await asyncio.sleep(5)
    assert gaps == ["lost"]
