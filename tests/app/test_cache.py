"""Caches, case by case. `test_cache_promises.py` has the random runs."""

import asyncio
import gc
import math
import time
import uuid
import weakref
from dataclasses import dataclass
from functools import partial
from itertools import islice
from types import SimpleNamespace

import pytest

import gossip
import gossip.sim
from gossip._app import limits
from gossip._app.ownership.view import Servers
from gossip._app.values.codec import pack
from tests.app.pool import Pool, on
from tests.app.site import block_loop
from tests.support.slices import pause_after_each_item


@dataclass
class User:
    id: int
    version: int


class Database:
    """A load takes a second; it fails for a negative key, and hangs for 99."""

    def __init__(self, **options):
        self.options, self.version, self.loads = {"ttl": 100} | options, 0, []

    def declare(self, app, worker):
        @app.cache(**self.options)
        async def users(id: int) -> User:
            self.loads.append((worker.name, id))
            user = User(id, self.version)
            await asyncio.sleep(1000 if id == 99 else 1)
            if id < 0:
                raise KeyError(id)
            return user

        worker.users = users


def get(worker, key):
    return on(worker, worker.users.get(key))


def stats(worker):
    return worker.node.stats().apps["test"]["cache"]["users"]


@gossip.sim.test(seeds=1)
async def test_callers_share_one_load_that_outlives_a_caller_and_its_value_expires(world):
    db = Database(ttl=5)
    [worker] = await Pool(world, db.declare).add()
    first, *others = (get(worker, 7) for _ in range(3))
    await asyncio.sleep(0.5)
    first.cancel()
    assert await asyncio.gather(*others) == [User(7, 0)] * 2
    db.version = 1
    await asyncio.sleep(3.9)
    assert await get(worker, 7) == User(7, 0)
    await asyncio.sleep(0.2)
    assert await get(worker, 7) == User(7, 1)
    assert stats(worker).items() >= {"hits_total": 1, "misses_total": 4, "loads_total": 2}.items()


@gossip.sim.test(seeds=1)
async def test_errors_and_timeouts_reach_the_callers_and_are_not_cached(world):
    db = Database(timeout=3)
    [worker] = await Pool(world, db.declare).add()
    for _ in range(2):
        with pytest.raises(KeyError):
            await get(worker, -1)
        with pytest.raises(gossip.TimeoutExpired, match="users did not load within 3 s"):
            await get(worker, 99)
    await asyncio.sleep(0.01)
    assert (len(db.loads), stats(worker)["load_errors_total"]) == (4, 4)


@pytest.mark.parametrize("at_owner", [False, True])
@gossip.sim.test(seeds=1)
async def test_a_load_that_gets_its_own_key_is_refused(world, at_owner):
    parents = {"itself": "itself", "hen": "egg", "egg": "hen", "leaf": "root"}

    def declare(app, worker):
        @app.cache(ttl=100, at_owner=at_owner)
        async def users(name: str) -> int:
            return 1 + await users.get(parents[name]) if name in parents else 0

        worker.users = users

    [worker] = await Pool(world, declare).add()
    for name in "itself", "hen":
        with pytest.raises(gossip.GossipError, match="a load of users calls get for its own key"):
            await get(worker, name)
    assert await get(worker, "leaf") == 1


@gossip.sim.test(seeds=1)
async def test_a_task_that_outlives_a_load_may_get_its_key(world):
    refreshes = []

    def declare(app, worker):
        async def refresh(id):
            await asyncio.sleep(2)
            return await users.get(id)

        @app.cache(ttl=1)
        async def users(id: int) -> str:
            if refreshes:
                return "second"
            refreshes.append(asyncio.create_task(refresh(id)))
            return "first"

        worker.users = users

    [worker] = await Pool(world, declare).add()
    assert [await get(worker, 7), await refreshes[0]] == ["first", "second"]


@gossip.sim.test(seeds=1)
async def test_a_load_that_is_cancelled_does_not_cancel_its_caller(world):
    def declare(app, worker):
        @app.cache(ttl=1)
        async def users(id: int) -> None:
            raise asyncio.CancelledError

        worker.users = users

    [worker] = await Pool(world, declare).add()
    with pytest.raises(gossip.GossipError, match="a load of users was cancelled"):
        await get(worker, 1)


