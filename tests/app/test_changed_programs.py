"""Entries through deploys that change their class, or rename a function or the app."""

import asyncio
import threading
from dataclasses import dataclass, field
from functools import partial
from uuid import UUID, uuid4

import pydantic
import pytest

import gossip
import gossip.sim
from gossip._app.values.codec import Codec
from gossip._store.model import model_at
from tests.app.counters import (
    KEYS,
    SPACE,
    URL,
    count,
    counter,
    each_is,
    entries,
    problems,
    program,
    replace,
    restart,
)
from tests.app.pool import Pool, on

once = gossip.sim.test(seeds=1)


@dataclass
class Ticket:
    rides: int

    def __post_init__(self):
        self.lock = threading.Lock()
        if self.rides < 1:
            raise ValueError("a new ticket has a ride")


class TicketModel(pydantic.BaseModel):
    rides: int

    def model_post_init(self, context):
        Ticket(self.rides)


@pydantic.dataclasses.dataclass
class ValidatedTicket:
    rides: int = pydantic.Field(gt=0)


@pytest.mark.parametrize("kind", [Ticket, TicketModel, ValidatedTicket])
def test_a_constructor_refuses_an_argument_but_no_entry(kind, caplog):
    used_up = kind(rides=1)
    used_up.rides = 0
    argument, entry = Codec(kind, "it"), Codec(kind, "it", private=True)
    with pytest.raises(gossip.WrongTypeError):
        argument.decode(argument.encode(used_up))
    copy = entry.decode(entry.encode(used_up))
    assert (copy, vars(copy).keys()) == (used_up, vars(used_up).keys())
    assert f"the constructor of {kind.__name__} raises" in caplog.text


@dataclass
class Account:
    name: str


@dataclass
class AccountWithKey:
    name: str
    api_key: UUID = field(default_factory=uuid4)


@dataclass
class AccountWithLongNote:
    name: str
    note: str = "x" * 100
    tags: list[str] = field(default_factory=list)


class AccountModel(pydantic.BaseModel):
    name: str


class AccountModelWithKey(AccountModel):
    api_key: UUID = pydantic.Field(default_factory=uuid4)


@pytest.mark.parametrize("key", ["k", None], ids=["at_owner", "at"])
@pytest.mark.parametrize(
    ("old", "new"), [(Account, AccountWithKey), (AccountModel, AccountModelWithKey)]
)
@once
async def test_the_default_of_an_added_field_is_saved_before_a_call_returns_it(
    world, old, new, key
):
    pool = Pool(world, partial(program, values=new))
    [worker] = await pool.add(1, partial(program, values=old))
    await worker.run(lambda d: d.update(k=old(name="ada")))
    first = await (await replace(pool, None)).run(lambda d: d["k"].api_key, key)
    worker, other = await restart(pool)
    await pool.stop(other)
    assert await worker.run(lambda d: d["k"].api_key) == first


@pytest.mark.parametrize("kind", [Account, AccountWithLongNote])
@once
async def test_a_read_by_a_version_with_other_fields_and_constant_defaults_writes_nothing(
    world, kind
):
    pool = Pool(world, partial(program, values=AccountWithKey))
    [worker] = await pool.add()
    await worker.run(lambda d: d.update(k=AccountWithKey("ada")))
    rows = model_at(URL).rows(SPACE)
    removed = ["api_key"] if kind is AccountWithLongNote else []
    worker = await replace(pool, partial(program, values=kind, removed=removed))
    for key in "k", None:
        assert await worker.run(lambda d: d["k"], key) == repr(kind("ada"))
    assert model_at(URL).rows(SPACE) == rows


@pytest.mark.parametrize("new_names", [["count", "new"], ["count", "more", "new"]])
@once
async def test_with_a_store_each_version_can_call_the_function_that_the_other_lacks(
    world, new_names
):
    pool = Pool(world, partial(counter, names=["count", "old"]))
    old, _ = await pool.add(2)
    new, _ = await pool.add(2, partial(counter, names=new_names))
    for number, worker in enumerate([old, new, old, new], 1):
        assert await count(worker) == [number] * len(KEYS)
    await asyncio.sleep(1)
    assert (sum(len(each.views) for each in pool.workers.values()), problems(pool)) == (40, "")


@once
async def test_without_a_store_a_call_of_a_renamed_function_waits_only_for_a_quick_deploy(world):
    pool = Pool(world, partial(counter, store=None, names=["count", "old"]))
    [old] = await pool.add()
    [new] = await pool.add(1, partial(counter, store=None, names=["count", "new"]))
    await asyncio.sleep(5)
    began = world.now
    with pytest.raises(gossip.UnavailableError, match="rename a function in two deploys"):
        await count(new)
    assert world.now < began + 1
    [newer] = await pool.add(1, partial(counter, store=None, names=["count", "newer"]))
    calls = asyncio.ensure_future(count(newer, by=0))
    await asyncio.sleep(1)
    await pool.stop(old, new)
    assert len(await calls) == len(KEYS)


@pytest.mark.parametrize("new_names", [["kept"], ["new", "kept"]], ids=["removed", "renamed"])
@pytest.mark.parametrize("store", [None, URL], ids=["memory", "store"])
@once
async def test_the_entries_reach_a_version_that_lacks_the_first_function(world, store, new_names):
    pool = Pool(world, partial(counter, store=store, names=["count", "kept"]))
    await count((await pool.add())[0])
    await replace(pool, partial(counter, store=store, names=new_names))
    await asyncio.sleep(1)
    assert entries(pool) == each_is(1)


@once
async def test_a_new_worker_does_not_write_the_added_field_of_another_workers_entry(world):
    def declare(app, worker, kind):
        program(app, worker, values=kind)
        worker.entries.update({key: kind("ada") for key in KEYS})

    pool = Pool(world, partial(declare, kind=AccountWithKey))
    [old] = await pool.add(1, partial(declare, kind=Account))
    await asyncio.sleep(1)
    before = model_at(URL).rows(SPACE)
    await pool.add()
    await asyncio.sleep(1)
    after = model_at(URL).rows(SPACE)
    assert {before[key.encode()] == after[key.encode()] for key in old.entries} == {True}


@pytest.mark.parametrize(("names", "mentions"), [(["count"], 1), (["other"], 0)])
@once
async def test_the_rows_of_a_renamed_app_are_mentioned_at_its_first_start(
    world, caplog, names, mentions
):
    def renamed(app, worker):
        worker.app = gossip.App("renamed")
        counter(worker.app, worker, names=names)

    pool = Pool(world, counter)
    await count((await pool.add())[0], "a")
    for _ in range(2):
        worker, _ = await restart(pool, renamed)
        await on(worker, worker.count.at_owner("a"))
    assert sum(f"an app test, in {SPACE}." in each for each in caplog.messages) == mentions
