"""A stored entry while a second call for its key runs, or something else writes its row."""

import asyncio
from uuid import UUID

import pytest

import gossip
import gossip.sim
from gossip._app import limits
from gossip._app.values.codec import Codec
from gossip._store.location import full_space
from gossip._store.model import model_at
from tests.app.counters import SPACE, URL, count, counter, problems, stored
from tests.app.pool import Pool, on

once = gossip.sim.test(seeds=1)


def with_long_poll(app, worker):
    views = counter(app, worker)

    @app.function(handover=views, timeout=60, serial=False)
    async def wait_for(page: str, least: int) -> int:
        for _ in range(300):
            if views[page] < least:
                await asyncio.sleep(0.1)
        return views[page]

    worker.wait_for = wait_for


@pytest.mark.parametrize("fault", ["down", "full", "hang", "lose_answers"])
@pytest.mark.parametrize("before", [0, 1], ids=["new key", "stored key"])
@once
async def test_a_long_call_does_not_block_its_key_after_the_store_is_back(world, fault, before):
    [worker] = await Pool(world, with_long_poll).add()
    await count(worker, "a", by=before)
    poll = on(worker, worker.wait_for.at_owner("a", 10))
    await asyncio.sleep(0.5)
    model_at(URL).fail(fault)
    with pytest.raises(gossip.RequestError):
        await count(worker, "a")
    model_at(URL).heal()
    await asyncio.sleep(1)
    assert await count(worker, "a", by=10) == [await poll] == [before + 11]
    assert stored() == [("a", before + 11)]


@once
async def test_a_failed_write_that_arrives_late_does_not_undo_a_later_call(world):
    [worker], model = await Pool(world, with_long_poll).add(), model_at(URL)
    await count(worker, "a")
    poll = on(worker, worker.wait_for.at_owner("a", 10))
    await asyncio.sleep(0.5)
    model.fail("hang")
    with pytest.raises(gossip.RequestError):
        await count(worker, "a")
    held, model._hanging = model._hanging, []
    model.heal()
    assert await count(worker, "a", by=-1) == [1]  # which is what the row still has
    for write in held:
        model.apply_late(*write)
    assert (stored(), await poll) == ([("a", 1)], 1)


@once
async def test_after_a_conflict_the_calls_that_wait_for_a_long_call_say_why(world):
    pool, model = Pool(world, with_long_poll), model_at(URL)
    [worker] = await pool.add()
    await count(worker, "a")
    poll = on(worker, worker.wait_for.at_owner("a", 10))
    await asyncio.sleep(0.5)
    model.fail("down")
    await asyncio.gather(count(worker, "a"), return_exceptions=True)
    del model.spaces[full_space("", SPACE)][b"a"]
    model.heal()
    for text in "may have changed it", "a call still runs":
        with pytest.raises(gossip.UnavailableError, match=text):
            await count(worker, "a")
    assert "refuses calls for the entry b'a'" in problems(pool)
    with pytest.raises(gossip.RequestError):
        await poll
    assert await count(worker, "a") == [1]


@once
async def test_a_call_waits_while_another_has_left_the_entry_unfit_for_a_moment(world):
    def declare(app, worker):
        views = counter(app, worker)

        @app.function(handover=views, serial=False)
        async def change(page: str) -> None:
            views[page] = None
            await asyncio.sleep(0.05)
            views[page] = 5

        worker.change = change

    [worker] = await Pool(world, declare).add()
    change = on(worker, worker.change.at_owner("a"))
    await asyncio.sleep(0.01)
    await asyncio.gather(change, on(worker, worker.count.at_owner("a", 0)), return_exceptions=True)
    assert (await change, stored("entries/test/change")) == (None, [("a", 5)])


@pytest.mark.parametrize("kind", [list, set, dict])
def test_a_large_container_may_grow_while_it_is_encoded(kind):
    class Growing(UUID):
        def __str__(self):  # as if another thread ran here
            add = {list: list.append, set: set.add, dict: lambda d, id: d.update({id: 0})}[kind]
            add(guests, UUID(int=1000 + len(guests)))
            return super().__str__()

    ids = [Growing(int=0), *(UUID(int=number) for number in range(1, 20))]
    guests = kind(dict.fromkeys(ids, 0))
    codec = Codec(dict[UUID, int] if kind is dict else kind[UUID], "it")
    assert sorted(codec.decode(codec.encode(guests))) == ids
    assert len(guests) > len(ids)


@once
async def test_calls_that_alternate_between_the_sides_of_a_partition_do_not_collide(world):
    workers = await Pool(world, counter).add(2)
    world.partition(*([each.host] for each in workers))
    await world.until(lambda: all(len(each.node.alive()) == 1 for each in workers), within=120)
    for number in range(1, 7):
        await asyncio.sleep(limits.CONTENDED_SECONDS + 1)
        assert await count(workers[number % 2], "a") == [number]


@once
async def test_an_idle_worker_reads_nothing_from_the_store(world):
    [worker] = await Pool(world, counter).add()
    await count(worker)
    await asyncio.sleep(1)
    rows_read = model_at(URL).rows_read
    await asyncio.sleep(300)
    assert model_at(URL).rows_read == rows_read
