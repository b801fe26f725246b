"""Each stored entry reaches its owner without a call, and few scans of the store find them all."""

import asyncio
import os
import random
from functools import partial

import pytest

import gossip.sim
from gossip._app.entries.stored import scans
from gossip._app.entries.stored.loader import RowLoader
from gossip._app.entries.stored.scanner import PossibleOwners
from gossip._app.feature import Feature
from gossip._app.functions.keeper import Keeper
from gossip._app.ownership.state import OwnerState
from gossip._app.ownership.view import Servers, seed_of
from gossip._store import limits
from gossip._store.model import ModelEngine, model_at
from tests.app import disruptions
from tests.app.counters import SPACE, URL, count, counter, each_is, entries, stored
from tests.app.fleet import Fleet
from tests.app.pool import Pool, on, story_test
from tests.app.site import block_loop
from tests.support.calls import count_calls

SIZE = int(os.environ.get("GOSSIP_TEST_MEMBERS", "8"))
KEYS = [f"k{number}" for number in range(15 * SIZE)]
once = gossip.sim.test(seeds=1)


@pytest.fixture
def scanners(monkeypatch):
    """Lists the node that ran each scan of the entries."""

    def listed_scan(engine, space, start, values):
        if space.endswith(SPACE) and not start:
            names.append(engine._node)
        return scan(engine, space, start, values)

    names, scan = [], ModelEngine.scan
    monkeypatch.setattr(ModelEngine, "scan", listed_scan)
    return names


@pytest.fixture
def tickets(monkeypatch):
    """Lists the workers' tickets that were read. They are rows, too, but hold no entries."""

    def listed_scan(engine, space, start, values):
        page = scan(engine, space, start, values)
        if "/writers/" in space:
            rows.extend(page)
        return page

    rows, scan = [], ModelEngine.scan
    monkeypatch.setattr(ModelEngine, "scan", listed_scan)
    return rows


def site(app, worker):
    views = counter(app, worker)

    @app.function(timeout=2)
    async def pages() -> list[str]:
        return sorted(views)

    worker.pages = pages


async def start(world, size=5, declare=site):
    pool = Pool(world, declare)
    first, *_ = await pool.add(size)
    await asyncio.sleep(2)
    await asyncio.gather(*(count(first, [key]) for key in KEYS))
    return pool


def by_rank(pool):
    """The first one scans for the others."""
    return [pool.workers[name] for name in Servers(pool.workers).ranking(SPACE.encode())]


def keys_of(pool, worker):
    owners = Servers(pool.workers)
    return sorted(key for key in KEYS if owners.owner(key.encode()) == worker.name)


async def all_loaded(pool, within):
    await pool.world.until(lambda: entries(pool) == each_is(1, KEYS), within=within, step=0.1)


