"""An app takes exactly as much as docs/limits.md says, and no more."""

import asyncio
import time
from contextlib import ExitStack

import pytest

import gossip
import gossip.sim
from tests.app.pool import Pool, on
from tests.support.stated_limits import stated

BYTES_HEAD = stated("`bytes` take up to {} more")
CALL_HEAD = 3
"""What the encoding of a call adds to its only argument: a pair of a list and an empty map."""
ENTRY_HEAD = 1 + 2 + BYTES_HEAD
"""What the encoding of an entry adds to its value: a pair, the key "k", and the value's head."""


def declare(app, worker):
    worker.blobs = blobs = gossip.Entries[str, bytes]()
    worker.open = asyncio.Event()

    @app.function(handover=blobs, serial=True, timeout=100)
    async def put(key: str, size: int) -> None:
        blobs[key] = bytes(size)

    @app.function()
    async def length(data: bytes) -> int:
        return len(data)

    @app.function()
    async def zeros(size: int) -> bytes:
        return bytes(size)

    @app.function(concurrency=10_000, timeout=100)
    async def wait() -> None:
        await worker.open.wait()

    @app.function(handover=blobs, serial=True, timeout=100)
    async def wait_in_turn(key: str) -> None:
        await worker.open.wait()

    @app.function(concurrency=1, timeout=100)
    async def wait_alone(data: bytes) -> None:
        await worker.open.wait()

    @app.cache(ttl=60)
    async def pages(key: int) -> int:
        await worker.open.wait()
        return key

    vars(worker).update(put=put, length=length, zeros=zeros, wait=wait, pages=pages)
    vars(worker).update(wait_in_turn=wait_in_turn, wait_alone=wait_alone)
    worker.online = app.presence("online")


def waiting(worker, function):
    return worker.node.stats().apps["test"]["function"][function]["waiting"]


@gossip.sim.test(seeds=1)
async def test_the_longest_key_of_a_call(world):
    [a] = await Pool(world, declare).add()
    most = stated("key of a call or a cache | {} bytes")
    await on(a, a.put.at_owner("k" * most, 0))
    with pytest.raises(gossip.ArgumentError):
        await on(a, a.put.at_owner("k" * (most + 1), 0))


@gossip.sim.test(seeds=1)
async def test_the_largest_arguments_and_the_largest_result(world):
    a, b = await Pool(world, declare).add(2)
    result = stated("or a result | {} as encoded") - BYTES_HEAD
    argument = result - CALL_HEAD
    assert await on(a, a.length.at(b.name, bytes(argument))) == argument
    with pytest.raises(gossip.ArgumentError):
        await on(a, a.length.at(b.name, bytes(argument + 1)))
    assert await on(a, a.zeros.at(b.name, result)) == bytes(result)
    with pytest.raises(gossip.RemoteError):
        await on(a, a.zeros.at(b.name, result + 1))


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_the_largest_entry_that_moves(world):
    pool = Pool(world, declare)
    [old] = await pool.add()
    size = stated("`handover` | {} as encoded") - ENTRY_HEAD
    with pytest.raises(gossip.RemoteError, match="cannot move"):
        await on(old, old.put.at_owner("k", size + 1))
    await on(old, old.put.at_owner("k", size))
    [new] = await pool.add()
    await pool.stop(old)
    assert [*map(len, new.blobs.local.values())] == [size]


@pytest.mark.parametrize(("excess", "warns"), [(0, False), (1, True)])
@gossip.sim.test(seeds=1)
async def test_the_largest_entry_without_a_warning(world, caplog, excess, warns):
    [a] = await Pool(world, declare).add()
    await on(a, a.put.at_owner("k", stated("a warning above {}. A") - ENTRY_HEAD + excess))
    assert ("has a large entry" in caplog.text) == warns


