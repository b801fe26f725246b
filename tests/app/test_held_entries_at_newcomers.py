"""The entries that a stop still holds reach an owner with a store, or one that starts very late."""

import asyncio
import itertools
import time
from functools import partial
from types import SimpleNamespace

import pytest

import gossip
from gossip._app.entries import copies
from gossip._app.entries.copies import Copies
from gossip._app.entries.mover import Mover
from gossip._app.entries.stored.storeless import Storeless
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
    """The first worker has all games, and has begun to stop. Its calls end at the given seconds,
    which may be a function of the game's number."""

    @classmethod
    async def begin(cls, world, calls, successor=None, *, after_rollback=False):
        self = cls()
        world.network(delay=(0.01, 0.011))
        self.pool = Pool(world, games)
        [old] = await self.pool.add(1, partial(games, store=STORE * after_rollback))
        [self.client] = await self.pool.add(serve=False)
        await self.each("play", "opening")
        if after_rollback:
            with_store = old
            [old] = await self.pool.add(1, partial(games, store="off"))
            await self.pool.stop(with_store)
        self._begins_at = time.time() + 5
        self.calls = [self._think(at, then) for at, then in calls]
        await asyncio.sleep(0.1)
        [self.successor] = await self.pool.add(1, successor)
        await self.until(0)
        self.stop = asyncio.create_task(self.pool.stop(old))
        return self

    def _think(self, at, then):
        ends = map(at, range(len(GAMES))) if callable(at) else for_all(at)
        calls = map(
            self.client.think.at_owner, GAMES, (self._begins_at + it for it in ends), for_all(then)
        )
        return asyncio.gather(*(on(self.client, call) for call in calls), return_exceptions=True)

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


@pytest.mark.parametrize("counts", [True, False], ids=["numbered", "one number"])
@pytest.mark.parametrize("then", ["late", "resign"])
@story_test()
async def test_a_copy_that_is_passed_on_late_does_not_replace_a_later_copy(
    world, monkeypatch, then, counts
):
    if not counts:
        monkeypatch.setattr(copies, "itertools", SimpleNamespace(count=itertools.repeat))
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


@story_test()
async def test_a_waiting_call_reads_its_row_only_after_a_slow_store_has_the_last_batch(
    world, monkeypatch
):
    receive = Storeless.receive

    async def receive_slowly(*arguments):
        await asyncio.sleep(0.5)
        await receive(*arguments)

    monkeypatch.setattr(Storeless, "receive", receive_slowly)
    stop = await Stop.begin(world, [(60, "late")], partial(games, store=STORE))
    await stop.until(19.5)
    assert await stop.each("play", "next") == for_all(["opening", "next"])
    await stop.entries()


@pytest.mark.parametrize("seconds", [19.866, 19.874, 19.882, 19.89])
@story_test()
async def test_the_last_batch_is_stored_although_some_keys_have_a_new_owner(world, seconds):
    stop = await Stop.begin(world, [(60, "late")], partial(games, store=STORE))
    await stop.until(seconds)
    [newcomer] = await stop.pool.add(1, partial(games, store=STORE))
    await stop.stop
    await asyncio.sleep(5)
    assert sorted([*newcomer.moves.local, *stop.successor.moves.local]) == sorted(GAMES)
    assert await stop.entries() == for_all(["opening"])


@pytest.mark.parametrize("delay", [0, 0.05], ids=["prompt", "late withdrawal"])
@pytest.mark.parametrize("store", ["", STORE], ids=["memory", "store"])
@story_test()
async def test_a_deletion_stays_at_whatever_moment_the_newcomer_takes_the_key(
    world, monkeypatch, store, delay
):
    request = Copies._request

    async def withdraw_late(self, owner, batch, withdrawn):
        if delay and withdrawn and owner == stop.successor.name:  # it passes the copy on meanwhile
            await asyncio.sleep(delay)
        return await request(self, owner, batch, withdrawn)

    monkeypatch.setattr(Copies, "_request", withdraw_late)
    stop = await Stop.begin(world, [(lambda number: 19.36 + number / 100, "resign")])
    await stop.until(19.3)
    await stop.pool.add(1, partial(games, store=store))
    assert await stop.calls[0] == for_all(None)
    assert await stop.entries() == for_all(None)


@story_test()
async def test_a_copy_replaces_the_row_that_a_rollback_has_left(world, monkeypatch):
    monkeypatch.setattr(Copies, "send_last", lambda _: None)  # as if it had not arrived
    stop = await Stop.begin(world, [(60, "late")], after_rollback=True)
    await stop.until(19.3)
    await stop.pool.add(1, partial(games, store=STORE))
    assert await stop.entries() == for_all(["opening"])


@story_test()
async def test_a_copy_that_comes_back_to_its_first_receiver_is_kept(world, monkeypatch):
    stop = await Stop.begin(world, [(60, "late")])
    await stop.until(19.1)
    monkeypatch.setattr(Copies, "follow_owners", lambda _: None)  # as in a leaver that hangs
    await stop.pool.stop(*await stop.pool.add())
    assert await stop.entries() == for_all(["opening"])
