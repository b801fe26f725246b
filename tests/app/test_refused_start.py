"""A version that is refused has nothing to drain, whatever else its app declares."""

import asyncio
from dataclasses import make_dataclass
from types import SimpleNamespace

import pytest

import gossip
import gossip.sim
from tests.app.counters import URL
from tests.app.pool import Pool, on


def declare(app, worker, field="points"):
    worker.settings = {"store": URL}
    worker.logins = app.limit("logins", 5, per=3600)
    kind = make_dataclass("Account", [(field, int, 0)])
    accounts = gossip.Entries[str, kind]()

    @app.function(handover=accounts)
    async def create(user: str) -> None:
        accounts[user] = kind(1)

    @app.every(60)
    async def report() -> None: ...

    @app.task()
    async def consume() -> None:
        await asyncio.Event().wait()

    worker.create = create


@pytest.mark.parametrize("is_alone", [False, True])
@gossip.sim.test(seeds=1)
async def test_a_refused_version_fails_at_once_and_leaves_the_counts(world, caplog, is_alone):
    pool = Pool(world, declare)
    [old] = await pool.add()
    await on(old, old.create.at_owner("ada"))
    assert await on(old, old.logins.take("ada", 4))
    if is_alone:
        await pool.stop(old)

    async def start_renamed(name):
        app = gossip.App("test")
        declare(app, SimpleNamespace(), "credit")
        async with gossip.Node(name, seeds=[*pool.workers], store=URL) as node:
            began = world.now
            with pytest.raises(gossip.StateError, match="points"):
                async with app.run(node):
                    pass
            seconds.append(world.now - began)
            await asyncio.Event().wait()

    seconds = []
    await world.run(start_renamed, "renamed")
    await world.until(lambda: seconds)
    assert seconds[0] < 3
    assert "drain_timeout" not in caplog.text
    [new] = await pool.add(seeds=["renamed"])
    assert [bool(await on(new, new.logins.take("ada"))) for _ in range(2)] == [True, False]
