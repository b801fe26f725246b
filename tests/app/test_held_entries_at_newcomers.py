"""The entries that a stop still holds reach an owner with a store, or one that starts very late."""

import asyncio
import time
from functools import partial

import pytest

import gossip
from gossip._app.entries.mover import Mover
from tests.app.pool import Pool, on, story_test

GAMES = [f"game{number}" for number in range(12)]
STORE = "postgresql://db/site"


def games(app, worker, *, store="", initial=()):
    worker.settings = {"drain_timeout": 20, "store": store}
    moves = gossip.Entries[str, list[str]]({game: ["initial"] for game in initial})
    function = app.function(handover=moves, serial=False, timeout=90)

    @function
    async def play(game: str, move: str) -> list[str]:
        moves[game] = [*moves.get(game, []), move]
        return moves[game]

    @function
    def think(game: str, until: float, then: str) -> None:
        time.sleep(until - time.time())
        if then == "resign":
            del moves[game]
        else:
            moves[game] = [*moves[game], then]

    @function
    async def look(game: str) -> list[str] | None:
        return moves.get(game)

    vars(worker).update(locals())


class Stop:
    """The first worker has all games, and has begun to stop. Its calls end at the given seconds."""

    @classmethod
    async def begin(cls, world, calls, successor=None):
        self = cls()
        world.network(delay=(0.01, 0.011))
        self.pool = Pool(world, games)
        [old] = await self.pool.add()
        [self.client] = await self.pool.add(serve=False)
        await self.each("play", "opening")
        self._begins_at = time.time() + 5
        self.calls = [self.each("think", self._begins_at + at, then) for at, then in calls]
        await asyncio.sleep(0.1)
        [self.successor] = await self.pool.add(1, successor)
        await self.until(0)
        self.stop = asyncio.create_task(self.pool.stop(old))
        return self

    def each(self, name, *arguments):
        function = getattr(self.client, name)
        calls = (on(self.client, function.at_owner(game, *arguments)) for game in GAMES)
        return asyncio.gather(*calls, return_exceptions=True)

    async def until(self, seconds):
        await asyncio.sleep(self._begins_at + seconds - time.time())

    async def entries(self):
        await asyncio.gather(self.stop, *self.calls)
        await asyncio.sleep(5)
        return await self.each("look")


def for_all(entry):
    return [entry] * len(GAMES)


@pytest.mark.parametrize("initial", [(), GAMES], ids=["empty", "initial entries"])
@pytest.mark.parametrize("seconds", [19.5, 30], ids=["waiting calls", "later calls"])
@story_test()
async def test_an_owner_with_a_store_gets_the_entry_of_a_call_that_outlasts_the_stop(
    world, caplog, seconds, initial
):
    stop = await Stop.begin(world, [(60, "late")], partial(games, store=STORE, initial=initial))
    await stop.until(seconds)
    assert await stop.each("play", "next") == for_all(["opening", "next"])
    assert await stop.entries() == for_all(["opening", "next"])
    assert f"has sent {len(GAMES)} entries" in caplog.text
    assert "no member took over" not in caplog.text


@pytest.mark.parametrize("store", ["", STORE], ids=["memory", "store"])
@pytest.mark.parametrize("seconds", [19.9, 19.95, 19.97])
@story_test()
async def test_a_copy_that_is_passed_on_replaces_an_initial_entry(world, seconds, store):
    stop = await Stop.begin(world, [(60, "late")])
    await stop.until(seconds)
    await stop.pool.add(1, partial(games, store=store, initial=GAMES))
    assert await stop.entries() == for_all(["opening"])


@pytest.mark.parametrize("newcomers", [1, 3])
@pytest.mark.parametrize("store", ["", STORE], ids=["memory", "store"])
@pytest.mark.parametrize("then", ["late", "resign"])
@story_test()
async def test_a_copy_that_is_passed_on_gives_way_to_a_later_change(
    world, caplog, then, store, newcomers
):
    stop = await Stop.begin(world, [(19.7, then)])
    await stop.until(19.1)
    await stop.pool.add(newcomers, partial(games, store=store))
    assert await stop.calls[0] == for_all(None)
    assert await stop.entries() == for_all(None if then == "resign" else ["opening", then])
    assert "outdated" not in caplog.text


@pytest.mark.parametrize("then", ["late", "resign"])
@story_test()
async def test_a_copy_that_is_passed_on_late_does_not_replace_a_later_copy(
    world, monkeypatch, then
):
    transfer = Mover._transfer

    async def transfer_late(*arguments):
        await asyncio.sleep(2)
        await transfer(*arguments)

    stop = await Stop.begin(world, [(19.6, then)] + [(60, "never")] * (then == "late"))
    await stop.until(19.1)
    monkeypatch.setattr(Mover, "_transfer", transfer_late)
    await stop.pool.add()
    assert await stop.calls[0] == for_all(None)
    assert await stop.entries() == for_all(None if then == "resign" else ["opening", then])


@story_test()
async def test_the_row_of_a_copy_is_an_ordinary_row_after_the_stop(world, caplog):
    stop = await Stop.begin(world, [(60, "late")])
    await stop.until(19.97)
    await stop.pool.add(1, partial(games, store=STORE))
    await asyncio.gather(stop.stop, *stop.calls)
    await stop.pool.add(1, partial(games, store=STORE))
    stranger = stop.pool.start(partial(games, initial=GAMES), seeds=())
    await world.until(lambda: stranger.name in stop.pool.workers)
    assert await stop.entries() == for_all(["opening"])
