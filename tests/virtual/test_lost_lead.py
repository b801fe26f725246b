"""A lost lead ends its block, whichever library the block waits in, but cuts no clean-up short."""

import asyncio
from contextlib import AsyncExitStack, suppress

import aiohttp
import anyio
import pytest

import gossip
import gossip.sim
from gossip.consensus import LeadLost, session
from tests.virtual.group_members import sole_voter


async def sleep():
    await asyncio.sleep(2)


async def wait_for_task():
    await asyncio.wait_for(asyncio.sleep(0.05), 60)


async def wait_for_future():
    future = asyncio.Future()
    asyncio.get_running_loop().call_later(2, lambda: future.done() or future.set_result(None))
    await asyncio.wait_for(future, 60)


async def asyncio_timeout():
    with suppress(TimeoutError):
        async with asyncio.timeout(2):
            await asyncio.Future()


async def anyio_timeout():
    with anyio.move_on_after(2):  # as httpx has it
        await asyncio.Future()


class OldAnyioTimeout:
    """Like a timeout of anyio 4.9, it recognizes its cancellation by the message alone."""

    def __enter__(self):
        self.timer = asyncio.get_running_loop().call_later(2, asyncio.current_task().cancel, "due")

    def __exit__(self, kind, error, trace):
        self.timer.cancel()
        if is_own := error.args == ("due",):
            asyncio.current_task().uncancel()
        return is_own


async def old_anyio_timeout():
    with OldAnyioTimeout():
        await asyncio.Future()


