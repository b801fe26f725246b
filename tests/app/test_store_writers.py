"""The pool finds the entries that a worker outside its view has saved, by that worker's ticket."""

import asyncio
import re
from functools import partial

import pytest

import gossip
import gossip.sim
from gossip._app import limits
from gossip._app.entries.stored.writers import Writers
from gossip._store.model import ModelEngine, model_at
from gossip._store.rows import StoreError
from tests.app.counters import KEYS, SPACE, URL, count, counter, each_is, entries
from tests.app.pool import Pool, on
from tests.support.calls import count_calls

FOUND_SECONDS = 2 * limits.TICKET_SECONDS + limits.LATE_WRITE_SECONDS + 5


def tickets():
    return model_at(URL).rows("writers/test")


def scans(workers):
    return sum(it.node.stats().apps["test"]["function"]["count"]["scans_total"] for it in workers)


async def write_as_stranger(world, end, name="test", keys=KEYS, seconds=0):
    """A worker with a wrong seed saves an entry for each key, and ends."""
    done = asyncio.Event()

    async def program(member):
        app, worker = gossip.App(name), type("Worker", (), {})()
        counter(app, worker)
        async with gossip.Node(member, seeds=[member], store=URL) as node, app.run(node):
            for key in keys:
                await worker.count.at_owner(key)
            done.set()
            await asyncio.Event().wait()

    host = world.start(program, f"stranger{len(world.hosts)}")
    await world.until(done.is_set)
    await asyncio.sleep(seconds)
    await world.stop(host) if end == "stop" else world.kill(host)


async def read_for(worker, seconds):
    for _ in range(int(seconds)):
        await count(worker, ["other"], by=0)
        await asyncio.sleep(1)


@pytest.mark.parametrize("end", ["stop", "kill"])
@gossip.sim.test(seeds=1)
async def test_all_members_load_the_entries_of_a_stranger_by_one_scan(world, end):
    pool = Pool(world, counter)
    workers = await pool.add(3)
    await asyncio.sleep(5)
    before = scans(workers)
    await write_as_stranger(world, end)
    await read_for(workers[0], FOUND_SECONDS)
    assert entries(pool) == each_is(1)
    await read_for(workers[0], 2 * FOUND_SECONDS)
    assert (scans(workers) - before, tickets()) == (3, {})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("is_partitioned", "seconds"),
    [(True, limits.PARTITIONED_LOOK_SECONDS), (False, limits.IDLE_LOOK_SECONDS)],
    ids=["partition", "wrong seeds"],
)
@gossip.sim.test(seeds=1)
async def test_an_idle_pool_looks_if_its_entries_expire(world, is_partitioned, seconds):
    pool = Pool(world, partial(counter, expire_after=86400))
    await pool.add()
    if is_partitioned:
        pool.kill(*await pool.add(), power_cut=True)
    await asyncio.sleep(100)
    await write_as_stranger(world, "kill")
    await asyncio.sleep(seconds + FOUND_SECONDS)
    assert entries(pool) == each_is(1)


@gossip.sim.test(seeds=1)
async def test_a_call_without_a_key_sees_the_entries_of_a_stranger_that_it_has_just_noticed(world):
    pool = Pool(world, counter)
    [worker] = await pool.add()
    await asyncio.sleep(limits.TICKET_SECONDS)
    await write_as_stranger(world, "kill")
    await on(worker, worker.count.at(worker.name, "other", 0))
    assert entries(pool) == each_is(1)


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_only_some_newcomers_of_a_large_pool_read_the_tickets(world, monkeypatch):
    monkeypatch.setattr(limits, "FIRST_LOOKS", 2)
    pool = Pool(world, counter)
    await pool.add(6)
    looks = count_calls(monkeypatch, Writers, "look")
    for _ in range(12):
        await pool.stop(*await pool.add())
    assert 1 <= len(looks) <= 8


@gossip.sim.test(seeds=1)
async def test_a_newcomer_without_a_first_look_scans_for_a_call_without_a_key(world, monkeypatch):
    pool = Pool(world, counter)
    [old] = await pool.add()
    monkeypatch.setattr(limits, "FIRST_LOOKS", 0)
    [new] = await pool.add()
    await pool.stop(old)
    await write_as_stranger(world, "kill", seconds=3)
    await on(new, new.count.at(new.name, "other", 0))
    assert entries(pool) == each_is(1)


@pytest.mark.parametrize("has_looked", [False, True])
@gossip.sim.test(seeds=1)
async def test_a_newcomer_scans_for_a_call_without_a_key_if_its_first_look_finds_a_stranger(
    world, monkeypatch, has_looked
):
    async def start_after_a_look(writers):
        await writers.look()
        await start(writers)

    pool, start = Pool(world, counter), Writers.start
    [old] = await pool.add()
    await write_as_stranger(world, "kill")
    if has_looked:
        monkeypatch.setattr(Writers, "start", start_after_a_look)
    [new] = await pool.add()
    await pool.stop(old)
    await on(new, new.count.at(new.name, "other", 0))
    assert entries(pool) == each_is(1)


@gossip.sim.test(seeds=1)
async def test_a_call_without_a_key_waits_for_a_look_that_is_under_way(world, monkeypatch):
    async def call_just_before_a_look():
        call = asyncio.ensure_future(worker.count.at(worker.name, "other", 0))
        await asyncio.sleep(model_at(URL).latency / 2)
        await asyncio.gather(call, writers.look())

    starts = count_calls(monkeypatch, Writers, "start")
    pool = Pool(world, counter)
    [worker] = await pool.add()
    [(writers,)] = starts
    await asyncio.sleep(limits.TICKET_SECONDS)
    await write_as_stranger(world, "kill")
    await on(worker, call_just_before_a_look())
    assert entries(pool) == each_is(1)


