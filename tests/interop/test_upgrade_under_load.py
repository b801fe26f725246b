"""A pool with handover, topics, state, a store and Raft is upgraded while all of them are busy."""

import asyncio
import contextlib
import itertools
import sys
import tempfile
from collections import Counter
from importlib.util import find_spec

import pytest

from tests.interop.engine.pool import ROOT, WITHIN, engine_site
from tests.interop.lab.addresses import Network
from tests.interop.lab.child import Child
from tests.interop.lab.releases import last_release, site_of
from tests.support.waiting import until

PROGRAM = find_spec("tests.interop.busy_worker").origin
SIZE = 4
WRITES = "call", "share", "commit"
ACTIONS_PER_STEP = 25


def items_of(action, *workers):
    return [event["item"] for each in workers for event in each.events if event.kind == action]


class Pool:
    def __init__(self, stack):
        self._stack, self._folder = stack, stack.enter_context(tempfile.TemporaryDirectory())
        network = stack.enter_context(contextlib.closing(Network()))
        self._addresses = [f"{network.host(number + 1)}:7946" for number in range(SIZE)]
        self.running, self.all = {}, []

    async def start(self, number, release):
        worker = Child(f"w{number}")
        seeds = [self._addresses[each] for each in self.running]
        path = f"PYTHONPATH={engine_site(release)}:{site_of(release)}:{ROOT}"
        arguments = worker.name, self._addresses[number], self._folder, *seeds
        self._stack.push(lambda _, error, __: error and error.add_note(worker.report()))
        command = "env", path, sys.executable, "-P", PROGRAM, *arguments
        await worker.begin(command, lambda: worker.saw("started", WITHIN))
        self._stack.push_async_callback(worker.close)
        assert (await worker.saw("started", 0))["package"].startswith(str(site_of(release)))
        worker.missed = {*items_of("publish", *self.all)}
        self.running[number] = worker
        self.all.append(worker)
        return worker

    async def stop(self, number):
        worker = self.running.pop(number)
        await worker.call("rest")
        await self.hears_all(worker)
        await worker.call("stop")
        assert await worker.ended(WITHIN) == 0

    async def go_on(self):
        """Returns when each worker has done more of everything."""
        loads = itertools.product(self.running.values(), ["publish", *WRITES])
        for worker, action, done in [(each, kind, each.count(kind)) for each, kind in loads]:
            await worker.saw_often(action, done + ACTIONS_PER_STEP, WITHIN)

    async def hears_all(self, worker):
        """Each message that was published since its start arrives once."""
        wanted = {*items_of("publish", *self.all)} - worker.missed
        with contextlib.suppress(TimeoutError):
            await until(lambda: wanted <= {*items_of("heard", worker)}, WITHIN, every=0.1)
        heard = Counter(items_of("heard", worker))
        assert wanted - heard.keys() == set(), f"{worker.name} has lost messages"
        assert max(heard.values()) == 1

    async def has_all(self, worker, action):
        wanted = sorted(items_of(action, *self.all))

        async def has_them():
            return sorted(await worker.call(action)) == wanted

        if action == "share":  # only records take time to spread
            with contextlib.suppress(TimeoutError):
                await until(has_them, WITHIN, every=0.1)
        assert sorted(await worker.call(action)) == wanted, f"{action} at {worker.name}"


@pytest.mark.cell(2 * SIZE, seconds=40)
@last_release
async def test_a_busy_pool_is_upgraded_node_by_node_and_loses_nothing(release):
    async with contextlib.AsyncExitStack() as stack:
        pool = Pool(stack)
        for number in range(SIZE):
            await pool.start(number, release)
        await asyncio.gather(*(each.call("load") for each in pool.all))
        await pool.go_on()
        for number in range(SIZE):
            await pool.stop(number)
            await pool.go_on()
            await (await pool.start(number, None)).call("load")
            await pool.go_on()
        await asyncio.gather(*(each.call("rest") for each in pool.running.values()))
        assert [it.fields for each in pool.all for it in each.events if it.kind == "failed"] == []
        for worker in pool.running.values():
            await pool.hears_all(worker)
            for action in WRITES:
                await pool.has_all(worker, action)
        lines = [line for each in pool.all for line in each.log]
        assert [line for line in lines if "Traceback" in line or "discards" in line] == []
        print({kind: len(items_of(kind, *pool.all)) for kind in (*WRITES, "publish", "heard")})
