"""A worker that has lost the setting of its store does not take stored entries into memory."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._app.peers.other_stores import OtherStores
from tests.app.counters import URL
from tests.app.pool import on
from tests.app.versions import USERS, Deploys, function, shop


async def start(world, name, store, *, has_dict=True, serve=True):
    """Returns "runs", or the text of the refusal."""
    app, outcome = gossip.App("test"), []
    counts = gossip.Entries[str, int]()

    async def count(key: str) -> int:
        return counts.get(key, 0)

    async def resize(picture: str) -> str:
        return picture

    app.function(handover=counts)(count) if has_dict else app.function()(resize)

    async def program(name):
        try:
            async with gossip.Node(name, store=store) as node, app.run(node, serve=serve):
                outcome.append("runs")
                await asyncio.Event().wait()
        except gossip.ConfigError as error:
            outcome.append(str(error))

    await world.run(program, name)
    await world.until(lambda: outcome)
    await asyncio.sleep(1)
    return outcome[0]


@gossip.sim.test(seeds=1)
async def test_a_worker_without_the_setting_is_refused_unless_it_takes_no_entries(world):
    assert await start(world, "old", URL) == "runs"
    assert "old has a store, and this worker has none" in await start(world, "new", None)
    assert await start(world, "script", None, serve=False) == "runs"
    assert await start(world, "plain", None, has_dict=False) == "runs"
    assert "GOSSIP_STORE=off" in await start(world, "again", None)
    assert await start(world, "meant", "off") == "runs"


@gossip.sim.test(seeds=1)
async def test_an_old_worker_restarts_during_the_deploy_that_adds_the_store(world):
    for name, store in ("old", None), ("new", URL), ("restarted", None):
        assert await start(world, name, store) == "runs"


@pytest.mark.parametrize("old_ones", ["stop", "stay"])
@gossip.sim.test(seeds=2)
async def test_a_reload_without_the_setting_confirms_no_change(world, monkeypatch, old_ones):
    deploys = Deploys(world, URL)
    await deploys.start(shop(below=function("hold", None, "await asyncio.sleep(5)")), 2)
    await deploys.fill()
    old = [*deploys.workers]
    if old_ones == "stop":
        for each in old:  # so that they are still there when the successors start
            on(each, each.hold.at(each.node.name, 0))
        await asyncio.sleep(0.1)
        stopping = asyncio.gather(*map(deploys.stop, old))
        await asyncio.sleep(0.1)
    else:
        monkeypatch.setattr("gossip._host.gunicorn_master.has_replaced_workers", lambda: True)
    deploys.store = None
    # The second has the first one's hello from before its check, and checks when that is active.
    pauses = [0.5, 0.1]
    with monkeypatch.context() as patch:
        patch.setattr(OtherStores, "wait_for_checks", lambda _: asyncio.sleep(pauses.pop()))
        await asyncio.gather(deploys.start(shop()), deploys.start(shop()))
    await (stopping if old_ones == "stop" else asyncio.gather(*map(deploys.stop, old)))
    await deploys.roll(shop())  # these have never met a worker with a store
    assert sum("GOSSIP_STORE=off" in each for each in await deploys.check()) == len(USERS)
    deploys.faults.clear()
    deploys.store = URL
    await deploys.roll(shop())
    assert not await deploys.check()
