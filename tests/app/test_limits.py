"""`app.limit` in virtual time: answers, errors, and a flood of keys."""

import asyncio
import random
import struct
from array import array

import pytest

import gossip
import gossip.sim
from gossip._app.rate_limit.feature import RateLimits
from gossip._app.rate_limit.takes import Rate, Takes
from gossip._native.limiter import Limiter, Take, hash_key
from tests.app.pool import Pool, on
from tests.support.fuzz import mutated
from tests.support.fuzz_limiter import LimiterTarget
from tests.support.solo import Solo

SECOND = 10**9


def declare(app, worker):
    worker.limit = app.limit("logins", 5, per=60)
    worker.lenient = app.limit("searches", 5, per=60, timeout=0.5, fail_open=True)


@gossip.sim.test(seeds=1)
async def test_workers_share_tokens_that_come_back_one_by_one(world):
    a, b, c = await Pool(world, declare).add(3)
    assert await on(a, a.limit.take("ada", 2)) == (True, 3, 0, True)
    await asyncio.sleep(10)
    assert await on(b, b.limit.take("ada", 3)) == (True, 0, 0, True)
    for cost, seconds in (3, 60), (1, 50):
        refused = await on(c, c.limit.take("ada", cost))
        assert not refused
        assert refused.retry_after == pytest.approx(seconds, abs=0.1)
    assert await on(c, c.limit.take("bob" * 1000))
    assert await on(c, c.lenient.take("ada"))
    await asyncio.sleep(refused.retry_after + 0.01)
    assert await on(c, c.limit.take(b"ada", 0)) == (True, 2, 0, True)
    assert await on(c, c.limit.take("ada", 2))
    stats = c.node.stats().apps["test"]["limit"]
    assert stats["logins"] == {"allowed_total": 2, "refused_total": 2, "unsure_total": 0}
    await asyncio.sleep(63)
    assert [each.node.stats().apps["test"]["limit"]["*"]["rows"] for each in (a, b, c)] == [0] * 3


@gossip.sim.test(seeds=1)
async def test_clear_reaches_every_copy_and_every_cached_refusal(world):
    pool = Pool(world, declare)
    a, b = await pool.add(2)
    [client] = await pool.add(serve=False)
    assert await on(a, a.limit.take(7, 5))
    assert await on(client, client.limit.take(8, 5))
    assert not await on(client, client.limit.take(7))
    await on(b, b.limit.clear(7))
    await pool.add()
    assert await on(client, client.limit.take(7, 5))
    assert not await on(b, b.limit.take(8))


@gossip.sim.test(seeds=1)
async def test_without_an_answer_a_take_is_unsure(world):
    a, b = await Pool(world, declare).add(2)
    world.stall(b.host, 3)
    results = await asyncio.gather(on(a, a.limit.take()), on(a, a.lenient.take()))
    assert [(each.allowed, each.sure) for each in results] == [(False, False), (True, False)]


@gossip.sim.test(seeds=1)
async def test_a_limit_of_0_refuses_every_take_even_without_an_answer(world):
    def declare(app, worker):
        worker.limit = app.limit("closed", 0, per=60, timeout=0.5, fail_open=True)

    a, b = await Pool(world, declare).add(2)
    world.stall(b.host, 3)
    for cost in 1, 3:
        assert await on(a, a.limit.take("ada", cost)) == (False, 0, 60, True)
    assert await on(a, a.limit.take("ada", 0)) == (True, 0, 0, True)
    with pytest.raises(gossip.ArgumentError, match="not -1"):
        await on(a, a.limit.take("ada", -1))
    assert a.node.stats().apps["test"]["limit"]["closed"]["refused_total"] == 2


@gossip.sim.test(seeds=1)
async def test_a_member_that_answers_pings_but_not_its_app_blocks_no_key(world):
    pool = Pool(world, declare)
    a, _, deaf = await pool.add(3)
    running = deaf.app._features.running(RateLimits)
    running.app.dispatch = lambda *_: None
    running.limiter.set_view([], [])
    assert all(await asyncio.gather(*(on(a, a.limit.take(key)) for key in range(20))))
    pool.kill(deaf)


