"""Rate limits with a store, in virtual time: what survives, what it costs, and a failing store."""

import asyncio
import random
import time

import pytest

import gossip
import gossip.sim
from gossip._app.rate_limit.feature import RateLimits
from gossip._app.rate_limit.log import Logs
from gossip._app.rate_limit.persistence import Persistence
from gossip._store.model import model_at
from gossip._store.rows import Row
from tests.app.limit_history import FAULTS, SHAPES, History, cause, settled
from tests.app.pool import SEEDS, Pool, assert_caught, on, story_test

pytestmark = pytest.mark.slow

STORE = "postgresql://db/site"
KEYS = range(20)
once = gossip.sim.test(seeds=1)


@pytest.fixture(autouse=True)
def store(monkeypatch):
    monkeypatch.setenv("GOSSIP_STORE", STORE)


def declare(app, worker):
    worker.limit = app.limit("logins", 5, per=3600)


def logs():
    spaces = model_at(STORE).spaces
    return {name: rows for name, rows in spaces.items() if "limits/test/" in name and rows}


def segments():
    return {(name, *row[:3]) for name, rows in logs().items() for row in rows.values()}


def stored_rows(among=None):
    return sum(len(value) // 32 for *_, value in (segments() if among is None else among))


async def take(worker, cost, keys=KEYS, limit="limit"):
    """Returns what is left of these keys; None for a take without an answer."""

    async def take_all():
        return await asyncio.gather(*(getattr(worker, limit).take(key, cost) for key in keys))

    return {each.remaining if each.sure else None for each in await on(worker, take_all())}


async def start_anew(pool, count):
    """The first worker of a `Pool` waits for no peer only if it is called w0."""
    seed = f"seed{len(pool.world.hosts)}"

    async def stay(name):
        async with gossip.Node(name, store=""):
            await asyncio.Event().wait()

    await pool.world.run(stay, seed)
    return await pool.add(count, seeds=[seed])


def kill_all(pool):
    for worker in [*pool.workers.values()]:
        pool.kill(worker)


@pytest.mark.parametrize("count", [1, 3])
@once
async def test_a_restart_forgets_nothing_and_waits_for_no_successor(world, count):
    pool = Pool(world, declare)
    workers = await pool.add(count)
    assert await take(workers[0], 3) == {2}
    began = world.now
    await pool.stop(*workers)
    assert world.now - began < 4
    await asyncio.sleep(100)
    new, _ = await start_anew(pool, 2)
    assert await take(new, 2) == {0}
    refused = await on(new, new.limit.take(0))
    assert refused.retry_after == pytest.approx(3600 - (world.now - began), abs=0.1)


@once
async def test_a_crash_of_all_forgets_less_than_a_second(world):
    pool = Pool(world, declare)
    [*_, worker] = await pool.add(3)
    for left in 4, 3, 2:
        assert await take(worker, 1) == {left}
        await asyncio.sleep(0.6)
        kill_all(pool)
        [*_, worker] = await start_anew(pool, 2)
    assert await take(worker, 0) == {2}


async def both_copies_are_lost(world):
    pool = Pool(world, declare)
    a, b, _, survivor = await pool.add(4)
    await settled(pool)
    await take(a, 3, range(60))
    await asyncio.sleep(1)
    model_at(STORE).latency = 0.1
    pool.kill(a)
    pool.kill(b)
    for _ in range(10):
        assert (left := await take(survivor, 0, range(60))) <= {None, 2}, "admitted too much"
    assert left == {2}


@once
async def test_the_keys_of_lost_members_wait_until_their_logs_are_read(world):
    await both_copies_are_lost(world)


@once
async def test_a_restart_reads_each_log_once(world):
    pool = Pool(world, declare)
    [old] = await pool.add()
    for _ in range(5):
        await take(old, 1)
        await asyncio.sleep(1)
    await pool.stop(old)
    stored, before = len(segments()), model_at(STORE).rows_read
    await start_anew(pool, 1)
    assert stored <= model_at(STORE).rows_read - before < 2 * stored


@once
async def test_a_deploy_reads_no_rows_and_leaves_no_log_behind(world, monkeypatch):
    pool = Pool(world, declare)
    workers = await pool.add(3)
    await take(workers[0], 3)
    with monkeypatch.context() as patch:
        patch.setattr(Logs, "read", None)
        for worker in workers:
            await pool.add()
            await pool.stop(worker)
            assert len(logs()) <= 3
            await asyncio.sleep(20)
    kill_all(pool)
    [new] = await start_anew(pool, 1)
    assert await take(new, 0) == {2}


@once
async def test_only_changes_are_written_and_expired_rows_leave_the_store(world):
    def declare(app, worker):
        worker.limit = app.limit("logins", 5, per=60)
        worker.short = app.limit("searches", 5, per=10)

    [worker] = await Pool(world, declare).add()
    await take(worker, 1, range(1000), "short")
    await asyncio.sleep(1)
    before = segments()
    assert stored_rows() == 1000
    await asyncio.sleep(3)
    assert segments() == before
    await take(worker, 1, range(7), "short")
    await asyncio.sleep(1)
    assert (stored_rows(segments() - before), stored_rows()) == (7, 1007)
    await take(worker, 1, range(3))
    await asyncio.sleep(13)
    assert 3 <= stored_rows() <= 10
    await asyncio.sleep(60)
    assert not logs()


@once
async def test_the_log_of_a_busy_key_stays_small(world):
    def declare(app, worker):
        worker.limit = app.limit("calls", 10**6, per=86_400)

    [worker] = await Pool(world, declare).add()
    for number in range(1, 301):
        await take(worker, number, [0])
        await asyncio.sleep(0.5)
    assert len(segments()) < 110


@pytest.mark.parametrize("end", ["stop", "kill"])
@once
async def test_the_logs_of_ended_workers_do_not_pile_up(world, end):
    pool = Pool(world, declare)
    [worker] = await pool.add()
    for left in 4, 3, 2:
        assert await take(worker, 1) == {left}
        await asyncio.sleep(1)
        await pool.stop(worker) if end == "stop" else pool.kill(worker)
        assert end == "kill" or len(logs()) == 1
        [worker] = await start_anew(pool, 1)
    await asyncio.sleep(11)
    assert (len(logs()), stored_rows()) == (1, 3 * len(KEYS))


@pytest.mark.parametrize("everything", [False, True])
@once
async def test_a_cleared_count_does_not_return_from_any_log(world, everything):
    pool = Pool(world, declare)
    [first] = await pool.add()
    await take(first, 5)
    await asyncio.sleep(1)
    pool.kill(first)
    a, _ = await start_anew(pool, 2)
    if everything:
        assert await on(a, a.app._features.running(RateLimits).clear_all(2)) == len(KEYS)
    for key in () if everything else KEYS[1:]:
        await on(a, a.limit.clear(key))
    assert await take(a, 1, KEYS[1:]) == {4}
    await asyncio.sleep(1)
    for pause in 25, 0:  # with the first worker's log, and after it has been adopted
        kill_all(pool)
        [*_, worker] = await start_anew(pool, 3)
        await asyncio.sleep(pause)
        assert await take(worker, 0, KEYS[1:]) == {4}
        assert await take(worker, 0, KEYS[:1]) == {5 if everything else 0}


@once
async def test_a_key_that_is_cleared_after_each_take_does_not_fill_the_table(world):
    async def log_in(times):
        for _ in range(times):
            assert await worker.limit.take(0)
            await worker.limit.clear(0)

    pool = Pool(world, declare)
    [worker] = await pool.add()
    for _ in range(5):
        await take(worker, 1, [0])
        await asyncio.sleep(1)  # the log has this row, so it must get its tombstone
        await on(worker, log_in(100))
    assert worker.app._features.running(RateLimits).stats()["*"]["rows"] <= 64 + 101
    await asyncio.sleep(1)
    pool.kill(worker)
    [worker] = await start_anew(pool, 1)
    assert await take(worker, 0, [0]) == {5}


@once
async def test_a_failing_store_gets_no_second_copy_of_a_row(world):
    pool, keys = Pool(world, declare), range(2100)  # two segments
    [worker] = await pool.add()
    model_at(STORE).fail("lose_answers")
    await take(worker, 1, keys)
    await asyncio.sleep(10)
    assert 0 < stored_rows() < len(keys)
    model_at(STORE).heal()
    await asyncio.sleep(1)
    assert stored_rows() == len(keys)
    pool.kill(worker)
    [worker] = await start_anew(pool, 1)
    assert await take(worker, 0, keys) == {4}


@pytest.mark.parametrize("fault", ["down", "full", "hang", "lose_answers"])
@once
async def test_limits_work_while_the_store_fails_and_are_saved_afterwards(world, fault):
    pool = Pool(world, declare)
    a, b, _ = await pool.add(3)
    await settled(pool)
    model_at(STORE).fail(fault)
    assert await take(a, 1) == {4}
    pool.kill(a)
    assert await take(b, 1) == {3}
    await asyncio.sleep(7)
    assert "store" in {problem.code for problem in b.node.problems()}
    model_at(STORE).heal()
    await asyncio.sleep(7)
    kill_all(pool)
    [new] = await start_anew(pool, 1)
    assert await take(new, 0) == {3}


@once
async def test_the_last_worker_warns_and_waits_for_a_successor_if_it_cannot_save(world, caplog):
    pool = Pool(world, declare)
    [old] = await pool.add()
    model_at(STORE).fail("down", old.name)
    await take(old, 3)
    stop = asyncio.create_task(pool.stop(old))
    await asyncio.sleep(3)
    assert not stop.done()
    [new] = await pool.add()
    await stop
    assert await take(new, 0) == {2}
    assert "could not save the latest counts of its limits" in caplog.text


@once
async def test_after_a_restart_no_take_is_decided_until_the_store_answers(world, monkeypatch):
    pool = Pool(world, declare)
    [old] = await pool.add()
    await take(old, 3)
    await pool.stop(old)

    async def fail_and_start(self, start=Persistence.start):
        model_at(STORE).fail("down", self.app.node.name)
        await start(self)

    monkeypatch.setattr(Persistence, "start", fail_and_start)
    new, _ = await start_anew(pool, 2)
    assert await take(new, 1) == {None}
    model_at(STORE).heal()
    assert await take(new, 1) == {1}


@once
async def test_a_clock_that_is_ahead_shortens_no_count_that_a_member_still_has(world):
    pool = Pool(world, declare)
    a, b, c = await pool.add(3)
    await settled(pool)
    await take(a, 3)
    await asyncio.sleep(1)
    b.host.clock = c.host.clock = 3590
    pool.kill(a)
    await asyncio.sleep(30)
    assert await take(b, 0) == {2}


@once
async def test_counts_pass_through_members_without_a_store(world, monkeypatch):
    pool = Pool(world, declare)
    [worker] = await pool.add()
    for left, location in (4, ""), (3, STORE):
        assert await take(worker, 1) == {left}
        monkeypatch.setenv("GOSSIP_STORE", location)
        [new] = await pool.add()
        await pool.stop(worker)
        worker = new
    await asyncio.sleep(1)
    pool.kill(worker)
    [worker] = await start_anew(pool, 1)
    assert await take(worker, 0) == {3}


@once
async def test_a_segment_of_another_format_is_kept_and_reported(world):
    pool = Pool(world, declare)
    [old] = await pool.add()
    await take(old, 3)
    await pool.stop(old)
    [rows] = logs().values()
    unreadable = {key: Row(key, 1, key) for key in (b"\2" + bytes(40), b"\1 short")}
    rows |= unreadable
    [new] = await start_anew(pool, 1)
    await asyncio.sleep(30)
    assert await take(new, 0) == {2}
    assert rows == unreadable
    assert "cannot be read" in str(new.node.problems())


async def faults(world, kinds=(*FAULTS, *["stop all", "kill all", "kill two", "store"] * 2)):
    history = History(*SHAPES[random.choice(["logins", "busy"])])
    pool, store = Pool(world, history.declare), model_at(STORE)
    store.latency = random.choice([0.001, 0.05])
    await pool.add(3)
    await settled(pool)
    for fault in random.choices(kinds, k=4):
        await asyncio.sleep(random.uniform(0.3, 1.5))
        workers = [*pool.workers.values()]
        if fault == "stop all":
            await pool.stop(*workers)
        elif fault.startswith("kill "):
            history.forget_the_last(1)
            for worker in workers if fault == "kill all" else random.sample(workers, 2):
                pool.kill(worker)
        elif fault == "store":
            victim = random.choice([None, random.choice(workers).name])
            store.fail(random.choice(["down", "full", "hang", "lose_answers"]), victim)
            await cause(random.choice(["freeze", "cut off"]), pool)
            store.heal()
            await asyncio.sleep(7)
        else:
            await cause(fault, pool)
        await (pool.add(max(0, 3 - len(pool.workers))) if pool.workers else start_anew(pool, 3))
        await settled(pool)
    last = random.choice([*pool.workers.values()])
    await on(last, history.exhaust(last))
    history.check_never_more()


@story_test(seeds=2 * SEEDS)
async def test_through_restarts_crashes_and_a_failing_store_it_never_admits_more(world):
    await faults(world)


def restarts(world):
    return faults(world, ["stop all", "restart", "kill all"])


async def skip(*_):
    pass


async def agree(*_):
    return True


async def claim_to_have_saved(self):
    self.saved = True


def decide_before_reading(patch):
    patch(Persistence, "restoring", property(lambda _: False, lambda *_: None), raising=False)
    patch(Persistence, "lost", property(lambda _: [], lambda *_: None), raising=False)


@pytest.mark.parametrize(
    ("plant", "story"),
    [
        (lambda patch: patch(Persistence, "drain", claim_to_have_saved), restarts),
        (lambda patch: patch(Persistence, "_keep_saving", skip), restarts),
        (lambda patch: patch(Persistence, "_hand_over", agree), restarts),
        (lambda patch: patch(Persistence, "on_view", lambda _: None), both_copies_are_lost),
        (decide_before_reading, both_copies_are_lost),
    ],
    ids=["no last save", "no saves", "no hand-over", "no read at a loss", "no wait"],
)
def test_a_planted_bug_is_caught(plant, story):
    assert_caught(plant, story, "admitted too much")


@once
async def test_a_log_is_rewritten_only_when_it_is_twice_as_large_as_the_table(world, monkeypatch):
    monkeypatch.setattr("gossip._app.limits.LOG_SLACK_BYTES", 1000)
    [worker] = await Pool(world, declare).add()
    await take(worker, 1, range(400))
    await asyncio.sleep(1)
    limiter, sizes = worker.app._features.running(RateLimits).limiter, []
    for _ in range(2):
        worker.host.process.context.run(lambda: limiter.mark_all_changed(time.monotonic_ns()))
        await asyncio.sleep(2)
        sizes.append(stored_rows())
    assert sizes == [800, 400]
