"""A plain serial call whose turn is free has no task. Virtual time never takes that path, so these
tests use real threads and sockets."""

import asyncio
import itertools
import random
import threading
from collections import Counter
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

import gossip
from gossip._app import limits
from gossip._app.functions.executor import Executor
from gossip._app.functions.feature import Calls
from tests.support.waiting import SECONDS_MAX, nothing_happens, stall, until

pytestmark = [pytest.mark.sockets(runs=1), pytest.mark.usefixtures("gossip_isolated")]


@pytest.fixture(autouse=True)
def quick_stops(monkeypatch):
    monkeypatch.setattr(limits, "SUCCESSOR_SECONDS", 0)
    monkeypatch.setattr(limits, "DISCOVER_SECONDS", 0)


@pytest.fixture
def no_batches(monkeypatch):
    """On a slow machine, a call would get a task because its batch is over."""
    monkeypatch.setattr(limits, "BATCH_OF_CALLS_SECONDS", SECONDS_MAX)


@asynccontextmanager
async def member(name, *seeds, serve=True, **settings):
    """Each function adds a number to the log of its key. Calls beside each other would lose one."""
    app, logs = gossip.App("site"), gossip.Entries[str, list[int]]()
    function = app.function(handover=logs, serial=True, timeout=60)
    began, may_end = threading.Event(), threading.Event()

    @app.function(handover=logs, serial=True, timeout=60, concurrency=4)
    def plain(key: str, number: int, waits: bool = False) -> None:
        log = logs.get(key, [])
        if waits:
            began.set()
            may_end.wait(SECONDS_MAX)
        stall(0.0001)
        logs[key] = [*log, number]

    @app.function(handover=logs, serial=True, timeout=60, raises=ValueError)
    def failing(key: str, number: int) -> None:
        logs[key] = [*logs.get(key, []), number]
        raise ValueError

    @function
    async def awaiting(key: str, number: int) -> None:
        log = logs.get(key, [])
        await asyncio.sleep(0)
        logs[key] = [*log, number]

    @function
    async def read(key: str) -> list[int]:
        return logs.get(key, [])

    addresses = [str(each.node.address) for each in seeds]
    async with gossip.Node(name, seeds=addresses, **settings) as node, app.run(node, serve=serve):
        calls = app._features.running(Calls)
        await until(lambda: calls.ownership.view.servers("plain").names)
        yield SimpleNamespace(**locals())


@asynccontextmanager
async def pair(who):
    async with member("owner") as owner, member("caller", owner, serve=False) as caller:
        try:
            yield owner, caller if who == "caller" else owner
        finally:
            owner.may_end.set()


@pytest.mark.usefixtures("no_batches")
@pytest.mark.parametrize("who", ["caller", "owner"])
async def test_a_call_has_no_task_also_after_others_that_had_one(who, monkeypatch):
    async with pair(who) as (_, caller):
        await asyncio.gather(caller.awaiting.at_owner("a", 0), caller.plain.at_owner("a", 1))
        with monkeypatch.context() as patch:
            patch.setattr(Executor, "serve", None)
            for number in 2, 3:
                await caller.plain.with_timeout(SECONDS_MAX).at_owner("a", number)
        assert await caller.read.at_owner("a") == [0, 1, 2, 3]


@pytest.mark.usefixtures("no_batches")
@pytest.mark.parametrize("who", ["caller", "owner"])
async def test_each_short_burst_of_plain_async_and_failing_calls_keeps_its_order(who):
    async with pair(who) as (_, caller):
        await caller.read.at_owner("connects")
        functions = caller.plain, caller.awaiting, caller.failing
        for key, burst in enumerate(itertools.product(functions, repeat=3)):
            calls = (each.at_owner(str(key), number) for number, each in enumerate(burst))
            await asyncio.gather(*calls, return_exceptions=True)
            assert await caller.read.at_owner(str(key)) == [0, 1, 2], burst


@pytest.mark.parametrize("who", ["caller", "owner"])
async def test_a_full_function_loses_no_change(who):
    chance, calls, sent = random.Random(1), [], Counter()
    async with pair(who) as (_, caller):
        for _ in range(200):
            key = chance.choice("abcdef")
            calls.append(asyncio.create_task(caller.plain.at_owner(key, sent[key])))
            sent[key] += 1
            for _ in range(chance.randrange(3)):
                await asyncio.sleep(0)
        await asyncio.gather(*calls)
        for key, count in sent.items():
            assert sorted(await caller.read.at_owner(key)) == [*range(count)]


@pytest.mark.usefixtures("no_batches")
async def test_a_call_keeps_its_turn_after_its_caller_has_timed_out():
    async with pair("caller") as (owner, caller):
        await caller.read.at_owner("connects")
        with pytest.raises(gossip.TimeoutExpired):
            await caller.plain.with_timeout(0.5).at_owner("a", 0, waits=True)
        later = asyncio.create_task(caller.plain.at_owner("a", 1))
        await until(lambda: later.done() or owner.calls._executor.served["plain"].waiting)
        owner.may_end.set()
        await later
        assert await caller.read.at_owner("a") == [0, 1]


@pytest.mark.slow
async def test_no_change_is_lost_while_workers_come_and_go():
    sent, has_ended = Counter(), asyncio.Event()

    async def call(key):
        while not has_ended.is_set():
            sent[key] += 1
            await caller.plain.at_owner(key, sent[key])

    async with pair("caller") as (owner, caller):
        callers = asyncio.gather(*map(call, "abcdefgh" * 2))
        for number in range(3):
            async with member(f"worker-{number}", owner) as worker:
                await until(lambda: worker.calls._executor.served["plain"].started > 20)
        has_ended.set()
        await callers
        for key, count in sent.items():
            assert sorted(await caller.read.at_owner(key)) == [*range(1, count + 1)]


@pytest.mark.slow
@pytest.mark.usefixtures("no_batches")
async def test_a_call_that_ends_after_the_last_copies_of_a_stop_is_in_the_next_owner():
    async def old_worker():
        async with member("old", drain_timeout=SECONDS_MAX) as worker:
            started.set_result(worker)
            await must_stop.wait()

    started, must_stop = asyncio.Future(), asyncio.Event()
    stopped = asyncio.create_task(old_worker())
    old = await started
    executor = old.calls._executor
    async with member("caller", old, serve=False) as caller:
        await caller.plain.at_owner("a", 0)
        late = asyncio.create_task(caller.plain.at_owner("a", 1, waits=True))
        await until(old.began.is_set)
        assert [*executor.runs.values()] == [None]  # it has no task
        async with member("new", old) as new:
            must_stop.set()
            await until(lambda: old.calls.ownership.phase == "draining")
            executor.save_entries_in_use()  # as shortly before `drain_timeout`
            await nothing_happens(late, stopped, seconds=0.2)
            old.may_end.set()
            await late
            await old.node.close()  # as if the time were up, so that no handover follows
            await asyncio.gather(stopped, return_exceptions=True)
            assert await new.read.at_owner("a") == [0, 1]