@gossip.sim.test(seeds=2)
async def test_a_caller_that_waits_for_retry_after_is_admitted_and_not_before(world):
    def declare(app, worker):
        worker.limit = app.limit("points", 100, per=60)

    a, b = await Pool(world, declare).add(2)
    for _ in range(50):
        await on(a, a.limit.take("ada", 2))
        await asyncio.sleep(1)
    cost = random.randint(40, 100)
    refused = await on(b, b.limit.take("ada", cost))
    assert refused.retry_after == pytest.approx(10.6 + (cost - 1) // 2, abs=0.2)
    await asyncio.sleep(refused.retry_after)
    assert await on(b, b.limit.take("ada", cost))


@gossip.sim.test(seeds=1)
async def test_a_cached_refusal_does_not_keep_a_take_from_using_up_what_has_come_back(world):
    a, _ = await Pool(world, declare).add(2)
    running = a.app._features.running(RateLimits)

    def take(cost):
        rate = Rate("logins", 0, 10, 60 * SECOND, 2, uses_up=True)
        return on(a, running.takes.take(rate, "ada", cost, running.app.bridge.run))

    assert (await take(2))[:2] == (True, 2)
    await asyncio.sleep(30)
    assert [(await take(9))[:2] for _ in range(2)] == [(False, 10)] * 2
    await asyncio.sleep(31)
    assert [(await take(cost))[:2] for cost in (0, 9, 0)] == [(False, 8), (False, 10), (False, 10)]


@gossip.sim.test(seeds=1)
async def test_a_clear_that_a_member_does_not_confirm_raises(world):
    a, b = await Pool(world, declare).add(2)
    world.stall(b.host, 3)
    with pytest.raises(gossip.TimeoutExpired):
        await on(a, a.limit.clear("ada"))


@gossip.sim.test(seeds=1)
async def test_a_take_goes_by_tcp_only_after_its_packets_got_no_answer(world, monkeypatch):
    sent, send = [], Takes._send_by_session
    monkeypatch.setattr(Takes, "_send_by_session", lambda *it: (sent.append(world.now), send(*it)))
    a, b = await Pool(world, declare).add(2)
    for key in range(10):
        await on(a, a.limit.take(key))
    assert not sent
    world.stall(b.host, 0.3)
    began = world.now
    await on(a, a.limit.take("ada"))
    assert [round(each - began, 3) for each in sent] == [0.03, 0.07, 0.15, 0.23]


def test_the_wait_is_the_deadline_at_which_enough_tokens_are_back():
    chance = random.Random(1)
    for count in 1, 2, 3, 50, 400:
        limiter = lone_limiter(Solo.start())
        lifetimes = [chance.choice([7, chance.randrange(1, 10**12)]) for _ in range(count)]
        rows = [struct.pack("<4Q", 7, 1 + at, 1, each) for at, each in enumerate(lifetimes)]
        limiter.import_rows(b"".join(rows), SECOND)
        for limit, lifetime in enumerate(sorted(lifetimes, reverse=True), 1):
            assert limiter.read(7, limit, SECOND) == (1, count, lifetime / 1e9)


@gossip.sim.test(seeds=1)
async def test_a_limit_of_terabytes_is_exact_and_survives_a_crash(world):
    def declare(app, worker):
        worker.limit = app.limit("bytes", 10**13, per=3600)

    pool = Pool(world, declare)
    a, b, _ = await pool.add(3)
    for key in range(9):
        assert await on(a, a.limit.take(key, 6 * 10**12 + 1)) == (True, 4 * 10**12 - 1, 0, True)
    pool.kill(a)
    for key in range(9):
        assert not await on(b, b.limit.take(key, 4 * 10**12))
        assert await on(b, b.limit.take(key, 4 * 10**12 - 1)) == (True, 0, 0, True)


@gossip.sim.test(seeds=1)
async def test_takes_go_by_tcp_between_members_whose_udp_is_blocked(world):
    a, b, c = await Pool(world, declare).add(3)
    network = world._network
    [one], [other] = network.numbers_of(a.host), network.numbers_of(b.host)
    for pair in (one, other), (other, one):
        network.engine.link(*pair, datagrams=False, streams=True, rejects=False)
    for key in range(0, 60, 30):
        began = world.now
        for each in range(key, key + 30):
            assert await on(a, a.limit.take(each, 3)) == (True, 2, 0, True)
        assert world.now - began < 0.15  # only the first take waits for packets
        await asyncio.sleep(20)
    assert all([await on(c, c.limit.take(key, 2)) == (True, 0, 0, True) for key in range(60)])


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_counts_that_fill_several_pages_are_all_handed_over(world):
    pool = Pool(world, declare)
    [old] = await pool.add()

    async def take_all(worker, cost):
        return {(await worker.limit.take(key, cost)).remaining for key in range(4200)}

    assert await on(old, take_all(old, 3)) == {2}
    [new] = await pool.add()
    await pool.stop(old)
    assert await on(new, take_all(new, 0)) == {2}


@gossip.sim.test(seeds=1)
async def test_only_the_owner_describes_what_is_left_of_a_key(world):
    workers = await Pool(world, declare).add(3)
    await on(workers[0], workers[0].limit.take(7, 5))

    async def describe(worker, key):
        return worker.app._features.running(RateLimits).describe(key)["logins"]

    assert await on(workers[0], describe(workers[0], None)) == {"limit": 5, "per": 60}
    for key, remaining, seconds in ("7", 0, 60), ("8", 5, 0), ("8", 5, 0):
        answers = {each.name: await on(each, describe(each, key)) for each in workers}
        [owner] = {each["owner"] for each in answers.values()}
        assert [name for name, each in answers.items() if "remaining" in each] == [owner]
        assert answers[owner]["remaining"] == remaining
        assert answers[owner]["retry_after"] == pytest.approx(seconds, abs=0.1)


@pytest.mark.parametrize(
    ("limit", "per", "text"),
    [
        (-1, 1, "a limit must be from 0"),
        (10**18 + 1, 1, "a limit must be from 0"),
        (1.5, 1, "a limit must be an int"),
        (1, 0, "per must be more than 0"),
        (1, float("nan"), "per must be more than 0"),
        (1, "minute", "per must be a number"),
    ],
)
def test_a_bad_declaration_says_what_is_wrong(limit, per, text):
    with pytest.raises(gossip.GossipError, match=text):
        gossip.App("a").limit("a", limit, per=per)


@gossip.sim.test(seeds=1)
async def test_a_bad_take_says_what_is_wrong(world):
    pool = Pool(world, declare)
    [a] = await pool.add()
    with pytest.raises(gossip.ArgumentError, match="from 0 to the limit of 5, not 6"):
        await on(a, a.limit.take("ada", 6))
    with pytest.raises(gossip.WrongTypeError, match="not NoneType"):
        await on(a, a.limit.take(None))
    await pool.stop(a)
    with pytest.raises(gossip.StateError, match="does not run"):
        await a.limit.take()


def lone_limiter(solo):
    limiter = Limiter(solo.swim, 1, 0x9E3779B97F4A7C15, 1)
    limiter.set_view([(1, 0, 0, 0, True, b"", 0)], [0])
    return limiter


def allows(limiter, key, cost=1, now=SECOND):
    take = Take(limiter, hash_key(0, key), 5, 60 * SECOND, cost, now)
    take.send(now)
    return take.outcome(now)[0]


@pytest.mark.slow
def test_a_million_keys_reset_no_count_and_lock_out_few_clients():
    limiter = lone_limiter(Solo.start())
    assert allows(limiter, "victim", 5)
    admitted = sum(allows(limiter, key) for key in range(1_000_000))
    assert admitted > 990_000
    assert not allows(limiter, "victim")
    for key in range(-100, 0):
        assert sum(allows(limiter, key) for _ in range(7)) <= 5
    assert limiter.stats(SECOND)["rows"] == 262_144
    assert allows(limiter, -1, 5, now=62 * SECOND)


@pytest.mark.slow
def test_a_copy_that_does_not_fit_blocks_its_key_until_it_expires():
    limiter = lone_limiter(Solo.start())
    rows = array("Q", [0, 1, 1, 60 * SECOND]) * (1 << 20)
    rows[::4] = array("Q", range(1 << 20))
    limiter.import_rows(rows.tobytes(), SECOND)
    limiter.import_rows(struct.pack("<4Q", hash_key(0, "ada"), 1, 1, 9 * SECOND), SECOND)
    assert limiter.stats(SECOND)["rows"] == 1 << 20
    assert [allows(limiter, key) for key in ("ada", "bob")] == [False, True]
    assert allows(limiter, "ada", now=10 * SECOND)


def test_each_change_of_a_row_or_an_overflow_counter_is_exported_once():
    limiter = lone_limiter(Solo.start())

    def changes():
        position, rows = limiter.export_changes(0, SECOND)
        while position:
            position, more = limiter.export_changes(position, SECOND)
            rows += more
        return [*struct.iter_unpack("<4Q", rows)]

    def merge(*rows):
        limiter.import_rows(b"".join(struct.pack("<4Q", *row) for row in rows), SECOND)

    rows = [(key, 1, 2**40, SECOND) for key in range(5000)]
    rows += [(0, 0, 3, SECOND), (2**64 - 2**44, 0, 2**32 - 1, SECOND)]  # the first and last counter
    merge(*rows)
    assert changes() == rows
    merge(*rows, larger := (77, 1, 2**41, SECOND))
    assert (changes(), changes()) == ([larger], [])
    limiter.mark_all_changed(SECOND)
    assert changes() == [*rows[:77], larger, *rows[78:]]


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_overflow_counters_are_shared_and_survive_a_crash(world):
    pool = Pool(world, declare)
    a, b, c = await pool.add(3)
    world.network(loss=0.1)
    series = a.limit._rate.tag << 48
    full = b"".join(struct.pack("<4Q", key, series, 1, 3 * SECOND) for key in range(1, 262_145))
    for worker in a, b:
        limiter = worker.app._features.running(RateLimits).limiter
        limiter.import_rows(full, round(worker.node._driver.loop.time() * SECOND))
    assert all(await asyncio.gather(*(on(a, a.limit.take(key, 4)) for key in range(30))))
    assert a.node.stats().apps["test"]["limit"]["*"]["overflowing"]
    world.network(loss=0)
    await asyncio.sleep(6)
    pool.kill(a)
    results = await asyncio.gather(*(on(c, c.limit.take(key)) for key in range(30)))
    assert results == [(True, 0, 0, True)] * 30


def test_forged_and_replayed_packets_give_no_tokens_back():
    target, chance = LimiterTarget(), random.Random(1)
    assert {target.fault(chance, mutated) for _ in range(2000)} == {None}
    assert target.responses > 100
    assert target.finished > 50


def test_threads_that_take_one_key_together_do_not_add_a_row_for_each_take():
    """Each decision walks the rows of its key, while it holds the lock of the core."""
    limiter, key, limit, admitted = lone_limiter(Solo.start()), hash_key(0, "ada"), 8000, 0
    for _ in range(limit // 4 + 1):
        local = [limiter.take_locally(key, limit, 1, SECOND) for _ in range(4)]
        takes = [Take(limiter, key, limit, 3600 * SECOND, 1, SECOND) for each in local if not each]
        for take in takes:
            take.send(SECOND)
        outcomes = [*filter(None, local), *(take.outcome(SECOND) for take in takes)]
        admitted += sum(outcome[0] for outcome in outcomes)
    assert limit * 15 // 16 <= admitted <= limit
    assert limiter.stats(SECOND)["rows"] < limit // 16


@pytest.mark.parametrize("limit", [1, 2])
async def test_a_cost_above_even_the_smallest_limit_is_an_error(limit):
    with pytest.raises(gossip.ArgumentError, match=f"limit of {limit}, not {limit + 1}"):
        await gossip.App("a").limit("a", limit, per=1).take("ada", limit + 1)


@gossip.sim.test(seeds=1)
async def test_using_up_a_key_ends_as_soon_as_nothing_is_left(world, monkeypatch):
    costs, decide = [], Takes._decide
    monkeypatch.setattr(Takes, "_decide", lambda *it: (costs.append(it[3]), decide(*it))[1])
    [worker] = await Pool(world, declare).add()
    running = worker.app._features.running(RateLimits)
    rate = Rate("logins", 0, 10, 60 * SECOND, 2, uses_up=True)
    await on(worker, running.takes.take(rate, "ada", 7, running.app.bridge.run))
    for used, expected in (7, [3]), (10, [1]), (4, [6, 1]):
        costs.clear()
        assert await on(worker, running.takes._use_up(rate, hash_key(0, "ada"), used, 0)) == 10
        assert costs == expected


def declare_short(app, worker):
    worker.short = app.limit("searches", 5, per=4, timeout=0.5)
    worker.long = app.limit("logins", 5, per=60, timeout=0.5)


async def unanswered(worker, limit):
    takes = await asyncio.gather(*(on(worker, limit.take(key)) for key in range(30)))
    return sum(not each.sure for each in takes)


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_beside_a_cut_link_the_keys_of_a_crashed_worker_wait_for_one_period(world):
    pool = Pool(world, declare_short)
    one, other, caller, crashed = await pool.add(4)
    await asyncio.sleep(1)
    world.block([one.host], [other.host])
    world.block([other.host], [one.host])
    pool.kill(crashed)
    await world.until(lambda: caller.node.member(crashed.name).status == "failed")
    await asyncio.sleep(2)
    assert await unanswered(caller, caller.short)  # the only copy may be behind the cut link
    await asyncio.sleep(3)
    assert not await unanswered(caller, caller.short)
    assert await unanswered(caller, caller.long)


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_busy_worker_is_not_dropped_again_and_again(world):
    pool = Pool(world, declare_short)
    caller, _, _, leaver, busy = await pool.add(5)
    members = caller.app._features.running(RateLimits)._owners.members
    await asyncio.sleep(1)

    async def be_busy():
        while True:
            world.block_loop(busy.host, 0.5)
            await asyncio.sleep(0)  # so each turn of its loop takes that long

    task, epochs = on(busy, be_busy()), []
    await unanswered(caller, caller.long)
    await pool.stop(leaver)
    for key in range(40):
        await asyncio.gather(on(caller, caller.long.take(key)), asyncio.sleep(0.25))
        epochs.append(members.known[busy.name].epoch)
    task.cancel()
    assert {*epochs[20:]} == {epochs[-1]} != {0}
