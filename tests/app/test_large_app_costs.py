"""What a change of members costs a large app, in messages and bytes.

By default a few workers are treated as a large app. GOSSIP_TEST_MEMBERS sets a real size, and
`pytest -s` shows the figures. The bounds hold above 32 members, where the savings begin.
"""

import asyncio
import os
from collections import Counter

import pytest

import gossip.sim
from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.ownership.state import OwnerState
from gossip._app.ownership.view import Servers
from gossip._app.values.codec import unpack
from gossip._link.ack_monitor import AckMonitor
from gossip._link.sockets import Sockets
from tests.app.pool import Pool, on
from tests.app.site import block_loop
from tests.support.calls import count_calls

SIZE = int(os.environ.get("GOSSIP_TEST_MEMBERS", "12"))
FEATURES = "function", "job", "task", "limit", "cache", "presence"


class Received:
    """Counts the messages between workers, apart from calls and responses."""

    def __init__(self):
        self.messages, self.bytes = Counter(), Counter()  # by receiver and feature

    def add(self, name, data):
        feature = unpack(data)[0].partition(".")[0]
        self.messages[name, feature] += 1
        self.bytes[name, feature] += len(data)

    def clear(self):
        self.messages.clear()
        self.bytes.clear()

    def mean(self, names, feature):
        """The messages and the bytes of a feature, for each of these workers."""
        counters = self.messages, self.bytes
        return [sum(each[name, feature] for name in names) / len(names) for each in counters]


@pytest.fixture
def received(monkeypatch):
    counts, dispatch = Received(), AppContext.dispatch

    def counted(app, peer, id, data):
        counts.add(app.local.name, data)
        dispatch(app, peer, id, data)

    monkeypatch.setattr(AppContext, "dispatch", counted)
    if "GOSSIP_TEST_MEMBERS" not in os.environ:
        monkeypatch.setattr(limits, "FEW_MEMBERS", 0)
    return counts


def with_function(app, worker):
    views = gossip.Entries[int, int]()
    worker.views = views.local

    @app.function(handover=views)
    async def count(page: int) -> None:
        views[page] = views.get(page, 0) + 1

    worker.count = count


def with_job(app, worker):
    worker.slots = []

    @app.every(10)
    async def report(slot):
        worker.slots.append(slot)


def with_all_features(app, worker):
    with_function(app, worker)
    with_job(app, worker)
    worker.limit = app.limit("logins", 5, per=3600)
    online = app.presence("online")

    @app.task(keys=range(2 * SIZE))
    async def poll(feed: int):
        await asyncio.Future()

    @app.cache(ttl=60)
    async def price(item: int) -> int:
        return item

    async def work():
        await price.get(1)
        with online.track("lobby", worker.name):
            while not worker.stopping:
                await asyncio.sleep(0.5)

    worker.work = work


async def start(world, declare):
    pool = Pool(world, declare)
    await pool.add()
    while missing := SIZE - len(pool.workers):
        await pool.add(min(missing, 25))
    await asyncio.sleep(2)
    return pool, [*pool.workers.values()]


async def fill(worker):
    for page in range(5 * SIZE):
        await on(worker, worker.count.at_owner(page))


async def next_run(world, workers):
    def runs():
        return sum(len(each.slots) for each in workers)

    before = runs()
    await world.until(lambda: runs() > before, within=11, step=0.5)
    await asyncio.sleep(0.5)