@gossip.sim.test(seeds=1)
async def test_a_plain_function_that_raises_stop_iteration_does_not_block_its_key(world):
    rows = []

    def declare(app, worker):
        @app.cache(ttl=100)
        def users(id: int) -> str:
            return next(iter(rows))

        worker.users = users

    [worker] = await Pool(world, declare).add()
    with pytest.raises(RuntimeError, match="StopIteration"):
        await get(worker, 7)
    rows.append("ada")
    assert await get(worker, 7) == "ada"


@gossip.sim.test(seeds=1)
async def test_the_value_of_an_async_function_in_a_plain_decorator_is_cached(world):
    def declare(app, worker):
        @app.cache(ttl=100)
        def users(id: int) -> User:
            return asyncio.sleep(1, User(id, 0))

        worker.users = users

    [worker] = await Pool(world, declare).add()
    assert [await get(worker, 7), await get(worker, 7)] == [User(7, 0)] * 2


@gossip.sim.test(seeds=1)
async def test_a_member_that_starts_while_its_only_peer_is_cut_off_stores_nothing(world):
    """The peer does not know that the member runs the app, so its drops do not wait for it."""
    database, late, begin = Database(), SimpleNamespace(name="late"), []
    patient = {"suspicion_mult": 10}  # so that the start ends before either is marked as failed

    def declare(app, worker):
        worker.settings.update(patient)
        database.declare(app, worker)

    [first] = await Pool(world, declare).add()

    async def start_the_app_later(name):
        app = gossip.App("test")
        database.declare(app, late)
        async with gossip.Node(name, seeds=[first.name], **patient) as node:
            while not begin:
                await asyncio.sleep(0.01)
            async with app.run(node):
                late.node = node
                await asyncio.Event().wait()

    late.host = world.start(start_the_app_later, "late")
    await world.until(lambda: len(first.node.alive()) == 2)
    await asyncio.sleep(1)
    world.partition([first.host], [late.host])
    begin.append(True)
    await world.until(lambda: hasattr(late, "node"), step=0.01)
    await get(late, 7)
    database.version = 1
    await on(first, first.users.drop(7))
    assert first.node.member("late").status != "failed"
    assert await get(late, 7) == User(7, 1)
    world.heal()
    await asyncio.sleep(30)
    await get(late, 7)
    assert stats(late)["entries"] == 1


@gossip.sim.test(seeds=1)
async def test_a_full_cache_keeps_the_value_that_is_used(world):
    db = Database(size=3)
    [worker] = await Pool(world, db.declare).add()
    for key in range(1, 9):
        await get(worker, 0)
        await get(worker, key)
    assert len(db.loads) == 9
    assert (stats(worker)["entries"], stats(worker)["evictions_total"]) == (3, 6)


@gossip.sim.test(seeds=1)
async def test_a_deploy_clears_nothing_and_a_script_can_clear_all(world):
    db = Database()
    pool = Pool(world, db.declare)
    worker, old = await pool.add(2)
    await get(worker, 1)
    db.version = 1
    await pool.add(declare=lambda app, worker: None)  # a version without the cache
    await pool.stop(old)
    [script] = await pool.add(serve=False)
    assert await get(worker, 1) == User(1, 0)
    await on(script, script.users.clear())
    assert await get(worker, 1) == User(1, 1)


@pytest.mark.slow
@gossip.sim.test(seeds=8)
async def test_a_fetch_from_a_starting_owner_costs_no_copies(world):
    def declare(app, worker):
        async def double(number: int) -> int:
            return 2 * number

        worker.doubles = app.cache(ttl=3600, at_owner=True)(double)

    pool = Pool(world, declare)
    world.network(delay=(0.0005, 0.03))
    reader, *_, busy = await pool.add(4)
    await asyncio.sleep(3)
    await on(reader, reader.doubles.get(0))
    pool.start()
    world.stall(busy.host, 0.5)  # so its session, which begins with a clear, opens last
    reads = []
    for number in range(1, 100):
        reads.append(on(reader, reader.doubles.get(number)))
        await asyncio.sleep(0.01)
    await asyncio.gather(*reads)
    assert reader.node.stats().apps["test"]["cache"]["double"]["entries"] == 100


