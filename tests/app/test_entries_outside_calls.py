"""Entries that are read or changed by other code than an `at_owner` call for their key."""

import asyncio
import functools
from collections import defaultdict
from dataclasses import dataclass, field
from functools import partial
from types import SimpleNamespace

import pytest

import gossip
import gossip.sim
from gossip._app.entries.stored.cache import RowCache
from gossip._app.entries.usage import used_by
from gossip._store.model import model_at
from tests.app.counters import KEYS, URL, problems, program, replace, restart, stored
from tests.app.modules import module
from tests.app.pool import Pool, on

once = gossip.sim.test(seeds=1)


@dataclass
class Room:
    lines: list[str] = field(default_factory=list)


def chat(app, worker, *, store=URL, make=dict, initial=()):
    worker.settings, rooms = {"store": store}, make()
    rooms.update({room: Room(["welcome"]) for room in initial})
    function = app.function(handover=rooms, handover_type=dict[str, Room], serial=False)

    @function
    async def say(room: str, seconds: float = 0) -> int:
        rooms.setdefault(room, Room()).lines.append("hi")
        await asyncio.sleep(seconds)
        return len(rooms.get(room, Room()).lines)

    @function
    async def say_in(names: list[str]) -> None:
        rooms.update({room: Room(["hi"]) for room in names})

    @function
    async def size(room: str, seconds: float = 0) -> int:
        count = len((rooms[room] if make is not dict else rooms.setdefault(room, Room())).lines)
        await asyncio.sleep(seconds)
        return count

    def state():  # `at_owner` refuses a function without `handover=` only if it names the dict
        return worker

    @app.function()
    async def total(key: str = "") -> int:
        return sum(len(room.lines) for room in state().rooms.values())

    @app.function()
    async def greet() -> str:
        return "hello"

    vars(worker).update(rooms=rooms, say=say, say_in=say_in, size=size, total=total, greet=greet)


async def owner_and_other(world, declare=chat):
    pool = Pool(world, declare)
    workers = await pool.add(2)
    await on(workers[0], workers[0].say.at_owner("r7"))
    return pool, *sorted(workers, key=lambda worker: "r7" not in worker.rooms)


@pytest.mark.parametrize(("function", "argument"), [("say", "r7"), ("say_in", ["r7"])])
@once
async def test_a_call_raises_if_its_change_in_a_member_that_lacks_the_key_is_discarded(
    world, function, argument
):
    _, owner, other = await owner_and_other(world)
    with pytest.raises(gossip.RequestError, match=f"{owner.name} owns that key: .* at_owner"):
        await on(other, getattr(other, function).at(other.name, argument))
    assert await on(other, other.say.at(owner.name, "r7")) == 2


@pytest.mark.parametrize("make", [dict, partial(defaultdict, Room)], ids=["dict", "defaultdict"])
@pytest.mark.parametrize("store", [None, URL], ids=["memory", "store"])
@once
async def test_a_read_that_makes_a_blank_entry_neither_raises_nor_replaces_one(world, store, make):
    pool, owner, other = await owner_and_other(world, partial(chat, store=store, make=make))
    assert await on(other, other.size.at_all("r7")) == {owner.name: 1, other.name: 0}
    await pool.stop(owner)
    assert await on(other, other.size.at_owner("r7")) == 1


@once
async def test_of_two_overlapping_calls_only_the_one_that_loses_its_change_raises(world):
    _, _, other = await owner_and_other(world)
    calls = other.size.at(other.name, "r8", 0.5), other.say.at(other.name, "r7", 1)
    read, write = await asyncio.gather(*(on(other, each) for each in calls), return_exceptions=True)
    assert (read, type(write)) == (0, gossip.RequestError)


@once
async def test_a_read_does_not_raise_for_what_a_keyed_call_has_changed_elsewhere(world):
    _, _, other = await owner_and_other(world)
    other.rooms["r7"] = Room(["lost"])
    assert await on(other, other.size.at(other.name, "r7")) == 1
    await asyncio.sleep(1)
    read = on(other, other.size.at(other.name, "r8", 0.5))
    await asyncio.sleep(0.1)
    await asyncio.gather(*(on(other, other.say.at_owner(key)) for key in KEYS))
    other.rooms["r7"] = Room(["lost"])
    assert await read == 0


