"""An application's test may replace `time.time` with a mock that has only a few values."""

import asyncio
import sys
import time
from unittest import mock

import pytest

import gossip
import gossip.sim
from tests.support.waiting import fault_lasts


@pytest.mark.parametrize("storage", [None, "store", "state_path"])
@gossip.sim.test(seeds=1)
async def test_idle_workers_do_not_call_time_time(world, tmp_path, storage):
    started = []
    callers = set()

    async def worker(name):
        app = gossip.App("site")
        app.limit("logins", 5, per=60)

        @app.function(handover=gossip.Entries[str, int]())
        async def count(page: str) -> None:
            pass

        settings = {storage: str(tmp_path / storage)} if storage else {}
        if storage == "state_path":
            settings[storage] += name
        async with gossip.Node(name, state=True, topics=True, **settings) as node, app.run(node):
            started.append(name)
            await asyncio.Event().wait()

    def record_caller():
        callers.add(sys._getframe(1).f_code.co_qualname)
        return time.time_ns() / 1e9

    for name in "ab":
        world.start(worker, name)
    await world.until(lambda: len(started) == 2)
    await fault_lasts(10)
    with mock.patch("time.time", record_caller):
        await fault_lasts(120)
    assert not callers


@gossip.sim.test(seeds=1)
async def test_an_idle_node_without_state_does_not_call_time_ns(world):
    async with gossip.Node("web", topics=True):
        with mock.patch("time.time_ns", wraps=time.time_ns) as time_ns:
            await fault_lasts(10)
    time_ns.assert_not_called()


@pytest.mark.parametrize("setting", ["store", "state_path"])
@gossip.sim.test(seeds=1)
async def test_records_are_saved_after_a_mock_of_time_ns_has_run_out(world, tmp_path, setting):
    settings = {"state": True, setting: str(tmp_path / "saved")}
    async with gossip.Node("web", **settings) as node:
        with mock.patch("time.time_ns", side_effect=[]):
            await fault_lasts(10)
        node.state.shared["flag"] = b"on"
    async with gossip.Node("web", **settings) as node:
        assert node.state.shared["flag"] == b"on"