@gossip.sim.test(seeds=1)
async def test_a_member_that_not_all_know_yet_stores_nothing(world):
    db = Database()
    pool = Pool(world, db.declare)
    _, far = await pool.add(2)
    host = pool.start()
    world.block([host], [far.host])
    world.block([far.host], [host])
    await world.until(lambda: host.name in pool.workers)
    new = pool.workers[host.name]
    await get(new, 1)
    db.version = 1
    assert await get(new, 1) == User(1, 1)
    world.heal()
    await on(new, new.users.drop(2))
    await get(new, 1)
    assert stats(new)["entries"] == 1


@gossip.sim.test(seeds=1)
async def test_a_drop_names_a_frozen_member_and_later_skips_the_failed_one(world):
    worker, frozen, _ = await Pool(world, Database(timeout=2).declare).add(3)
    world.stall(frozen.host, 60)
    with pytest.raises(gossip.TimeoutExpired, match=r"^w1 did not confirm a drop of users"):
        await on(worker, worker.users.drop(1))
    await world.until(lambda: worker.node.member("w1").status == "failed")
    await on(worker, worker.users.drop(1))
    assert (stats(worker)["drops_total"], stats(worker)["drop_timeouts_total"]) == (2, 1)


@gossip.sim.test(seeds=1)
async def test_a_drop_that_its_own_node_interrupts_is_not_confirmed(world):
    worker, frozen = await Pool(world, Database().declare).add(2)
    world.stall(frozen.host, 4)
    drop, load = on(worker, worker.users.drop(1)), get(worker, 99)
    await asyncio.sleep(0.1)
    await on(worker, worker.node.close())
    for call in (drop, load):
        with pytest.raises(gossip.ClosedError):
            await call


@gossip.sim.test(seeds=1)
async def test_at_the_owner_the_pool_loads_a_key_once_and_survives_a_frozen_owner(world):
    db = Database(at_owner=True)
    workers = await Pool(world, db.declare).add(3)
    await asyncio.sleep(1)
    users = await asyncio.gather(*(get(worker, key) for key in range(9) for worker in workers))
    assert users == [User(key, 0) for key in range(9) for _ in workers]
    assert sorted(key for _, key in db.loads) == [*range(9)]
    with pytest.raises(gossip.RemoteError, match="KeyError at w"):
        await get(workers[0], -1)
    name, key = db.loads[0]
    [owner] = [worker for worker in workers if worker.name == name]
    other = next(worker for worker in workers if worker is not owner)
    db.version = 1
    await on(other, other.users.drop(key))
    world.stall(owner.host, 60)
    assert await asyncio.wait_for(get(other, key), 5) == User(key, 1)


@gossip.sim.test(seeds=1)
async def test_a_get_during_a_drop_leaves_no_copy_of_the_old_value(world):
    db = Database(at_owner=True)
    workers = await Pool(world, db.declare).add(3)
    await asyncio.sleep(1)
    await get(workers[0], 7)
    owner, writer, reader = sorted(workers, key=lambda each: (each.name, 7) not in db.loads)
    db.version = 1
    world.stall(reader.host, 0.2)  # delays the second round of requests
    drop = on(writer, writer.users.drop(7))
    await asyncio.sleep(0.1)
    world.block([writer.host], [owner.host])  # so that round reaches the reader first
    await asyncio.sleep(0.2)
    await get(reader, 7)
    assert not drop.done()
    world.heal()
    await drop
    assert await get(reader, 7) == User(7, 1)


@gossip.sim.test(seeds=1)
async def test_a_drop_by_a_version_with_another_type_of_key_clears_the_cache(world):
    def newer(app, worker):
        @app.cache(ttl=100)
        async def users(id: tuple[str, uuid.UUID]) -> None: ...

        worker.users = users

    pool = Pool(world, Database().declare)
    [old], [new] = await pool.add(), await pool.add(declare=newer)
    await get(old, 1)
    assert stats(old)["entries"] == 1
    await on(new, new.users.drop(("eu", uuid.UUID(int=1))))
    assert stats(old)["entries"] == 0


