"""Workers compare their stores by tokens. tests/postgres/test_copies.py has real copies."""

import asyncio
import copy
from functools import partial

import pytest

import gossip.sim
from gossip._app.peers.other_stores import OtherStores
from gossip._store.model import model_at
from gossip._store.store import Store
from tests.app.counters import URL, counter, problems
from tests.app.pool import Pool

once = gossip.sim.test(seeds=1)


@pytest.fixture(autouse=True)
def writers(monkeypatch):
    """Makes the model use tokens, as PostgreSQL does. Lists the node that wrote each token."""

    async def open_with_tokens(store):
        store.copies_share_id = True
        await open_store(store)

    def listed_token(store):
        names.append(store._node)
        return token(store)

    names, open_store, token = [], Store.open, Store.token
    monkeypatch.setattr(Store, "open", open_with_tokens)
    monkeypatch.setattr(Store, "token", listed_token)
    return names


async def beside_a_copy(world, monkeypatch):
    """Returns a worker, after a second one has started on a copy of its store."""
    monkeypatch.setattr(OtherStores, "require_none", lambda _: None)  # as after a slow check
    pool = Pool(world, counter)
    [old] = await pool.add()
    model_at("copy").spaces = copy.deepcopy(model_at(URL).spaces)
    await pool.add(1, partial(counter, store="copy"))
    return old


@once
async def test_a_start_writes_one_token_and_deletes_it(world, writers):
    pool = Pool(world, counter)
    await pool.add(3)
    writers.clear()
    [new] = await pool.add()
    await asyncio.sleep(70)
    assert writers == [new.name]
    assert not any(key.startswith(b"token") for key in model_at(URL).rows("store"))


@once
async def test_a_running_worker_reports_a_newcomer_with_a_copy(world, monkeypatch):
    old = await beside_a_copy(world, monkeypatch)
    await world.until(lambda: "another store" in str(old.node.problems()), within=1)


@once
async def test_a_running_worker_checks_a_newcomer_that_sends_no_token(world, monkeypatch):
    def check_only_in_w0(stores, peer):
        if peer.name != "w0":
            begin_check(stores, peer)

    begin_check = OtherStores._begin_check
    monkeypatch.setattr(OtherStores, "_begin_check", check_only_in_w0)
    old = await beside_a_copy(world, monkeypatch)
    await world.until(lambda: "another store" in str(old.node.problems()), within=61, step=1)


@once
async def test_a_lost_token_is_not_reported_as_a_copied_store(world, monkeypatch):
    """A failover of the database can lose the token's row."""
    monkeypatch.setattr(Store, "has_token", lambda *_: asyncio.sleep(0, False))
    pool = Pool(world, counter)
    await pool.add(2)
    assert not problems(pool)
