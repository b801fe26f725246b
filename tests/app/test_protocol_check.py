"""An app shares no keys with a worker whose `hello` shows a protocol that is too old."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._app.running import RunningApp
from tests.app.pool import Pool, on

ADVICE = "runs a release before 0.9.0: upgrade it to 0.13.0 first"


def declare(app, worker):
    @app.function()
    async def where(key: int) -> str:
        return worker.name

    worker.where = where


def make_old(monkeypatch, name):
    greet = RunningApp._greet

    def greet_as_old(self, peer, **more):
        if self.context.node.name != name:
            return greet(self, peer, **more)
        return self._hello.send(peer, {each.kind: each.status() for each in self._all})

    monkeypatch.setattr(RunningApp, "_greet", greet_as_old)


@gossip.sim.test(seeds=1)
async def test_an_app_refuses_at_once_to_start_beside_such_a_worker(world, monkeypatch):
    make_old(monkeypatch, "w0")
    await Pool(world, declare).add()

    async def start(name):
        async with gossip.Node(name, seeds=["w0"]) as node:
            await node.wait_for(2)
            began = world.now
            with pytest.raises(gossip.StateError, match=f"cannot start: w0 {ADVICE}"):
                async with gossip.App("test").run(node):
                    pass
            seconds.append(world.now - began)

    seconds = []
    world.start(start, "new")
    await world.until(lambda: seconds)
    assert seconds[0] < 1


@gossip.sim.test(seeds=1)
async def test_a_running_app_logs_such_a_worker_and_keeps_its_keys(world, monkeypatch, caplog):
    make_old(monkeypatch, "w1")
    pool = Pool(world, declare)
    [worker] = await pool.add()
    pool.start()
    await world.until(lambda: f"w0: app test ignores a member: w1 {ADVICE}" in caplog.text)
    await asyncio.sleep(5)
    assert {await on(worker, worker.where.at_owner(key)) for key in range(20)} == {"w0"}