@gossip.sim.test(seeds=1)
async def test_a_key_that_could_not_be_dropped_and_too_many_loads_are_refused(world, monkeypatch):
    def declare(app, worker):
        Database().declare(app, worker)
        worker.untyped = app.cache(ttl=1)(lambda key: key)

    monkeypatch.setattr(limits, "LOADS_MAX", 1)
    [worker] = await Pool(world, declare).add()
    for cache, key, text in [
        (worker.users, "7", "the key of users"),
        (worker.untyped, [1], "unhashable"),
        (worker.untyped, object(), "needs an annotation"),
        (worker.untyped, math.nan, "equal to a copy"),
        (worker.untyped, "k" * 2000, "at most 1024 bytes"),
    ]:
        for call in (cache.get, cache.drop):
            with pytest.raises(gossip.ArgumentError, match=text):
                await on(worker, call(key))
    first = get(worker, 1)
    with pytest.raises(gossip.NoRoomError, match="already loads 1 keys"):
        await get(worker, 2)
    await first


@pytest.mark.parametrize("at_owner", [False, True])
@pytest.mark.parametrize("way", ["drop", "clear"])
@gossip.sim.test(seeds=1)
async def test_a_load_in_progress_is_not_stored_after_a_drop_or_a_clear(world, way, at_owner):
    db = Database(at_owner=at_owner)
    reader, writer = await Pool(world, db.declare).add(2)
    await asyncio.sleep(1)
    early = get(reader, 7)
    await asyncio.sleep(0.8)
    db.version = 1
    await on(writer, writer.users.drop(7) if way == "drop" else writer.users.clear())
    assert await early == User(7, 0)
    assert await get(reader, 7) == User(7, 1)


def declare_hanging(hangs, app, worker, **options):
    """Each load sleeps in its thread for the next of these seconds, and returns their rest."""

    @app.cache(ttl=100, **options)
    def users(id: int) -> int:
        seconds, rest = hangs.pop(0), len(hangs)
        time.sleep(seconds)
        return rest

    worker.users = users


@pytest.mark.parametrize("at_owner", [False, True])
@pytest.mark.parametrize("way", ["drop", "clear"])
@gossip.sim.test(seeds=1)
async def test_a_load_that_hangs_does_not_block_its_key_after_a_drop(world, way, at_owner):
    declare = partial(declare_hanging, [20, 0], timeout=3, at_owner=at_owner)
    [worker] = await Pool(world, declare).add()
    with pytest.raises(gossip.TimeoutExpired):
        await get(worker, 7)
    await on(worker, worker.users.drop(7) if way == "drop" else worker.users.clear())
    assert await asyncio.gather(get(worker, 7), get(worker, 7)) == [0, 0]
    await asyncio.sleep(20)
    assert await get(worker, 7) == 0, "the late value must not replace the new one"


@gossip.sim.test(seeds=1)
async def test_a_key_that_always_hangs_takes_only_some_threads(world, monkeypatch):
    monkeypatch.setattr(limits, "DROPPED_LOADS_MAX", 2)
    hangs = [10, 10, 10, 0]
    [worker] = await Pool(world, partial(declare_hanging, hangs, timeout=1)).add()
    for _ in range(5):
        with pytest.raises(gossip.TimeoutExpired):
            await get(worker, 7)
        await on(worker, worker.users.drop(7))
    assert hangs == [0]
    await asyncio.sleep(5.5)
    assert await get(worker, 7) == 0


@pytest.mark.parametrize("stops", [False, True])
@gossip.sim.test(seeds=1)
async def test_a_drop_whose_caller_is_cancelled_still_reaches_all(world, stops):
    db = Database(at_owner=True)
    pool = Pool(world, db.declare)
    reader, writer = await pool.add(2)
    await asyncio.sleep(1)
    await asyncio.gather(get(reader, 7), get(writer, 7))
    db.version = 1

    async def drop_too_late():
        asyncio.current_task().cancel()
        await writer.users.drop(7)

    await asyncio.wait([on(writer, drop_too_late())])
    await (pool.stop(writer) if stops else asyncio.sleep(0.1))
    assert await get(reader, 7) == User(7, 1)


