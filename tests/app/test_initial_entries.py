"""The entries with which a `handover` dict begins only fill keys that have had none."""

import asyncio
from functools import partial

import pytest

import gossip.sim
from gossip._store.model import model_at
from tests.app.counters import KEYS, URL, entries, problems, replace, restart
from tests.app.pool import Pool, on

once = gossip.sim.test(seeds=1)


def coupons(app, worker, *, store=URL, initial=KEYS, value=50, **options):
    worker.settings = {"store": store or ""}
    views = gossip.Entries[str, int](dict.fromkeys(initial, value))
    worker.views = views.local

    @app.function(handover=views, **options)
    async def spend(code: str, amount: int = 50) -> int:
        amount = min(amount, left := views.pop(code, 0))
        if left > amount:
            views[code] = left - amount
        return amount

    worker.spend = spend


async def spend(worker, amount=50):
    return {*await asyncio.gather(*(on(worker, worker.spend.at_owner(k, amount)) for k in KEYS))}


in_memory = partial(coupons, store=None)


@once
async def test_workers_that_start_together_replace_no_entry_in_use(world, caplog):
    pool = Pool(world, in_memory)
    old = await pool.add(2)
    await spend(old[0], 20)
    new = await pool.add(3)
    await pool.stop(*old)
    assert await spend(new[0]) == {30}
    assert "discards" not in caplog.text


@once
async def test_an_initial_entry_that_other_code_has_changed_is_in_use(world):
    pool = Pool(world, in_memory)
    [old] = await pool.add()
    old.views.update(dict.fromkeys(KEYS, 7))
    assert await spend(await replace(pool, in_memory)) == {7}


@pytest.mark.parametrize("store", [None, URL], ids=["memory", "store"])
@once
async def test_the_initial_entries_that_a_deploy_adds_reach_their_owners(world, store):
    pool = Pool(world, partial(coupons, store=store))
    [old] = await pool.add(1, partial(coupons, store=store, initial=()))
    await pool.add()
    await asyncio.sleep(1)
    assert entries(pool) == sorted((key, 50) for key in KEYS)
    assert old.views


@once
async def test_an_initial_entry_stays_deleted_whichever_version_has_deleted_it(world):
    pool = Pool(world, partial(coupons, initial=()))
    await pool.add(1, coupons)
    assert await spend(await replace(pool, None)) == {50}
    worker, _ = await restart(pool, coupons)
    assert await spend(worker) == {0}
    await world.until(lambda: not entries(pool), within=1)


@once
async def test_expiry_does_not_bring_back_a_deleted_initial_entry(world):
    pool = Pool(world, partial(coupons, expire_after=8))
    await spend((await pool.add())[0])
    await asyncio.sleep(60)
    rows = model_at(URL).rows("entries/test/spend")
    await asyncio.sleep(60)
    assert model_at(URL).rows("entries/test/spend") == rows
    assert await spend(await replace(pool, None)) == {0}


@once
async def test_a_call_right_after_the_first_start_deletes_an_initial_entry_for_good(world):
    pool = Pool(world, coupons)
    model_at(URL).latency = 0.1
    assert await spend((await pool.add(3))[0]) == {50}  # while all three write the rows
    assert await spend((await restart(pool))[0]) == {0}


@once
async def test_the_initial_entries_of_a_worker_without_a_store_replace_no_row(world):
    pool = Pool(world, coupons)
    [old] = await pool.add()
    await spend(old, 20)
    await on(old, old.spend.at_owner(KEYS[0]))
    await replace(pool, in_memory)
    assert entries(pool) == sorted((key, 30) for key in KEYS[1:])
    await replace(pool, coupons)
    await asyncio.sleep(2)
    assert (entries(pool), problems(pool)) == (sorted((key, 30) for key in KEYS[1:]), "")


@once
async def test_an_entry_that_is_made_anew_in_a_rollback_replaces_its_deletion(world):
    pool = Pool(world, coupons)
    await spend((await pool.add())[0])
    (await replace(pool, in_memory)).views[KEYS[0]] = 7
    await replace(pool, coupons)
    await asyncio.sleep(2)
    assert (entries(pool), problems(pool)) == ([(KEYS[0], 7)], "")