def slow_scans(monkeypatch, seconds):
    monkeypatch.setattr(limits, "SCAN_KEYS", len(KEYS) // 20)
    model_at(URL).latency = seconds / 20


# Counts.


@pytest.mark.parametrize("power_cut", [False, pytest.param(True, marks=pytest.mark.slow)])
@once
async def test_a_crash_reads_all_rows_at_most_four_times(world, power_cut):
    pool, model = await start(world, SIZE), model_at(URL)
    model.rows_read = 0
    pool.kill(by_rank(pool)[0], power_cut=power_cut)
    await all_loaded(pool, within=30 if power_cut else 2)
    await asyncio.sleep(2)
    print(f"all rows were read {model.rows_read / len(KEYS):.1f} times")
    assert model.rows_read <= 4 * len(KEYS)


@once
async def test_a_deploy_in_waves_needs_no_scan(world, scanners, tickets):
    pool, model = await start(world, SIZE), model_at(URL)
    old, wave = [*pool.workers.values()], SIZE // 4
    model.rows_read = 0
    scanners.clear()
    tickets.clear()
    for first in range(0, SIZE, wave):
        await pool.add(wave)
        await pool.stop(*old[first : first + wave])
    await all_loaded(pool, within=1)
    await asyncio.sleep(2)
    times = (model.rows_read - len(tickets)) / len(KEYS)
    print(f"all rows were read {times:.1f} times, and {len(tickets)} tickets")
    assert times <= 3
    assert 0 < len(tickets) <= min(SIZE, 16) * SIZE, "a few new workers read each ticket once"
    assert scanners == []
    assert model.rows_read <= 8 * len(KEYS)


@once
async def test_a_join_causes_no_all_named_message_between_old_members(world, monkeypatch):
    def listed(loader, member, *arguments):
        pairs.append({loader._app.local.name, member})
        on_all_named(loader, member, *arguments)

    pool, pairs, on_all_named = await start(world, 3), [], RowLoader.on_all_named
    monkeypatch.setattr(RowLoader, "on_all_named", listed)
    [new] = await pool.add()
    assert set.intersection(*pairs) == {new.name}


@pytest.mark.parametrize("is_blocked", [False, True])
@once
async def test_members_that_wait_for_a_scan_rarely_wake(world, monkeypatch, is_blocked):
    pool = await start(world, 6)
    first, *_, last = by_rank(pool)
    monkeypatch.setattr(scans, "SCAN_FETCH_RATE", 10)
    checks = count_calls(monkeypatch, scans.Scans, "_check_stall")
    model_at(URL).fail("hang", first.name)
    if is_blocked:
        block_loop(world, first.host, 1.5)
    pool.kill(last)
    await asyncio.sleep(1.4)
    assert 4 <= len(checks) <= 15


@once
async def test_a_newcomer_does_not_refresh_for_each_member(world, monkeypatch):
    pool = await start(world, 12)
    refreshes = count_calls(monkeypatch, OwnerState, "derive")
    [new] = await pool.add()
    assert 0 < sum(state._name == new.name for state, *_ in refreshes) < 12


# Faults of the member that scans.


@pytest.mark.parametrize(
    "fault",
    ["stall", *(pytest.param(it, marks=pytest.mark.slow) for it in ("kill", "down", "hang"))],
)
@once
async def test_the_next_member_scans_if_the_first_fails(world, monkeypatch, scanners, fault):
    pool = await start(world, 6)
    first, *others, last = by_rank(pool)
    slow_scans(monkeypatch, 0.5)
    scanners.clear()
    pool.kill(last)
    await world.until(lambda: scanners, step=0.01)
    if fault == "stall":
        world.stall(first.host, 4.5)
    elif fault == "kill":
        pool.kill(first)
    else:
        model_at(URL).fail(fault, first.name)
    await asyncio.sleep(4)
    assert [sorted(each.views) for each in others] == [keys_of(pool, each) for each in others]
    assert {*scanners} == {first.name, others[0].name}
    model_at(URL).heal()
    await all_loaded(pool, within=10)


@once
async def test_many_owners_wait_longer_for_a_busy_scanner(world, monkeypatch, scanners):
    pool = await start(world, 6)
    first, *_, last = by_rank(pool)
    monkeypatch.setattr(scans, "SCAN_SECONDS_PER_OWNER", 1)
    scanners.clear()
    block_loop(world, first.host, 4)
    pool.kill(last)
    await all_loaded(pool, within=6)
    assert {*scanners} == {first.name}


async def fail_during_a_scan(pool, monkeypatch, scanners, fault):
    """Kills a worker. The one that then scans is killed too, or its store hangs from then on.
    Returns the healthy workers."""
    first, *others, last = by_rank(pool)
    slow_scans(monkeypatch, 0.5)
    scanners.clear()
    pool.kill(last)
    await pool.world.until(lambda: scanners, step=0.01)
    await asyncio.sleep(0.1)
    assert scanners == [first.name]
    assert any(sorted(each.views) != keys_of(pool, each) for each in others)
    if fault == "kill":
        pool.kill(first)
    else:
        model_at(URL).fail(fault, first.name)
    return others


@pytest.mark.parametrize("fault", ["hang", pytest.param("kill", marks=pytest.mark.slow)])
@once
async def test_entries_expire_although_a_scan_fails(world, monkeypatch, scanners, fault):
    pool = await start(world, 6, partial(counter, expire_after=5))
    healthy = await fail_during_a_scan(pool, monkeypatch, scanners, fault)
    keys = {key for each in healthy for key in keys_of(pool, each)}
    assert stored() == each_is(1, KEYS)
    await world.until(lambda: keys.isdisjoint(dict(stored())), within=12, step=0.5)
    model_at(URL).heal()
    await world.until(lambda: not stored(), within=20, step=0.5)


def with_tasks(app, worker):
    views = counter(app, worker)
    worker.started = []

    @app.task(keys=views)
    async def watch(key):
        worker.started.append(key)
        await asyncio.Event().wait()


@pytest.mark.parametrize("fault", ["kill", pytest.param("hang", marks=pytest.mark.slow)])
@once
async def test_each_entry_gets_one_task_although_a_scan_fails(world, monkeypatch, scanners, fault):
    def have_their_tasks(workers):
        return all(sorted(each.started) == keys_of(pool, each) for each in workers)

    pool = await start(world, 6, with_tasks)
    healthy = await fail_during_a_scan(pool, monkeypatch, scanners, fault)
    await world.until(lambda: have_their_tasks(healthy), within=5, step=0.1)
    model_at(URL).heal()
    await world.until(lambda: have_their_tasks(pool.workers.values()), within=20, step=0.1)


async def beside_a_stalled_scan(world):
    """Returns a worker that lacks some entries, and all its keys."""
    pool = await start(world)
    first, worker, *_, last = by_rank(pool)
    model_at(URL).fail("hang", first.name)
    pool.kill(last)
    await world.until(lambda: len(worker.node.alive()) == 4, step=0.01)
    await asyncio.sleep(0.05)
    assert sorted(worker.views) != keys_of(pool, worker)
    return worker, keys_of(pool, worker)


@once
async def test_a_call_by_key_does_not_wait_for_a_scan(world):
    worker, keys = await beside_a_stalled_scan(world)
    began = world.now
    assert await count(worker, [min({*keys} - worker.views.keys())]) == [2]
    assert world.now < began + 0.05


@once
async def test_a_call_that_needs_all_entries_survives_a_stalled_scan(world):
    worker, keys = await beside_a_stalled_scan(world)
    assert await on(worker, worker.pages.at(worker.name)) == keys


@once
async def test_a_call_ends_the_wait_for_a_blocked_scanner(world):
    pool = await start(world)
    first, worker, *_, last = by_rank(pool)
    block_loop(world, first.host, 3)
    pool.kill(last)
    await asyncio.sleep(0.5)
    assert sorted(worker.views) != keys_of(pool, worker)
    began = world.now
    assert await on(worker, worker.pages.at(worker.name)) == keys_of(pool, worker)
    assert world.now < began + 0.5


@once
async def test_a_call_at_all_shares_the_scan_and_finds_every_entry(world, monkeypatch, scanners):
    pool = await start(world)
    first, *_, last = by_rank(pool)
    slow_scans(monkeypatch, 1)
    scanners.clear()
    pool.kill(last)
    await world.until(lambda: scanners, step=0.01)
    found = await on(first, first.pages.at_all())
    assert found == {name: keys_of(pool, worker) for name, worker in pool.workers.items()}
    assert scanners == [first.name]


def test_each_member_gets_its_keys_although_the_views_differ():
    chance, names = random.Random(1), [f"w{number}" for number in range(8)]
    for _ in range(30):
        size = chance.randint(0, 8)
        views = {name: {name, *chance.sample(names, size)} for name in chance.sample(names, 3)}
        common = set.intersection(*views.values())
        owners = PossibleOwners([*map(seed_of, views)], [*map(seed_of, common)])
        for name, view in views.items():
            owned = [key for key in map(str.encode, KEYS) if Servers(view).owner(key) == name]
            assert all(seed_of(name) in owners.of(key) for key in owned)


# Members that start and stop at the same time.


@once
async def test_a_wrong_all_named_message_is_corrected(world, monkeypatch):
    """The first worker lacks the keys of the second, which learns that after a third has joined."""

    def delayed(loader, member, leaves, complete):
        if (member, loader._app.local.name) == ("w0", "w1"):
            late.append(loader)
        else:
            on_all_named(loader, member, leaves, complete)

    pool, late, on_all_named = await start(world, 1), [], RowLoader.on_all_named
    with monkeypatch.context() as patch:
        patch.setattr(RowLoader, "on_all_named", delayed)
        patch.setattr(RowLoader, "has_work", lambda _: False)
        [second] = await pool.add()
        late[0].missing.clear()
        await pool.add()
    second.host.process.context.run(late[0].on_all_named, "w0", False, False)
    second.host.process.context.run(late[0]._app.notify)
    await all_loaded(pool, within=2)


@pytest.mark.parametrize("pause", [0, 1])
@once
async def test_a_newcomer_finds_the_entries_of_a_worker_that_had_no_successor(
    world, monkeypatch, pause
):
    """Both workers stop. The newcomer meets only the one that still runs a call. That one has no
    promise of the other, as if its request had got no answer."""
    monkeypatch.setattr(Keeper, "keep_keys", Feature.keep_keys)

    def with_a_slow_call(app, worker):
        counter(app, worker)

        @app.function()
        async def export(_: str = "") -> None:
            await asyncio.sleep(5)

        worker.export = export

    pool = await start(world, 2, with_a_slow_call)
    slow, quick = pool.workers.values()
    call = on(slow, slow.export.at(slow.name))
    await asyncio.sleep(0.1)
    stop = asyncio.ensure_future(pool.stop(slow))
    await asyncio.sleep(pause)
    await pool.stop(quick)
    await pool.add()
    await asyncio.gather(call, stop)
    await all_loaded(pool, within=2)


@gossip.sim.test(seeds=2)
async def test_the_tasks_of_a_stored_dict_move_at_once_if_several_workers_join(world):
    world.network(delay=(0.001, 0.01))
    fleet = Fleet(world, "stored dict", KEYS[:60])
    await fleet.start(2)
    began = world.now
    await fleet.pool.add(4)
    await fleet.settled()
    assert world.now < began + 2.5
    assert not fleet.wrong


@pytest.mark.slow
@story_test()
async def test_no_entry_stays_unloaded_after_overlapping_changes(world, monkeypatch):
    async def change(kind, worker):
        await asyncio.sleep(random.uniform(0, spread))
        if kind == "add":
            await pool.add()
        elif kind == "stop":
            await pool.stop(worker)
        else:
            pool.kill(worker)

    monkeypatch.setattr(scans, "SCAN_ALONE_MEMBERS", 1)
    pool = await start(world, 4)
    for _ in range(4):
        world.network(delay=(0.0005, random.choice([0.001, 0.03])))
        slow_scans(monkeypatch, random.choice([0.02, 1]))
        spread = random.choice([0.01, 0.3, 2])
        ending = random.sample([*pool.workers.values()], random.randint(1, 3))
        for worker in ending:
            worker.stopping = True
        ends = [change(random.choice(["kill", *["stop"] * 4]), each) for each in ending]
        await asyncio.gather(*ends, *(change("add", None) for _ in ending))
        await disruptions.recovery(pool)
        await all_loaded(pool, within=40)


@gossip.sim.test(seeds=2)
async def test_a_worker_that_was_dropped_in_a_pause_forgets_what_the_others_have_deleted(world):
    """Nobody names a deleted key, and the worker's view can stay the same."""

    def declare(app, worker):
        views = counter(app, worker)

        @app.function(handover=views)
        async def delete(page: str) -> None:
            del views[page]

        worker.delete = delete

    pool = Pool(world, declare)
    paused, other, _ = await pool.add(3)
    await count(other, KEYS)
    deleted, *_ = paused.views
    world.stall(paused.host, 14)
    await asyncio.sleep(10)
    await on(other, other.delete.at_owner(deleted))
    await asyncio.sleep(20)
    assert entries(pool) == each_is(1, {*KEYS} - {deleted})
    assert await count(other, [deleted]) == [1]