@gossip.sim.test(seeds=1)
async def test_a_drop_that_fails_after_its_caller_was_cancelled_is_logged(world, caplog):
    worker, frozen = await Pool(world, Database(timeout=1).declare).add(2)
    await asyncio.sleep(1)
    world.stall(frozen.host, 3)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(on(worker, worker.users.drop(1)), 0.1)
    await asyncio.sleep(1)
    assert "caller was cancelled: w1 did not confirm a drop of users" in caplog.text


@gossip.sim.test(seeds=1)
async def test_expired_values_are_freed_long_before_the_cache_is_full(world, monkeypatch):
    pause_after_each_item(monkeypatch.setattr)
    [worker] = await Pool(world, Database(ttl=5).declare).add()
    await asyncio.gather(*(get(worker, key) for key in range(20)))
    await asyncio.sleep(3)
    await get(worker, 20)
    assert stats(worker)["entries"] == 21
    await asyncio.sleep(3)
    assert stats(worker)["entries"] == 1


@gossip.sim.test(seeds=1)
async def test_members_wait_for_a_slow_owner_but_not_for_one_that_does_not_answer(world):
    loads = []

    def declare(app, worker):
        @app.cache(ttl=100, timeout=10, at_owner=True)
        async def users(id: int) -> str:
            loads.append(id)
            await asyncio.sleep(3 * (id < 8))
            return worker.name

        worker.users = users

    reader, other = await Pool(world, declare).add(2)
    await asyncio.sleep(1)
    assert other.name in await asyncio.gather(*(get(reader, key) for key in range(8)))
    assert len(loads) == 8
    # As with a blocked loop, gossip goes on, and messages of the app are not handled.
    other.app._features._run.context.dispatch = lambda *_: None
    began = world.now
    assert {await get(reader, key) for key in range(8, 30)} == {reader.name}
    assert world.now - began < 2


@gossip.sim.test(seeds=1)
async def test_a_key_is_described_without_counting_a_hit(world):
    [worker] = await Pool(world, Database(at_owner=True).declare).add()
    await get(worker, 7)
    [caches] = worker.app._features._run.features.values()
    settings = {"ttl": 100, "size": 10_000, "ready": True}
    assert caches.describe(None) == caches.describe("seven") == {"users": settings}
    assert caches.describe("7")["users"].items() >= {"cached": True, "owner": "w0"}.items()
    assert not caches.describe("8")["users"]["cached"]
    assert (stats(worker)["hits_total"], stats(worker)["misses_total"]) == (0, 1)


def one(key: int) -> object: ...
def two(first: int, second: asyncio.Lock) -> int: ...
def unsendable(key: int) -> asyncio.Lock: ...


@pytest.mark.parametrize(
    ("code", "options", "text"),
    [
        (one, {"ttl": 0}, "ttl must be"),
        (one, {"ttl": 1, "size": 0}, "size must be"),
        (one, {"ttl": 1, "timeout": -1}, "timeout must be"),
        (two, {"ttl": 1}, "the argument second of two"),
        (unsendable, {"ttl": 1, "at_owner": True}, "the value of unsendable"),
    ],
)
def test_a_wrong_declaration_is_refused(code, options, text):
    with pytest.raises(gossip.ArgumentError, match=text):
        gossip.App("test").cache(**options)(code)


def owned_by(name, workers, count):
    servers = Servers(each.name for each in workers)
    return [*islice((key for key in range(999) if servers.owner(pack(key)) == name), count)]


def named(app, worker, **options):
    @app.cache(**{"ttl": 100, "at_owner": True} | options)
    async def users(id: int) -> str:
        await asyncio.sleep(1)
        return worker.name

    worker.users = users


@pytest.mark.parametrize(("timeout", "patience"), [(30, 1), (2, 0.5)])
@gossip.sim.test(seeds=1)
async def test_an_owner_that_does_not_answer_costs_a_second_or_a_quarter_of_the_timeout(
    world, timeout, patience
):
    workers = reader, owner = await Pool(world, partial(named, timeout=timeout)).add(2)
    await asyncio.sleep(1)
    block_loop(world, owner.host, 5)
    first, second, third = owned_by("w1", workers, 3)
    for key, seconds in (first, 0.25 + patience + 1), (second, 1):
        began = world.now
        assert await get(reader, key) == "w0"
        assert world.now - began == pytest.approx(seconds, abs=0.01)
    await asyncio.sleep(5)
    assert await get(reader, third) == "w1"


