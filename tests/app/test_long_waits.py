"""A key that cannot move is a problem that names the member at fault, for as long as it lasts."""

import asyncio

import pytest

import gossip.sim
from tests.app.pool import Pool, on
from tests.app.site import block_loop, cut


def declare(app, worker):
    rooms = gossip.Entries[str, int]()
    worker.rooms = rooms.local
    worker.go_on = asyncio.Event()

    @app.function(handover=rooms, timeout=600, serial=False)
    async def enter(room: str) -> None:
        await worker.go_on.wait()

    worker.enter = enter


def faults(worker):
    return [each.text for each in worker.node.problems() if each.code == "owner"]


@pytest.mark.slow
@gossip.sim.test(seeds=3)
async def test_a_blocked_former_owner_is_named_and_a_healthy_one_is_not(world):
    pool = Pool(world, declare)
    healthy, sick = await pool.add(2)
    block_loop(world, sick.host, 50)
    new = pool.start(seeds=[healthy.name])
    await world.until(lambda: new.name in pool.workers, within=30)
    new = pool.workers[new.name]
    await world.until(lambda: faults(new), within=30)
    assert faults(new) == [
        f"app test cannot take over keys of its functions: they wait for {sick.name}, which has no "
        "connection to this member"
    ]
    await world.until(lambda: not faults(new), within=60)
    assert not sick.host.process.stalled_until
    assert not faults(healthy)


@pytest.mark.slow
@gossip.sim.test(seeds=3)
async def test_a_former_owner_behind_a_cut_link_is_named(world):
    pool = Pool(world, declare)
    _, _, far = await pool.add(3)
    cut(world, new := pool.start(), far.host)
    await world.until(
        lambda: new.name in pool.workers and faults(pool.workers[new.name]), within=60
    )
    [text] = faults(pool.workers[new.name])
    assert f"they wait for {far.name}," in text


@pytest.mark.slow
@gossip.sim.test(seeds=3)
async def test_a_key_that_a_call_holds_is_named_at_its_former_owner(world):
    pool = Pool(world, declare)
    [old] = await pool.add()
    rooms = [f"room\n{number}" for number in range(20)]
    calls = [on(old, old.enter.at_owner(room)) for room in rooms]
    [new], _ = await asyncio.gather(pool.add(), asyncio.sleep(9))
    assert not faults(old)
    await world.until(lambda: faults(old), within=15)
    [text] = faults(old)
    assert any(f"cannot hand over the key {room!r} (and " in text for room in rooms)
    assert "of enter to w1: a call for it still runs here" in text
    assert not faults(new)
    old.go_on.set()
    await asyncio.gather(*calls)
    await world.until(lambda: not faults(old), within=1)


@pytest.mark.slow
@gossip.sim.test(seeds=3)
async def test_a_deploy_has_no_such_problem(world):
    pool = Pool(world, declare)
    await pool.add(3)
    for _ in range(5):
        await asyncio.gather(pool.add(), pool.stop(next(iter(pool.workers.values()))))
        await asyncio.sleep(3)
        assert not any(map(faults, pool.workers.values()))
