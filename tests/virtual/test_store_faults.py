"""What a node does when its store fails, in virtual time."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._store import limits
from gossip._store.model import model_at
from gossip._store.rows import Conflict, DiskFull, StoreError
from tests.support.store_suite import Stores, outcomes

URL = "postgresql://site:s3cret@db/site"


@pytest.mark.parametrize(
    ("fault", "text", "is_applied"),
    [
        ("down", "connection refused", False),
        ("full", "disk is full", False),
        ("hang", "has not answered for 5 s", True),
        ("lose_answers", "connection was lost", True),
    ],
)
def test_a_failure_is_raised_reported_once_and_ends_by_itself(fault, text, is_applied, caplog):
    async def story(world):
        async with Stores(URL) as connect:
            store, began = await connect(), asyncio.get_running_loop().time()
            model_at(URL).fail(fault)
            with pytest.raises(StoreError, match=f"the store at postgresql://db/site: .*{text}"):
                await store.swap("s", b"k", 0, b"v")
            assert asyncio.get_running_loop().time() - began <= limits.STORE_SECONDS + 0.1
            await asyncio.sleep(30)
            [problem] = connect.problems.recent()
            assert (problem.code, problem.text) == ("store", store.status()["error"])
            assert problem.variant == ("full" if fault == "full" else "")
            model_at(URL).heal()
            await asyncio.sleep(limits.STORE_SECONDS + 2)
            assert (connect.problems.recent(), store.error) == ((), None)
            assert bool((await store.get("s", b"k")).version) == is_applied

    gossip.sim.World(1).play(story)
    assert [each.levelname for each in caplog.records] == ["ERROR", "WARNING"]
    assert "s3cret" not in caplog.text


@gossip.sim.test(seeds=1)
async def test_a_store_that_fails_now_and_then_does_not_flood_the_log(world, caplog):
    async with Stores(URL) as connect:
        store = await connect()
        for number in range(50):
            model_at(URL).heal()
            await store.swap("s", b"%d" % number, 0, b"")
            model_at(URL).fail("full")
            assert await outcomes(store.swap("s", b"large", 0, b"")) == [DiskFull]
        await asyncio.sleep(12)
    assert [each.levelname for each in caplog.records] == ["ERROR", "WARNING", "ERROR"]


@gossip.sim.test(seeds=1)
async def test_the_status_counts_conflicts_and_errors_separately(world):
    async with Stores(URL) as connect:
        store = await connect()
        await store.swap("s", b"k", 0, b"first")
        before = store.status()
        assert await outcomes(store.swap("s", b"k", 0, b"second")) == [Conflict]
        model_at(URL).fail("full")
        writes = [store.swap("s", key, 0, b"") for key in (b"a", b"b")]
        assert await outcomes(*writes) == [DiskFull, DiskFull]
        added = [store.status()[name] - before[name] for name in ("writes", "conflicts", "errors")]
        assert added == [0, 1, 2]


@gossip.sim.test(seeds=1)
async def test_a_long_queue_does_not_time_out_while_the_store_answers(world):
    async with Stores(URL) as connect:
        store = await connect()
        model_at(URL).latency = 3
        writes = [store.swap("s", b"%d" % n, 0, b"") for n in range(4 * limits.COMMIT_ROWS)]
        assert {*await outcomes(*writes)} == {"done"}


@gossip.sim.test(seeds=1)
async def test_a_blocked_loop_is_not_blamed_on_the_store(world):
    done = []

    async def program(name):
        async with Stores(URL) as connect:
            store = await connect()
            model_at(URL).latency = 1.5
            done.append(await store.swap("s", b"k", 0, b"v"))

    host = world.start(program, "a")
    await asyncio.sleep(0.5)
    world.stall(host, 20)
    await world.until(lambda: done)


@gossip.sim.test(seeds=1)
async def test_a_store_that_keeps_failing_under_load_is_not_called_silent(world):
    async with Stores(URL) as connect:
        store, writes = await connect(), []
        model_at(URL).latency = 0.3
        model_at(URL).fail("full")
        for number in range(120):
            writes.append(store.swap("s", b"%d" % number, 0, b""))
            await asyncio.sleep(0.1)
        errors = await asyncio.gather(*writes, return_exceptions=True)
    assert {*map(str, errors)} == {"the store at postgresql://db/site: its disk is full"}


@gossip.sim.test(seeds=1)
async def test_a_node_that_starts_during_a_failover_waits_for_its_store(world, caplog):
    model_at(URL).fail("down")
    asyncio.get_running_loop().call_later(limits.STORE_OPEN_SECONDS - 2, model_at(URL).heal)
    async with gossip.Node("a", store=URL) as node:
        assert node.problems() == ()
    [logged] = caplog.messages
    assert logged.endswith("for the store at postgresql://db/site: connection refused")


@gossip.sim.test(seeds=1)
async def test_a_node_does_not_start_without_its_store(world):
    model_at(URL).fail("down")
    asyncio.get_running_loop().call_later(limits.STORE_OPEN_SECONDS + 2, model_at(URL).heal)
    with pytest.raises(gossip.ConfigError, match="store: postgresql://db/site: connection refused"):
        await gossip.Node("a", store=URL).start()


@gossip.sim.test(seeds=1)
async def test_the_clock_ignores_wall_clocks_and_stands_still_without_workers(world):
    stores = {}

    async def program(name):
        async with Stores(URL) as connect:
            store = await connect(node=name)
            await store.start_clock()
            stores[name] = store
            await asyncio.Event().wait()

    hosts = [world.start(program, "a")]
    await asyncio.sleep(50)
    hosts += [world.start(program, "b"), world.start(program, "c")]
    hosts[1].clock = 86400
    model_at(URL).fail("down", "a")
    await asyncio.sleep(50)
    assert all(98_000 < store.now() <= 100_000 for store in stores.values())
    for host in hosts:
        world.kill(host)
    await asyncio.sleep(1000)
    world.start(program, "d")
    await world.until(lambda: "d" in stores, step=0.1)
    assert 97_000 < stores["d"].now() <= 100_200


async def serve(name, store, seeds, nodes):
    async with gossip.Node(name, seeds=seeds, store=store) as node:
        try:
            async with gossip.App("site").run(node):
                nodes[name] = node
                await asyncio.Event().wait()
        except gossip.ConfigError as error:
            nodes[name] = error


@gossip.sim.test(seeds=1)
async def test_a_worker_with_another_store_does_not_start(world):
    nodes = {}
    for name, store in ("a", "/one"), ("same", "/one"), ("none", None), ("other", "/two"):
        world.start(serve, name, store, ["a"], nodes)
        await world.until(lambda name=name: name in nodes)
    assert "a has another store" in str(nodes.pop("other"))
    await asyncio.sleep(5)
    assert [node.problems() for node in nodes.values()] == [(), (), ()]


@gossip.sim.test(seeds=1)
async def test_workers_with_different_stores_report_it_when_they_meet(world):
    nodes = {}
    first = world.start(serve, "a", "/one", [], nodes)
    second = world.start(serve, "b", "/two", [], nodes)
    world.partition([first], [second])
    await world.until(lambda: len(nodes) == 2)
    world.heal()
    await asyncio.create_task(nodes["b"].join("a"), context=second.process.context.copy())
    await world.until(lambda: all(node.problems() for node in nodes.values()))
    [problem] = nodes["a"].problems()
    assert problem.code == "store"
    assert "has another store than b" in problem.text


@gossip.sim.test(seeds=1)
async def test_a_store_that_hangs_at_the_start_does_not_end_the_servers_master(world, monkeypatch):
    kept = []
    monkeypatch.setattr(
        "gossip._host.later_worker.keep_master_if_start_fails", lambda: kept.append(True)
    )
    model_at(URL).fail("hang")
    with pytest.raises(gossip.ConfigError, match="has not answered"):
        await gossip.Node("a", store=URL).start()
    assert kept