@gossip.sim.test(seeds=1)
async def test_an_owner_refuses_fetches_beyond_its_limit(world, monkeypatch):
    monkeypatch.setattr(limits, "LOADS_MAX", 1)
    workers = await Pool(world, named).add(3)
    await asyncio.sleep(1)
    for key in owned_by("w2", workers, 2):
        values = await asyncio.gather(*(get(each, key) for each in workers[:2]))
        assert sorted(values) in (["w0", "w2"], ["w1", "w2"])


@pytest.mark.parametrize("key_type", [str, int], ids=["key", "value"])
@gossip.sim.test(seeds=1)
async def test_a_key_whose_owner_has_other_types_is_loaded_here(world, key_type):
    def newer(app, worker):
        @app.cache(ttl=100, at_owner=True)
        async def users(id: key_type) -> bytes:
            return b"new"

    pool = Pool(world, named)
    workers = await pool.add() + await pool.add(declare=newer)
    await asyncio.sleep(1)
    assert await get(workers[0], *owned_by("w1", workers, 1)) == "w0"


@pytest.mark.parametrize(("ttl", "ends"), [(100, 10), (3, 4 + 3)])
@gossip.sim.test(seeds=1)
async def test_a_copy_expires_with_its_original_or_after_its_own_ttl(world, ttl, ends):
    pool = Pool(world, named)
    [reader] = await pool.add(declare=partial(named, ttl=ttl))
    [owner] = await pool.add(declare=partial(named, ttl=10))
    await asyncio.sleep(1)
    [key], began = owned_by("w1", [reader, owner], 1), world.now
    await get(owner, key)
    for moment, misses in (4, 1), (ends - 0.1, 1), (ends + 0.1, 2):
        await asyncio.sleep(began + moment - world.now)
        assert (await get(reader, key), stats(reader)["misses_total"]) == ("w1", misses)


@gossip.sim.test(seeds=1)
async def test_a_cache_that_is_declared_late_loads_at_the_owner(world):
    workers = await Pool(world, lambda app, _: app.cache(ttl=1)(one)).add(2)
    for each in workers:
        each.host.process.context.run(named, each.app, each)
    await asyncio.sleep(2)
    for name in "w0", "w1":
        [key] = owned_by(name, workers, 1)
        assert [await get(each, key) for each in workers] == [name] * 2


@gossip.sim.test(seeds=1)
async def test_an_eviction_passes_over_only_a_few_used_values(world, monkeypatch):
    monkeypatch.setattr(limits, "SECOND_CHANCES_MAX", 2)
    db = Database(size=4)
    [worker] = await Pool(world, db.declare).add()
    for key in 0, 1, 2, 3, 0, 1, 2, 3, 4, 5, 6, 3, 4, 5, 6:
        await get(worker, key)
    assert [key for _, key in db.loads] == [*range(7)]  # 2, 0 and 1 have made room


@gossip.sim.test(seeds=1)
async def test_a_drop_waits_for_a_congested_connection(world, monkeypatch):
    monkeypatch.setattr("gossip._link.limits.MEMBER_BYTES", 1 << 16)
    db = Database()
    writer, reader = await Pool(world, db.declare).add(2)
    await get(reader, 7)
    connection = reader.app._features._run.context.peers["w0"]._connection
    connection.pause_reading()
    for _ in range(2):
        writer.app._features._run.context.peers["w1"].send(pack(["ping", bytes(3 << 20)]))
    db.version, drop = 1, on(writer, writer.users.drop(7))
    await asyncio.sleep(1)
    assert not drop.done()
    connection.resume_reading()
    await drop
    assert await get(reader, 7) == User(7, 1)


@gossip.sim.test(seeds=1)
async def test_a_stopped_worker_keeps_no_value(world):
    pool = Pool(world, Database().declare)
    [worker] = await pool.add()
    value = weakref.ref(await get(worker, 7))
    await pool.stop(worker)
    gc.collect()
    assert value() is None


@gossip.sim.test(seeds=1)
async def test_by_default_each_member_loads_for_itself(world):
    db = Database()
    for worker in await Pool(world, db.declare).add(2):
        await get(worker, 7)
    assert db.loads == [("w0", 7), ("w1", 7)]
