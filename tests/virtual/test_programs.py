"""The manual and the examples run unchanged in virtual time, where seeds find planted mistakes."""

import asyncio
import contextlib
import random
import runpy
from functools import partial
from pathlib import Path

import httpx
import pytest
import uvicorn

import gossip
import gossip.sim
from gossip.consensus import Group, LeadLost
from tests.support import snippets
from tests.support.manual import block, blocks, find
from tests.virtual.programs import member, pool

ROOT = Path(__file__).resolve().parents[2]


def example(path):
    """A fresh copy of its module, as each process has."""
    return runpy.run_path(str(ROOT / "examples" / path))


# tests/docs/test_guide_counter.py runs the counter, which needs a web server.
PROGRAMS = [each for each in blocks("python", "docs/guide.md") if "@app." not in each.text]
PROGRAMS += [find("docs/monitoring.md", "node.stats()")]


@pytest.mark.parametrize("snippet", PROGRAMS, ids=str)
@gossip.sim.test(seeds=1)
async def test_a_program_of_the_guide(world, snippet):
    async with contextlib.AsyncExitStack() as stack:
        names = {"gossip": gossip, "asyncio": asyncio}
        if ".start()" not in snippet.text:
            for variable, name in ("node", "web-1"), ("other", "web-2"):
                made = gossip.Node(name)
                names[variable] = await stack.enter_async_context(made)
        await snippets.run(snippet, names)


@pytest.mark.slow
def test_the_test_of_the_manual(pytester):
    pytester.makepyfile(test_pool=block("docs/testing.md", "@gossip.sim.test"))
    pytester.runpytest_subprocess("-p", "gossip.sim.plugin").assert_outcomes(passed=5)


@gossip.sim.test(seeds=2)
async def test_keys_of_the_fastapi_example_move_when_their_owner_is_killed(world):
    def serve(name):
        app = example("fastapi_pool.py")["app"]
        return uvicorn.Server(
            uvicorn.Config(app, "0.0.0.0", 80, ws="none", log_config=None)
        ).serve()

    hosts = {host.name: host for host in await pool(world, 3, serve)}
    async with httpx.AsyncClient(trust_env=False) as client:

        async def owners():
            return {(await client.get(f"http://{name}/owner/user:42")).json() for name in hosts}

        (owner,) = await owners()
        world.kill(hosts.pop(owner))
        await asyncio.sleep(10)
        (heir,) = await owners()
        assert heir in hosts
        assert len((await client.get(f"http://{heir}/members")).json()) == 3
    await world.stop(hosts.pop(heir))  # uvicorn handles the signal, and ends the lifespan
    assert hosts.popitem()[1].node.member(heir).status == "left"


@gossip.sim.test(seeds=3)
async def test_a_flag_that_was_set_behind_a_partition_reaches_all(world):
    hosts = await pool(world, 4, partial(member, state=True))
    flags = [example("feature_flags.py")["Flags"](host.node) for host in hosts]
    world.partition(hosts[:3], hosts[3:])
    flags[3]["new-checkout"] = True
    await asyncio.sleep(60)
    assert not flags[0]["new-checkout"]
    world.heal()
    await world.until(lambda: all(each["new-checkout"] for each in flags), within=180)


@gossip.sim.test(seeds=3)
async def test_a_worker_that_crashed_gets_no_more_jobs(world):
    registry = example("worker_registry.py")
    dispatcher, *workers = await pool(world, 3, partial(member, state=True))
    for jobs, worker in enumerate(workers):
        registry["offer"](worker.node, "resize", jobs)
    await world.until(lambda: registry["least_busy"](dispatcher.node, "resize") == "web-1")
    world.crash(workers[0])
    await world.until(lambda: registry["least_busy"](dispatcher.node, "resize") == "web-2")


@gossip.sim.test(seeds=2)
async def test_the_controller_outlives_a_stalled_leader_and_obeys(world, tmp_path):
    code = example("controller/controller.py")
    ledger, controllers = code["Ledger"](tmp_path / "ledger.db"), {}

    async def control(name):
        async with gossip.Node(name) as node, Group(node, directory="raft") as group:
            controller = controllers[name] = code["Controller"](node, group, ledger)
            await asyncio.gather(controller.schedule(), controller.report_failures())

    hosts = {host.name: host for host in await pool(world, 3, control)}
    await world.until(ledger.rows, step=1)
    first = ledger.rows()[0][3]
    world.stall(hosts[first], 15)
    await asyncio.sleep(20)
    await controllers[first].execute("pause")
    await asyncio.sleep(2)
    rows = ledger.rows()
    for host in hosts.values():  # neither a new leader nor a restart ends the pause
        await world.restart(host)
        await asyncio.sleep(10)
    assert ledger.rows() == rows
    await controllers[first].execute("resume")
    await world.until(lambda: ledger.rows() != rows, step=1)
    assert rows[-1][3] != first
    assert [row[0] for row in rows] == list(range(rows[0][0], rows[-1][0] + 1)), "each second once"


def failing_seeds(story, **mistake):
    def fails(seed):
        try:
            gossip.sim.World(seed).play(partial(story, **mistake))
        except AssertionError:
            return True
        return False

    return list(filter(fails, range(1, 9)))


async def caches_through_a_partition(world, careful):
    caches = {}

    async def service(name):
        async with gossip.Node(name) as node:
            cache = caches[name] = {"user:7": "old"}
            async for event in node.events(snapshot=False):
                match event:
                    case gossip.UserEvent(name="drop", payload=key):
                        cache.pop(key.decode(), None)
                    case gossip.EventsLost() | gossip.PartitionHealed() if careful:
                        cache.clear()

    hosts = await pool(world, 3, service)
    world.partition(hosts[:2], hosts[2:])
    hosts[0].node.send_event("drop", b"user:7")
    for _ in range(random.choice([0, 600])):  # more than members remember
        hosts[0].node.send_event("other")
        await hosts[0].node.drain()
    await asyncio.sleep(30)
    world.heal()
    await world.until(lambda: not any(caches.values()), within=180, step=1)


@pytest.mark.slow
def test_seeds_find_a_cache_that_misses_an_event_after_a_partition():
    assert 0 < len(failing_seeds(caches_through_a_partition, careful=False)) < 8
    assert failing_seeds(caches_through_a_partition, careful=True) == []


async def jobs_through_a_stall(world, fenced):
    written = [0]

    async def database(_):
        async def serve(reader, writer):
            with contextlib.closing(writer):
                fence = int(await reader.read() or 0)
                if fence >= written[-1] or (fence and not fenced):
                    written.append(fence)

        await (await asyncio.start_server(serve, port=5432)).serve_forever()

    async def work(name):
        async with gossip.Node(name) as node, Group(node, directory="raft") as group:
            while True:
                with contextlib.suppress(LeadLost):
                    async with group.lead("billing") as lead:
                        while True:
                            _, writer = await asyncio.open_connection("db", 5432)
                            with contextlib.closing(writer):
                                await asyncio.sleep(0.5)
                                writer.write(b"%d" % lead.fence)

    world.start(database, "db")
    hosts = await pool(world, 3, work)
    world.network(delay=(0.05, 0.1))
    for host in hosts * 2:
        await asyncio.sleep(random.uniform(3, 5))
        world.stall(host, 12)
        await asyncio.sleep(12)
    assert written == sorted(written), "a former leader has written after a later one"


@pytest.mark.slow
def test_seeds_find_a_job_without_a_fence():
    assert failing_seeds(jobs_through_a_stall, fenced=False)
    assert failing_seeds(jobs_through_a_stall, fenced=True) == []