@pytest.mark.parametrize("seconds", [0, 3])
@once
async def test_a_read_in_a_newcomer_does_not_replace_the_entry_that_it_waits_for(world, seconds):
    pool = Pool(world, partial(chat, store=None))
    [old] = await pool.add()
    calls = asyncio.gather(*(on(old, old.say.at_owner(key, 5)) for key in KEYS))
    [new] = await pool.add()
    await asyncio.gather(calls, *(on(new, new.size.at(new.name, key, seconds)) for key in KEYS))
    assert {await on(new, new.size.at_owner(key)) for key in KEYS} == {1}


@once
async def test_without_a_store_a_change_in_a_member_that_lacks_the_key_is_reported(world):
    pool, _, other = await owner_and_other(world, partial(chat, store=None))
    await on(other, other.say.at(other.name, "r7"))
    assert "under 'r7', which another member owns" in problems(pool)


@once
async def test_a_change_of_a_second_key_is_saved_and_logged_within_minutes(world, caplog):
    [worker] = await Pool(world, program).add()
    for key in "ab":
        await worker.run(lambda d, key=key: d.update({key: 100}), key)
    await asyncio.sleep(120)
    assert "finds a change" not in caplog.text
    await worker.run(lambda d: d.update(a=40, b=160), "a")
    await world.until(lambda: stored() == [("a", 40), ("b", 160)], within=120)
    assert "finds a change of the entry b'b'" in caplog.text


@pytest.mark.parametrize("how", ["at_all", "at_owner"])
@once
async def test_a_function_without_handover_waits_for_the_entries_and_compares_none(
    world, monkeypatch, how
):
    pool = Pool(world, chat)
    [old] = await pool.add()
    await asyncio.gather(*(on(old, old.say.at_owner(key)) for key in KEYS))
    await pool.add(serve=False)
    await pool.stop(old)
    model_at(URL).latency = 0.5
    [new] = await pool.add()
    began = world.now
    assert (await on(new, new.greet.at(new.name)), new.rooms) == ("hello", {})
    assert world.now < began + 0.1
    total = await on(new, getattr(new.total, how)("k"))
    assert total in (len(KEYS), {new.name: len(KEYS)})
    monkeypatch.setattr(RowCache, "_encode", None)
    model_at(URL).fail("down")
    await asyncio.sleep(5)
    assert await on(new, getattr(new.total, how)("k")) == total
    monkeypatch.undo()


@once
async def test_a_report_counts_each_initial_entry_once_right_after_the_start(world):
    pool = Pool(world, partial(chat, initial=KEYS))
    await pool.add()
    model_at(URL).latency = 0.1
    worker, _ = await restart(pool)
    assert sum((await on(worker, worker.total.at_all())).values()) == len(KEYS)


def chat_with_history(app, worker):
    chat(app, worker)

    @app.function(timeout=2)
    async def history(room: str) -> list[str]:
        return (lambda: worker)().rooms.get(room, Room()).lines

    worker.history = lambda room: on(worker, history.at_owner(room))


@pytest.mark.parametrize("rejects", [True, False], ids=["refuses", "hangs"])
@once
async def test_while_the_store_fails_a_reader_needs_only_the_entry_of_its_key(world, rejects):
    [worker] = await Pool(world, chat_with_history).add()
    for room in "loaded", "dropped":
        await on(worker, worker.say.at_owner(room))
    world.block_store(worker.host, rejects=rejects)
    with pytest.raises(gossip.RequestError):
        await on(worker, worker.say.at_owner("dropped"))
    for _ in range(3):
        assert await worker.history("loaded") == ["hi"]
        assert await worker.history("unused") == []
        with pytest.raises(gossip.UnavailableError, match="cannot load its entries"):
            await worker.history("dropped")
        await asyncio.sleep(3)


@pytest.mark.parametrize("rejects", [True, False], ids=["refuses", "hangs"])
@once
async def test_a_reader_goes_on_while_the_entries_of_a_lost_worker_cannot_be_loaded(world, rejects):
    pool, owner, other = await owner_and_other(world, chat_with_history)
    await asyncio.gather(*(on(other, other.say.at_owner(key)) for key in KEYS))
    lost = next(iter(other.rooms))
    await asyncio.sleep(1)
    world.block_store(owner.host, rejects=rejects)
    pool.kill(other)
    for _ in range(4):
        assert await owner.history("r7") == ["hi"]
        with pytest.raises((gossip.UnavailableError, gossip.RequestError)):
            await owner.history(lost)
        await asyncio.sleep(1)