def check_bytes(what, size, most):
    print(f"\n{what}, among {SIZE}: {size:.0f} bytes; the bound is {most}")
    assert size <= most


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_replacement_sends_no_whole_lists(world, received):
    pool, workers = await start(world, with_function)
    await fill(workers[0])
    received.clear()
    replaced = workers[-SIZE // 4 :]
    for old in replaced:
        await pool.add()
        await pool.stop(old)
    assert sum(len(each.views) for each in pool.workers.values()) == 5 * SIZE
    for_each = received.bytes.total() / len(replaced) / SIZE
    check_bytes("a replacement, for each peer", for_each, 1700 + 30 * SIZE)


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_surge_beside_a_blocked_loop_sends_no_whole_vouches(world, received):
    pool, workers = await start(world, with_function)
    block_loop(world, workers[1].host, 6)
    received.clear()
    surge = max(6, SIZE // 4)
    for _ in range(surge):
        pool.start()
        await asyncio.sleep(2 / surge)
    await world.until(lambda: len(pool.workers) == SIZE + surge)
    connections = SIZE * surge + surge * (surge - 1) / 2
    check_bytes(
        "a surge, on each new connection", received.bytes.total() / connections, 1200 + 20 * SIZE
    )


@gossip.sim.test(seeds=1)
async def test_a_member_rarely_wakes_while_a_newcomer_does_not_answer_it(world, monkeypatch):
    async def lose_one(*_, may_omit_tls):
        monkeypatch.setattr(Sockets, "answer", answer)
        await asyncio.Future()

    pool, answer = Pool(world, with_function), Sockets.answer
    await pool.add(3)
    monkeypatch.setattr(limits, "RECHECK_SECONDS_PER_MEMBER", 1)
    monkeypatch.setattr(Sockets, "answer", lose_one)
    await pool.add()
    await pool.add()  # its list tells all members of the first newcomer
    await asyncio.sleep(2)
    ack_checks = count_calls(monkeypatch, AckMonitor, "_check")
    refreshes = count_calls(monkeypatch, OwnerState, "derive")
    await asyncio.sleep(2)
    assert ack_checks == []
    assert sum(state.settled for state, *_ in refreshes) == 1


@gossip.sim.test(seeds=1)
async def test_after_a_crash_only_the_next_owners_of_a_job_sync(world, received):
    pool, workers = await start(world, with_job)
    ranking = Servers(pool.workers).ranking(b"report")
    await next_run(world, workers)
    for lost, role, most in (
        (ranking[3], "a worker", 0),
        (ranking[0], "the job's owner", 1500 + 30 * SIZE),
    ):
        received.clear()
        pool.kill(pool.workers[lost])
        await asyncio.sleep(3)
        check_bytes(f"a crash of {role}, for each worker", received.bytes.total() / SIZE, most)
    await next_run(world, workers)
    slots = [slot for each in workers for slot in each.slots]
    assert len(slots) == len({*slots})


@pytest.mark.slow
@pytest.mark.parametrize("store", ["", "store"], ids=["memory", "store"])
@gossip.sim.test(seeds=1)
async def test_the_messages_of_all_features_do_not_grow_with_the_app(world, received, store):
    """The exception is the sync of rate limits, in which each worker hears from each other."""

    def declare(app, worker):
        worker.settings["store"] = store
        with_all_features(app, worker)

    async def crash():
        pool.kill(workers.pop())

    pool, workers = await start(world, declare)
    await fill(workers[0])
    for key in range(5 * SIZE):
        await on(workers[0], workers[0].limit.take(key))
    changes = {"join": pool.add, "stop": lambda: pool.stop(workers.pop()), "crash": crash}
    excesses = []
    for change, make in changes.items():
        await next_run(world, [*pool.workers.values()])
        received.clear()
        await make()
        await asyncio.sleep(3)
        print(f"\n{change} among {SIZE}, messages and bytes for each other worker:")
        for feature in (*FEATURES, "hello", "ping", "store"):
            messages, size = received.mean([each.name for each in workers], feature)
            print(f"{feature} {messages:.1f} {size:.0f}", end="; ")
            is_sync = change == "crash" and feature in ("limit", "ping")
            most = (8 * SIZE, 1500 * SIZE) if is_sync else (15, 2000 + 100 * SIZE)
            if messages > most[0] or size > most[1]:
                excesses.append((change, feature))
    assert not excesses