@gossip.sim.test(seeds=1)
async def test_the_largest_entry_in_a_store(world):
    def with_store(app, worker):
        worker.settings["store"] = "postgresql://db/site"
        declare(app, worker)

    [a] = await Pool(world, with_store).add()
    most = stated("in a store | {}, less") - stated("MiB, less {} bytes |") - ENTRY_HEAD
    await on(a, a.put.at_owner("k", most))
    with pytest.raises(gossip.RequestError):
        await on(a, a.put.at_owner("k", most + 1))


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_the_most_calls_of_a_function(world):
    owner, caller = await Pool(world, declare).add(2)
    most = stated("in one member | {}; 128")
    calls = [on(caller, caller.wait.at(owner.name)) for _ in range(most)]
    await asyncio.sleep(1)
    with pytest.raises(gossip.UnavailableError, match="already has"):
        await on(owner, owner.wait.at(owner.name))
    owner.open.set()
    await asyncio.gather(*calls)


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_nested_calls_that_can_borrow_have_twice_the_limit(world):
    def with_nested_calls(app, worker):
        declare(app, worker)

        @app.function(timeout=100)
        async def page(lends: bool) -> None:
            await (worker.wait.at(worker.name) if lends else worker.open.wait())

        @app.function(timeout=100)
        async def count_refusals(owner: str, count: int) -> int:
            calls = (page.at(owner, False) for _ in range(count))
            results = await asyncio.gather(*calls, return_exceptions=True)
            return sum(isinstance(each, gossip.UnavailableError) for each in results)

        worker.page, worker.count_refusals = page, count_refusals

    # One caller would keep most of the calls to itself.
    owner, *callers = await Pool(world, with_nested_calls).add(21)
    share = 2 * stated("in one member | {}; 128") // len(callers)
    lender = on(owner, owner.page.at(owner.name, True))  # the call that makes it one too many
    await asyncio.sleep(0.1)
    counts = [on(each, each.count_refusals.at(each.name, owner.name, share)) for each in callers]
    await asyncio.sleep(1)
    owner.open.set()
    await lender
    assert sum(await asyncio.gather(*counts)) == 1


@pytest.mark.slow
@pytest.mark.parametrize("excess", [0, 1])
@gossip.sim.test(seeds=1)
async def test_the_most_bytes_of_waiting_arguments(world, excess):
    owner, *callers = await Pool(world, declare).add(9)
    count = stated("; {} of waiting arguments") >> 21
    size = (1 << 21) - BYTES_HEAD - CALL_HEAD
    calls = [on(owner, owner.wait_alone.at(owner.name, b""))]
    await asyncio.sleep(0.1)
    for number in range(count):  # one caller would keep most of them to itself
        caller, data = callers[number % len(callers)], bytes(size + (excess if number == 0 else 0))
        calls.append(on(caller, caller.wait_alone.at(owner.name, data)))
    await asyncio.sleep(2)
    assert waiting(owner, "wait_alone") == count - excess
    owner.open.set()
    await asyncio.gather(*calls)


@gossip.sim.test(seeds=1)
async def test_the_most_unanswered_serial_calls_for_a_key(world):
    [a] = await Pool(world, declare).add()
    most = stated("of one caller for one key | {} |")
    calls = [on(a, a.wait_in_turn.at_owner("k")) for _ in range(most + 1)]
    await asyncio.sleep(1)
    assert 1 + waiting(a, "wait_in_turn") == most
    a.open.set()
    await asyncio.gather(*calls)


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_the_most_keys_that_a_cache_loads(world):
    [a] = await Pool(world, declare).add()
    most = stated("loads at a time | {}, on")
    loads = [on(a, a.pages.get(key)) for key in range(most)]
    await asyncio.sleep(1)
    with pytest.raises(gossip.NoRoomError):
        await on(a, a.pages.get(most))
    a.open.set()
    assert await asyncio.gather(*loads) == [*range(most)]


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_the_fewest_and_the_most_threads_of_a_cache(world):
    fewest, most = stated(", on {} to"), stated(" to {} threads")
    begun = []

    def with_plain_loads(app, worker):
        @app.cache(ttl=60, timeout=100)
        def pages(key: int) -> int:
            begun.append(key)
            time.sleep(80)
            return key

        worker.pages = pages

    [a] = await Pool(world, with_plain_loads).add()
    loads = [on(a, a.pages.get(key)) for key in range(most + 1)]
    await asyncio.sleep(1)
    assert len(begun) == fewest
    await asyncio.sleep(75)
    assert len(begun) == most
    await asyncio.gather(*loads, return_exceptions=True)


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_the_most_presence_entries(world):
    [a] = await Pool(world, declare).add()

    async def track():
        with ExitStack() as stack:
            for number in range(stated("presence entries of one member | {} |")):
                stack.enter_context(a.online.track("room", str(number)))
            with pytest.raises(gossip.NoRoomError):
                stack.enter_context(a.online.track("room", "more"))

    await on(a, track())


def test_the_most_keys_in_the_list_of_a_task():
    async def poll(key: int) -> None: ...

    most = stated("(tasks.md) | {} |")
    gossip.App("test").task(keys=range(most))(poll)
    with pytest.raises(gossip.ArgumentError):
        gossip.App("test").task(keys=range(most + 1))(poll)


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_the_most_keys_for_which_a_member_runs_a_task(world):
    most, running = stated("by default {}, or"), set()

    def with_task(app, worker):
        @app.task(keys=range(most + 1))
        async def poll(key: int) -> None:
            running.add(key)
            await asyncio.Event().wait()

    [a] = await Pool(world, with_task).add()
    await world.until(lambda: any(f"{most:,} keys" in each.text for each in a.node.problems()))
    assert len(running) == most
