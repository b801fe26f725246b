"""A version is refused if it, or a worker that stays, would read defaults instead of values."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._app.entries.schemas import Schemas
from gossip._app.values.schema import Shape, is_same, schema_of
from tests.app.counters import URL
from tests.app.versions import ITEMS, Deploys, shop, with_and_without_store

once = gossip.sim.test(seeds=1)
TYPES = """from collections import Counter
from dataclasses import dataclass
from typing_extensions import TypedDict
@dataclass
class Stats: score: int = 0
class Keys(TypedDict, total=False): score: int
"""


def having(annotation, removed=()):
    fields = f"{ITEMS}; it: {annotation} | None = None"
    return shop(types=TYPES, fields=fields, writes=f"carts, removed={[*removed]}")


def renamed(name):
    aliases = "AliasChoices('items', 'lines')"
    fields = f"{name}: list[int] = Field([], validation_alias={aliases})"
    return shop(fields=fields, put=f"cart.{name}.append(n)", get=f"cart.{name}")


async def running(world, store, source):
    deploys = Deploys(world, store)
    await deploys.start(source, 2)
    await deploys.fill()
    return deploys


@with_and_without_store
@once
async def test_a_field_is_renamed_only_after_the_running_workers_know_its_new_name(world, store):
    deploys = await running(world, store, shop())
    with pytest.raises(gossip.StateError, match=r"would drop lines.* first deploy it as items"):
        await deploys.start(renamed("lines"))
    await deploys.roll(renamed("items"))
    async with deploys.under_calls():
        await deploys.ship(renamed("items"), renamed("lines"))
    assert not deploys.faults


@once
async def test_a_field_is_renamed_in_one_deploy_if_no_worker_stays(world):
    deploys = await running(world, URL, shop())
    await asyncio.gather(*map(deploys.stop, [*deploys.workers]))
    await deploys.start(renamed("lines"))
    assert not await deploys.check()


@with_and_without_store
@once
async def test_workers_that_are_being_replaced_need_not_know_a_new_name(world, store, monkeypatch):
    status = Schemas.status
    monkeypatch.setattr(Schemas, "status", lambda self: status(self) | {"accepts": False})
    deploys = await running(world, store, shop())
    await deploys.roll(renamed("lines"))
    assert not await deploys.check()


@with_and_without_store
@once
async def test_an_entry_that_was_a_dict_becomes_a_class_only_with_the_option(world, store):
    as_dict = {"entry": "dict[str, list[int]]", "new": "{'items': []}"}
    uses = {"put": "cart['items'].append(n)", "get": "cart['items']"}
    deploys = await running(world, store, shop(**as_dict, **uses))
    with pytest.raises(gossip.StateError, match=r"reads a dict as a class.* removed=\['\*'\]$"):
        await deploys.start(shop())
    assert not await deploys.check()
    await deploys.start(shop(writes="carts, removed=['*']"))


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("dict[str, int]", "Stats"),
        ("list[Counter[str]]", "list[Stats]"),
        ("dict[str, Stats]", "Stats"),
        ("tuple[dict, Stats]", "tuple[Stats, Stats]"),
        ("dict[str, dict[str, int]]", "dict[str, Stats | int]"),
    ],
)
@once
async def test_a_dict_in_a_field_does_not_become_a_class(world, old, new):
    deploys = await running(world, "", having(old))
    with pytest.raises(gossip.StateError, match=r"removed=\['it\.\*'\]$"):
        await deploys.start(having(new))
    await deploys.start(having(new, removed=["it.*"]))


@once
async def test_the_store_remembers_a_dict_after_all_workers_have_stopped(world):
    deploys = await running(world, URL, having("dict[str, int]"))
    await asyncio.gather(*map(deploys.stop, [*deploys.workers]))
    with pytest.raises(gossip.StateError, match="reads a dict as a class"):
        await deploys.start(having("Stats"))


@pytest.mark.parametrize(
    "steps",
    [
        ["dict[str, int]", "dict[str, int] | Stats", "Stats"],
        ["dict[str, int]", "Keys", "Stats"],
        ["Stats", "dict[str, int]", "Counter[str]", "int"],
    ],
    ids=" to ".join,
)
@once
async def test_other_changes_of_a_dict_need_no_option(world, steps):
    deploys = await running(world, URL, having(steps[0]))
    for each in steps[1:]:
        await deploys.roll(having(each))
    assert not await deploys.check()


def test_a_record_that_lacks_the_places_of_dicts_is_of_the_same_version():
    own = schema_of(tuple[str, dict[str, int]])
    assert own[0].dicts == {"": {"/1": True}}
    assert is_same(own, [Shape(*each[:5]) for each in own])
