"""How long a start waits for its sessions."""

import asyncio

import pytest

import gossip.sim
from gossip._app import limits
from tests.app.pool import Pool
from tests.app.site import block_loop

WARNING = "starts without some of its members"


def declare(app, worker):
    @app.function()
    async def ping(key: int) -> None:
        pass


async def start_beside_blocked_loops(world, *seconds):
    """Returns the pool, and the task of a start that returns the newcomer's number of peers."""
    pool = Pool(world, declare)
    _, *others = await pool.add(1 + len(seconds))
    await asyncio.sleep(1)
    for worker, each in zip(others, seconds, strict=True):
        block_loop(world, worker.host, each)

    async def start():
        [new] = await pool.add()
        return len(new.app._features._run.context.peers)

    return pool, asyncio.create_task(start())


@gossip.sim.test(seeds=1)
async def test_a_start_waits_while_sessions_keep_opening(world, caplog):
    _, start = await start_beside_blocked_loops(world, 2, 4, 6)
    assert await start == 4
    assert WARNING not in caplog.text


@gossip.sim.test(seeds=1)
async def test_later_newcomers_do_not_prolong_a_start(world, caplog):
    pool, start = await start_beside_blocked_loops(world, 8)
    for _ in range(2):
        await asyncio.sleep(1.2)
        pool.start()
    await asyncio.sleep(1)
    assert start.done()
    assert f"{WARNING}: no connection to w1" in caplog.text


@pytest.mark.parametrize(("blocked", "peers"), [(8, 3), (14, 1)])
@gossip.sim.test(seeds=1)
async def test_a_start_that_lacks_many_sessions_waits_12_s(world, monkeypatch, blocked, peers):
    monkeypatch.setattr(limits, "FEW_UNCONNECTED", 1)
    _, start = await start_beside_blocked_loops(world, blocked, blocked)
    assert await start == peers


@pytest.mark.parametrize(("bound", "peers"), [(3, 3), (0.25, 1)])
@gossip.sim.test(seeds=1)
async def test_its_own_lag_extends_a_large_start_up_to_a_bound(world, monkeypatch, bound, peers):
    monkeypatch.setattr(limits, "LAG_SECONDS_PER_MISSING", bound)
    monkeypatch.setattr(limits, "FEW_UNCONNECTED", 1)
    _, start = await start_beside_blocked_loops(world, 16, 16)
    await asyncio.sleep(1)
    block_loop(world, world.hosts[-1], 6)
    assert await start == peers


@pytest.mark.slow
@gossip.sim.test(seeds=3)
async def test_beyond_the_limit_each_worker_is_connected_or_refused(world, monkeypatch):
    monkeypatch.setattr("gossip._link.limits.CONNECTIONS_MAX", 8)
    peers_of, refused = {}, []

    async def worker(name):
        app = gossip.App("test")
        declare(app, None)
        try:
            async with gossip.Node(name, seeds=["w0"]) as node, app.run(node):
                peers_of[name] = app._features._run.context.peers
                await asyncio.Future()
        except gossip.NoRoomError:
            refused.append(name)

    for number in range(12):
        world.start(worker, f"w{number}")
        await asyncio.sleep(0.001)
    await world.until(lambda: len(peers_of) + len(refused) == 12)
    assert peers_of
    for name, peers in peers_of.items():
        assert peers_of.keys() - peers.keys() == {name}
