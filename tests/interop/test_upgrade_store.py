"""Workers of an earlier release and of today use one store, in turn and at the same time."""

import asyncio
import contextlib
import sys
import tempfile
from importlib.util import find_spec

import pytest

from tests.interop.lab.addresses import Network
from tests.interop.lab.child import Child
from tests.interop.lab.releases import COMPLAINTS, LAST, START_SECONDS, site_of
from tests.support.postgres import Postgres
from tests.support.waiting import until

PROGRAM = find_spec("tests.interop.store_worker").origin
KEYS = [f"key-{number}" for number in range(20)]
LIMIT = 10

pytestmark = [
    pytest.mark.cell(processes=3, seconds=20),
    pytest.mark.parametrize("engine", ["folder", "postgresql"]),
    pytest.mark.parametrize("release", [LAST]),
]


class Chat:
    """The workers of one store, and what they must find in it."""

    def __init__(self, stack, store):
        self._stack, self._store = stack, store
        self._network = stack.enter_context(contextlib.closing(Network()))
        self.workers, self._lines = [], []

    async def start(self, release, *seeds):
        worker = Child(f"w{len(self.workers)}")
        self.workers.append(worker)
        worker.address = f"{self._network.host(len(self.workers))}:7946"
        program = "env", f"PYTHONPATH={site_of(release)}", sys.executable, "-P", str(PROGRAM)
        arguments = worker.name, worker.address, self._store, *(each.address for each in seeds)
        await worker.begin([*program, *arguments], lambda: worker.saw("started", START_SECONDS))
        self._stack.push_async_callback(worker.close)
        return worker

    async def stop(self, worker):
        assert await worker.call("problems") == []
        await worker.call("stop")
        assert await worker.ended(START_SECONDS) == 0

    async def add_to_everything(self, worker):
        """Checks that nothing which was added before is missing. Returns the owners of the keys."""
        self._lines.append(line := f"line {len(self._lines)}")
        owners = set()
        for key in KEYS:
            owner, lines = await worker.call("say", key=key, text=line)
            assert lines == self._lines, key
            assert await worker.call("take", key=key) == LIMIT - len(self._lines), key
            owners.add(owner)
        assert (await worker.call("say", key="closed", text=line))[1] == [line]
        await worker.call("close", key="closed")
        await worker.call("set", key=line, text="set")
        await self.has_all_records(worker)
        return owners

    async def has_all_records(self, worker):
        async def is_so():
            return await worker.call("shared") == dict.fromkeys(self._lines, "set")

        await until(is_so, START_SECONDS, every=0.05)

    def check_slots_and_logs(self):
        """Only the stored claims tell a worker which slots of the job it must catch up on."""
        slots = sorted(e["slot"] for each in self.workers for e in each.events if e.kind == "ran")
        assert slots == [*range(slots[0], slots[-1] + 1)]
        for worker in self.workers:
            expected = ["the event loop was"]
            if worker is self.workers[0]:
                expected.append("created a new, empty store")
            lines = [line for line in worker.log if not any(text in line for text in expected)]
            assert [line for line in lines if any(word in line for word in COMPLAINTS)] == []


@contextlib.asynccontextmanager
async def chat_with(engine):
    async with contextlib.AsyncExitStack() as stack:
        if engine == "folder":
            store = f"{stack.enter_context(tempfile.TemporaryDirectory())}/store"
        else:
            database = Postgres()
            await asyncio.to_thread(database.__enter__)
            stack.push_async_callback(asyncio.to_thread, database.__exit__)
            store = database.url
        chat = Chat(stack, store)
        try:
            yield chat
            chat.check_slots_and_logs()
        except Exception as error:
            for worker in chat.workers:
                error.add_note(worker.report())
            raise


async def test_a_store_opens_whole_after_an_upgrade_and_a_rollback(release, engine):
    """No two workers run at the same time, so each finds the data only in the store."""
    async with chat_with(engine) as chat:
        coupons = [50, 10]  # the initial entries
        for version in release, None, release:
            worker = await chat.start(version)
            await chat.add_to_everything(worker)
            if version is None:
                assert await worker.call("coupon", key="used", text="redeem") == 50
                coupons[0] = 0
            assert [await worker.call("coupon", key=key) for key in ("used", "unused")] == coupons
            await worker.saw("ran", START_SECONDS)
            await chat.stop(worker)


async def test_workers_of_both_releases_share_one_store(release, engine):
    async with chat_with(engine) as chat:
        old = await chat.start(release)
        await chat.add_to_everything(old)
        await old.saw("ran", START_SECONDS)
        new = await chat.start(None, old)
        owners = await chat.add_to_everything(new) | await chat.add_to_everything(old)
        assert owners == {old.name, new.name}
        await chat.has_all_records(new)
        for worker in old, new:
            await chat.stop(worker)
        for version in None, release:  # each reads the rows of both
            worker = await chat.start(version)
            await chat.add_to_everything(worker)
            await chat.stop(worker)