@pytest.mark.parametrize("fails", [False, True])
@gossip.sim.test(seeds=1)
async def test_a_second_look_ends_with_the_one_that_is_under_way(world, monkeypatch, fails):
    async def look_twice():
        async with asyncio.timeout(60):
            return await asyncio.gather(writers.look(), writers.look())

    starts = count_calls(monkeypatch, Writers, "start")
    [worker] = await Pool(world, counter).add()
    [(writers,)] = starts
    await count(worker, ["k"])
    await asyncio.sleep(limits.TICKET_SECONDS + 1)
    if fails:
        model_at(URL).fail("down")
    first, second = await on(worker, look_twice())
    assert (len(first), second) == (0 if fails else 1, [])


@pytest.mark.parametrize("end", ["stop", "kill"])
@gossip.sim.test(seeds=1)
async def test_a_deploy_of_an_idle_pool_finds_the_entries_of_a_stranger(world, end):
    pool = Pool(world, counter)
    [old] = await pool.add()
    await write_as_stranger(world, end)
    await pool.add()
    await pool.stop(old)
    await asyncio.sleep(limits.TICKET_SECONDS + limits.LATE_WRITE_SECONDS + 2)
    assert entries(pool) == each_is(1)


@gossip.sim.test(seeds=1)
async def test_a_look_that_has_failed_does_not_delay_the_next(world, monkeypatch):
    def fails_once(engine, space, *arguments):
        if space.endswith("writers/test"):
            monkeypatch.setattr(ModelEngine, "scan", scan)
            raise StoreError("refused")
        return scan(engine, space, *arguments)

    scan = ModelEngine.scan
    monkeypatch.setattr(ModelEngine, "scan", fails_once)
    pool = Pool(world, counter)
    [worker] = await pool.add()
    await write_as_stranger(world, "kill")
    await read_for(worker, limits.TICKET_SECONDS + limits.LATE_WRITE_SECONDS + 8)
    assert entries(pool) == each_is(1)


@gossip.sim.test(seeds=1)
async def test_a_successor_stands_for_the_writes_of_a_leaver(world):
    pool = Pool(world, counter)
    [old] = await pool.add()
    await count(old)
    [(ticket, row)] = tickets().items()
    assert re.fullmatch(b"[0-9a-f]{16} %016x" % row.version, ticket)
    [new] = await pool.add()
    await pool.stop(old)
    await read_for(new, FOUND_SECONDS)
    assert (len(tickets()), ticket in tickets(), scans([new])) == (1, False, 0)


@gossip.sim.test(seeds=1)
async def test_full_stops_leave_one_ticket_and_cause_no_second_scan(world):
    for _ in range(3):
        await write_as_stranger(world, "stop")
        assert [row.value for row in tickets().values()] == [b"closed"]
    [worker] = await Pool(world, counter).add()
    await read_for(worker, FOUND_SECONDS)
    assert ([row.value for row in tickets().values()], scans([worker])) == ([b""], 1)


@pytest.mark.parametrize(("size", "has_looked"), [(1, False), (1, True), (3, False)])
@gossip.sim.test(seeds=1)
async def test_a_worker_reads_the_closed_tickets_before_the_scan_that_covers_them(
    world, monkeypatch, size, has_looked
):
    async def start_after_a_look(writers):
        writers._looked_at = asyncio.get_running_loop().time()
        await start(writers)

    await write_as_stranger(world, "stop")
    reads, start = count_calls(monkeypatch, ModelEngine, "scan"), Writers.start
    if has_looked:
        monkeypatch.setattr(Writers, "start", start_after_a_look)
    await Pool(world, counter).add(size)
    await asyncio.sleep(1)
    first, *_, last = [it for _, it, *_ in reads if it.endswith(("writers/test", SPACE))]
    assert first.endswith("writers/test")
    assert last.endswith(SPACE)
    assert b"closed" not in [row.value for row in tickets().values()]


@gossip.sim.test(seeds=1)
async def test_a_stranger_that_only_reads_does_not_hide_the_writes_of_an_earlier_one(world):
    pool = Pool(world, counter)
    [worker] = await pool.add()
    await asyncio.sleep(5)
    await write_as_stranger(world, "stop")
    await write_as_stranger(world, "stop", keys=[], seconds=1)
    await read_for(worker, FOUND_SECONDS)
    assert entries(pool) == each_is(1)


@gossip.sim.test(seeds=1)
async def test_the_tickets_of_another_app_cause_no_scan(world):
    [worker] = await Pool(world, counter).add()
    await write_as_stranger(world, "kill", "other")
    await write_as_stranger(world, "stop", "other", seconds=FOUND_SECONDS)
    await read_for(worker, FOUND_SECONDS)
    assert scans([worker]) == 1


@gossip.sim.test(seeds=1)
async def test_tickets_do_not_pile_up_through_an_outage(world):
    [worker] = await Pool(world, counter).add()
    await count(worker, ["k"])
    await asyncio.sleep(limits.TICKET_SECONDS)
    model_at(URL).fail("full")
    for _ in range(5):
        with pytest.raises(gossip.GossipError):
            await count(worker, ["k"])
        await asyncio.sleep(limits.TICKET_SECONDS)
    model_at(URL).heal()
    await asyncio.sleep(10)
    assert len(tickets()) == 1
