"""An `accept_member` function that takes time or raises."""

import asyncio
import logging

import pytest

import gossip
import gossip.sim


async def look_up(member):
    await asyncio.sleep(0.5)
    return True


async def start(world, name, **settings):
    async def program(name):
        async with gossip.Node(name, seeds=["first"], **settings):
            await asyncio.Event().wait()

    return await world.run(program, name)


@pytest.mark.parametrize("one_hangs", [False, True])
@gossip.sim.test(seeds=1)
async def test_a_node_starts_with_the_records_of_its_pool(world, one_hangs):
    def accept(member):
        return asyncio.sleep(99) if one_hangs and member.name == "other" else look_up(member)

    first = await start(world, "first", state=True)
    await start(world, "other")
    first.node.state.shared["limit"] = b"50"
    async with gossip.Node("new", seeds=["first"], state=True, accept_member=accept) as node:
        assert (node.state.ready, dict(node.state.shared)) == (True, {"limit": b"50"})


@pytest.mark.parametrize("topics", [True, None])
@gossip.sim.test(seeds=1)
async def test_the_only_message_of_a_command_arrives(world, topics):
    async def command(name):
        async with gossip.Node(name, seeds=["test"], topics=topics, accept_member=look_up) as node:
            node.topic("news").publish(b"hello")

    async with gossip.Node("test", topics=True) as node, node.topic("news") as news:
        world.start(command, "command")
        async with asyncio.timeout(10):
            assert (await anext(aiter(news))).data == b"hello"


@gossip.sim.test(seeds=1)
async def test_a_new_worker_of_an_app_continues_the_counts(world):
    results = []

    async def worker(name):
        app = gossip.App("site")
        counts = gossip.Entries[int, int]()

        @app.function(handover=counts)
        async def count(key: int) -> int:
            counts[key] = counts.get(key, 0) + 1
            return counts[key]

        async with gossip.Node(name, seeds=["first"], accept_member=look_up) as node, app.run(node):
            results.append({await count.at_owner(key) for key in range(8)})
            await asyncio.Event().wait()

    for name in "first", "second":
        await world.run(worker, name)
        await asyncio.sleep(20)
    assert results == [{1}, {2}]


@pytest.mark.parametrize(("state", "seconds"), [(False, 0), (True, 3)])
@gossip.sim.test(seeds=1)
async def test_a_check_may_wait_for_the_start(world, state, seconds, caplog):
    await start(world, "first", state=True)
    started, begun = asyncio.Event(), world.now
    new = await start(world, "new", state=state, accept_member=lambda _: started.wait())
    assert world.now - begun == pytest.approx(seconds, abs=0.2)
    started.set()
    await world.until(lambda: len(new.node.alive()) == 2, within=1)
    assert "not all records" not in caplog.text


@pytest.mark.parametrize(
    ("outcomes", "seconds", "members"),
    [
        ([OSError, True], 1.5, 2),
        ([TimeoutError, True], 1.5, 2),
        ([OSError, OSError, OSError, True], 200, 2),
        ([OSError, False, True], 200, 1),
        ([False, True], 200, 1),
        (["hangs", True], 200, 1),
    ],
)
@gossip.sim.test(seeds=1)
async def test_only_an_exception_causes_another_check(world, outcomes, seconds, members):
    remaining = iter(outcomes)

    async def accept(member):
        outcome = next(remaining)
        if outcome == "hangs":
            await asyncio.Event().wait()
        if not isinstance(outcome, bool):
            raise outcome
        return outcome

    first = await start(world, "first", accept_member=accept)
    await start(world, "new")
    await asyncio.sleep(seconds)
    assert len(first.node.alive()) == members


@gossip.sim.test(seeds=1)
async def test_a_check_that_refuses_by_raising_fills_neither_log_nor_table(world, caplog):
    calls = []

    def accept(member):
        calls.append(member.name)
        return member.tags["env"] == "prod"

    first = await start(world, "first", accept_member=accept, max_members=2)
    await start(world, "stranger")
    await asyncio.sleep(600)
    assert 5 < len(calls) < 18
    lines = [each.getMessage() for each in caplog.records if each.levelno >= logging.WARNING]
    assert sum("raised" in line or "not accepted" in line for line in lines) == 2
    await start(world, "welcome", tags={"env": "prod"})
    await world.until(lambda: first.node.member("welcome"), within=1)