async def aiohttp_timeout():
    async def never_answer(reader, writer):
        with suppress(OSError, asyncio.CancelledError):
            await reader.read()
        writer.close()

    server = await asyncio.start_server(never_answer, "127.0.0.1", 0)
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(2)) as client:
        while True:
            with suppress(TimeoutError):
                await client.get(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")


async def repeat(step):
    while True:
        await step()


async def repeat_in_task_group(step):
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(repeat(step))


async def pause_leaders(world, work, names=("job",)):
    """Pauses a process in which several blocks work out of phase, until their leads are lost.
    Returns a list that gets an item for each block that raises LeadLost and stays uncancelled."""
    ended = []

    async def lead(group, number):
        await asyncio.sleep(0.37 * number)
        try:
            async with AsyncExitStack() as leads:
                for name in names:
                    await leads.enter_async_context(group.lead(f"{name}-{number}"))
                await work()
        except LeadLost:
            await asyncio.sleep(1)
            assert not asyncio.current_task().cancelling()
            ended.append(number)
        await asyncio.Future()

    async def program(name):
        async with sole_voter(name) as group:
            await asyncio.gather(*(lead(group, number) for number in range(5)))

    host = await world.run(program, "a")
    await asyncio.sleep(10)
    world.block_loop(host, 9)
    await asyncio.sleep(9)
    return ended


def warnings(caplog):
    return [each.getMessage() for each in caplog.records if each.name == "gossip.consensus"]


@pytest.mark.parametrize("loop", [repeat, repeat_in_task_group])
@pytest.mark.parametrize(
    "step",
    [
        sleep,
        wait_for_task,
        wait_for_future,
        asyncio_timeout,
        anyio_timeout,
        old_anyio_timeout,
        aiohttp_timeout,
    ],
)
@gossip.sim.test(seeds=1)
async def test_a_block_ends_although_its_timers_fire_with_the_loss(world, caplog, loop, step):
    ended = await pause_leaders(world, lambda: loop(step))
    await asyncio.sleep(1.1)
    assert len(ended) == 5
    await asyncio.sleep(10)
    assert not warnings(caplog)


@pytest.mark.parametrize("step", [sleep, wait_for_task, old_anyio_timeout])
@gossip.sim.test(seeds=1)
async def test_nested_leads_end_with_lead_lost(world, step):
    ended = await pause_leaders(world, lambda: repeat(step), ["outer", "inner"])
    await asyncio.sleep(1.1)
    assert len(ended) == 5


async def in_finally(save):
    try:
        await repeat(old_anyio_timeout)
    finally:
        await save()


async def after_wait_for_gather(save):
    with suppress(asyncio.CancelledError):
        await asyncio.wait_for(asyncio.gather(asyncio.Future()), 60)
    await save()


async def after_wait_for_future(save):
    with suppress(asyncio.CancelledError):
        await asyncio.wait_for(asyncio.Future(), 60)
    await save()


async def until_cancelled():
    with suppress(asyncio.CancelledError):
        await repeat(asyncio_timeout)


async def until_uncancelled():
    try:
        await repeat(sleep)
    except asyncio.CancelledError:
        asyncio.current_task().uncancel()


async def in_the_same_loop(save, serve=until_cancelled):
    for phase in serve, save:
        await phase()


async def after_uncancel(save):
    await in_the_same_loop(save, until_uncancelled)


async def in_a_child(save):
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(in_the_same_loop(save))


@pytest.mark.parametrize(
    "work",
    [
        in_finally,
        after_wait_for_gather,
        after_wait_for_future,
        in_the_same_loop,
        after_uncancel,
        in_a_child,
    ],
)
@gossip.sim.test(seeds=1)
async def test_a_block_that_has_seen_the_cancellation_finishes_its_clean_up(world, caplog, work):
    saved = []

    async def save():
        for row in range(40):
            await asyncio.sleep(0.1)
            saved.append(row)

    ended = await pause_leaders(world, lambda: work(save))
    await asyncio.sleep(10)
    assert (len(saved), len(ended)) == (5 * 40, 5)
    assert not warnings(caplog)


@gossip.sim.test(seeds=1)
async def test_a_block_that_goes_on_is_logged_once(world, caplog):
    await pause_leaders(world, lambda: in_the_same_loop(asyncio.Future))
    await asyncio.sleep(30)
    text = "the lead of 'job-%d' was lost 5 s ago, but its block still runs: another may lead"
    assert sorted(warnings(caplog)) == [text % number for number in range(5)]


@pytest.mark.parametrize(("seconds", "lines"), [(5, 0), (8, 1)])
@gossip.sim.test(seeds=1)
async def test_synchronous_code_that_outlasts_its_lead_is_logged_without_an_error(
    world, caplog, monkeypatch, seconds, lines
):
    now = session.now
    async with sole_voter("a") as group, group.lead("migration"):
        monkeypatch.setattr(session, "now", lambda: now() + seconds)
    assert caplog.text.count("the lead of 'migration' expired before its block ended") == lines


@gossip.sim.test(seeds=1)
async def test_a_timeout_blames_another_holder_only_if_there_is_one(world):
    async with sole_voter("a") as group:
        for timeout, text in (0, "^timeout=0 leaves no time"), (1e-6, "^the group did not answer"):
            with pytest.raises(gossip.TimeoutExpired, match=text):
                await group.lead("job", timeout=timeout).__aenter__()
        async with group.lead("job", timeout=1):
            with pytest.raises(gossip.TimeoutExpired, match=r"^somebody else led 'job' for 1 s"):
                await group.lead("job", timeout=1).__aenter__()


@gossip.sim.test(seeds=1)
async def test_tasks_of_a_task_group_around_the_block_are_not_cancelled(world):
    others = []

    async def program(name):
        async with sole_voter(name) as group, asyncio.TaskGroup() as tasks:
            for _ in range(5):
                others.append(tasks.create_task(repeat(asyncio_timeout)))
                await asyncio.sleep(0.37)
            with pytest.raises(LeadLost):
                async with group.lead("job"):
                    await in_the_same_loop(sleep)

    host = await world.run(program, "a")
    await asyncio.sleep(10)
    world.block_loop(host, 9)
    await asyncio.sleep(20)
    assert [each.done() for each in others] == [False] * 5