@once
async def test_a_call_whose_entry_is_loaded_waits_for_the_others_while_the_store_works(world):
    pool, owner, other = await owner_and_other(world)
    await asyncio.gather(*(on(other, other.say.at_owner(key)) for key in KEYS))
    model_at(URL).latency = 0.6
    pool.kill(other)
    await world.until(lambda: len(owner.node.alive()) == 1, step=0.01)
    assert await on(owner, owner.total.at_owner("r7")) == len(KEYS) + 1


@once
async def test_only_the_functions_that_use_a_dict_fail_while_it_cannot_be_loaded(world):
    pool, owner, other = await owner_and_other(world)
    model_at(URL).fail("down")
    pool.kill(owner)
    await asyncio.sleep(2)
    assert await on(other, other.greet.at(other.name)) == "hello"
    with pytest.raises(gossip.UnavailableError, match="cannot load its entries"):
        await on(other, other.total.at(other.name))
    model_at(URL).heal()
    worker = await replace(pool, chat)
    assert await on(worker, worker.total.at(worker.name)) == 1


STATE = """
import functools, gossip
rooms, others = {}, {}
table = {"rooms": rooms}
class Site:
    def __init__(self): self.rooms, self.others = rooms, others
    @property
    def size(self): return len(self.rooms)
    def unrelated(self): return len(self.others)
site = Site()
def count(site=site): return site.size
@functools.cache
def cached(): return len(rooms)
@gossip.App("a").function(handover=rooms, serial=False)
def remote(key): return rooms[key]
"""


@pytest.mark.parametrize(
    ("body", "is_found"),
    [
        ("len(state.rooms)", True),
        ("[len(state.table['rooms']) for _ in ()]", True),
        ("state.site.size", True),
        ("state.count()", True),
        ("state.Site()", True),
        ("state.cached()", True),
        ("state.remote.__wrapped__('a')", True),
        ("from state import rooms", True),
        ("state.site.unrelated()", False),
        ("state.remote.at_owner('a')", False),
        ("{'rooms': len(state.others)}", False),
        ("(lambda order: order.rooms)(state.others)", False),
        ("asyncio.sleep(len(state.others))", False),
    ],
)
def test_a_function_is_known_to_use_a_dict_by_the_names_in_its_code(monkeypatch, body, is_found):
    state = module(monkeypatch, "state", STATE)
    main = module(monkeypatch, "main", f"import asyncio, state\ndef report(): {body}")
    decorated = functools.wraps(main.report)(partial(lambda code: code(), main.report))
    assert [id(state.rooms) in used_by(each) for each in (main.report, decorated)] == [is_found] * 2


def test_the_search_for_a_dict_runs_no_code_of_a_proxy():
    class Proxy:
        def __getattribute__(self, name):
            raise AssertionError(name)

    holder = SimpleNamespace(proxy=Proxy())
    assert id(holder.proxy) in used_by(lambda: holder.proxy.rooms)


@pytest.mark.parametrize("beside_calls", [False, True])
@once
async def test_a_reset_that_collides_with_another_member_raises(world, beside_calls):
    def declare(app, worker):
        chat(app, worker)
        rooms = worker.rooms

        @app.function(handover=rooms, handover_type=dict[str, Room], serial=False)
        async def reset() -> None:
            rooms.update({room: Room() for room in rooms if room == "r7"})
            await asyncio.sleep(0.5)

        worker.reset = reset

    _, owner, other = await owner_and_other(world, declare)
    world.partition([], [other.host])
    await world.until(lambda: len(owner.node.alive()) == len(other.node.alive()) == 1, within=200)
    await asyncio.sleep(10)
    calls = [on(owner, owner.say.at_owner("r8", 0.2))] if beside_calls else []
    reset = on(owner, owner.reset.at_all())
    await asyncio.sleep(0.1)
    assert await on(other, other.say.at_owner("r7")) == 2
    assert "another member has changed" in str((await reset)[owner.name])
    await asyncio.gather(*calls)
