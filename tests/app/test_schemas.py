"""A version that would drop or misread entries is refused, and ordinary deploys are not."""

import asyncio
import copy
import re

import pytest

import gossip
import gossip.sim
from gossip._app.entries.schemas import Schemas
from gossip._store.location import full_space
from gossip._store.model import model_at
from tests.app.counters import URL
from tests.app.modules import module
from tests.app.pool import on
from tests.app.versions import ITEMS, USERS, Deploys, function, shop, with_and_without_store

once = gossip.sim.test(seeds=1)


def having(fields, types="", removed=(), **parts):
    writes = f"carts, removed={[*removed]}"
    return shop(fields=f"{ITEMS}; {fields}", types=types, writes=writes, **parts)


def roles(names, **parts):
    return having("role: Role = Role(1)", f"Role = enum.Enum('Role', {names!r})", **parts)


def aliased(name, *aliases):
    return having(f"{name}: int = Field(0, validation_alias=AliasChoices{aliases})")


POINTS, BALANCE = having("points: int = 0"), having("balance: int = 0")
RENAMED = shop(add="put", show="view")
UNION = "class A(BaseModel): {}: int = 0\nclass B(BaseModel): size: int = 0; count: int = 0"
PAGE = """from dataclasses import dataclass
from typing import Generic, TypeVar
T = TypeVar("T")
@dataclass
class Page(Generic[T]): count: int; rows: list[T]
@dataclass
class Row: {}: int = 0"""
NESTED = """Land = enum.Enum("Land", [f"L{{n}}" for n in range(600)])
class Place(BaseModel): land: Land; next: "Place | None"; {}: int = 0"""
RENAMES = {
    "points": (POINTS, BALANCE),
    "_secret": (having("_secret: int = 0"), having("_token: int = 0")),
    "A.count": [having("it: A | B | None = None", UNION.format(it)) for it in ("count", "total")],
    "Row.count": [having("it: Page[Row] | None = None", PAGE.format(it)) for it in ("count", "n")],
    "Place.zip": [having("it: list[Place] = []", NESTED.format(it)) for it in ("zip", "code")],
    "Role.USER=2": (roles("GUEST USER"), roles("GUEST ADMIN USER")),
}


async def after(world, store, first, *later):
    deploys = Deploys(world, store)
    await deploys.start(first, 2)
    await deploys.fill()
    for source in later:
        await deploys.roll(source)
    return deploys


async def refusal_of(deploys, source):
    """The option that the error names. The old workers must go on serving."""
    with pytest.raises(gossip.StateError, match="app shop cannot start") as caught:
        await deploys.start(source)
    assert not await deploys.check()
    return re.search(r"removed=\[.*\]|$", str(caught.value))[0]


async def stop_all(deploys):
    await asyncio.gather(*map(deploys.stop, [*deploys.workers]))


@pytest.mark.parametrize(
    "name", [it if it == "points" else pytest.param(it, marks=pytest.mark.slow) for it in RENAMES]
)
@with_and_without_store
@once
async def test_a_rename_is_refused_until_it_has_the_option_that_the_error_names(world, store, name):
    old, new = RENAMES[name]
    deploys = await after(world, store, old)
    option = await refusal_of(deploys, new)
    assert option == f"removed={[name]}"
    await deploys.start(new.replace("removed=[]", option))
    await deploys.start(old)  # an old worker restarts during the deploy
    await deploys.roll(new.replace("removed=[]", option))
    await deploys.roll(new)
    assert not await deploys.check()


@with_and_without_store
@once
async def test_a_renamed_function_is_refused_and_both_names_then_find_the_entries(world, store):
    deploys = await after(world, store, shop())
    assert await refusal_of(deploys, RENAMED) == "removed=['add()']"
    await deploys.roll(shop(add="put", show="view", below=function("add")))
    await deploys.roll(RENAMED)
    assert not await deploys.check()


@with_and_without_store
@once
async def test_a_member_of_an_enum_is_renamed_as_the_error_says(world, store):
    deploys = await after(world, store, roles({"GUEST": 1}))
    with pytest.raises(gossip.StateError, match="keep both names for one deploy"):
        await deploys.start(roles({"VISITOR": 1}))
    await deploys.roll(roles({"VISITOR": 1, "GUEST": 1}))
    await deploys.roll(roles({"VISITOR": 1}))
    assert not await deploys.check()


@with_and_without_store
@once
async def test_a_rollback_by_two_versions_across_a_rename_is_refused(world, store):
    steps = [aliased(name, "points", "balance") for name in ("points", "balance")]
    assert await refusal_of(await after(world, store, POINTS, *steps), POINTS)


@once
async def test_an_alias_must_stay_only_while_rows_may_have_its_name(world):
    steps = [aliased(name, "points", "balance") for name in ("points", "balance", "balance")]
    deploys = await after(world, URL, POINTS, *steps)
    assert await refusal_of(deploys, BALANCE) == "removed=['points']"
    await stop_all(deploys)
    assert not await (await after(world, "", POINTS, *steps, BALANCE)).check()


@with_and_without_store
@once
async def test_the_value_of_a_member_that_was_removed_earlier_is_not_given_away(world, store):
    deploys = await after(world, store, roles("GUEST USER"), roles("GUEST"))
    assert await refusal_of(deploys, roles("GUEST ADMIN")) == "removed=['Role.USER=2']"


@once
async def test_a_name_that_is_listed_as_removed_cannot_be_declared(world):
    with pytest.raises(gossip.StateError, match="lists points in `removed`"):
        await Deploys(world, "").start(having("points: int = 0", removed=["points"]))


@pytest.mark.slow
@with_and_without_store
@once
async def test_additions_removals_renamed_classes_and_withdrawn_canaries_need_nothing(world, store):
    vendor = "class {}(BaseModel): city: str = ''; {}"
    with_vendor = [
        having(f"points: int = 0; to: {name} | None = None", vendor.format(name, more))
        for name, more in [("Address", "fax: str = ''"), ("Address", ""), ("Place", "")]
    ]
    deploys = await after(world, store, shop(), POINTS)
    await deploys.stop(await deploys.start(having("points: int = 0; note: str = ''")))
    for source in POINTS, *with_vendor, POINTS, shop():
        await deploys.roll(source)
    assert not await deploys.check()


@with_and_without_store
@once
async def test_after_a_withdrawn_canary_the_version_that_runs_counts(world, store):
    deploys = await after(world, store, POINTS)
    await deploys.stop(await deploys.start(shop()))
    assert await refusal_of(deploys, BALANCE) == "removed=['points']"
    canary = await deploys.start(having("points: int = 0; note: str = ''"))
    await deploys.fill()
    await deploys.stop(canary)
    await deploys.roll(having("points: int = 0; tag: str = ''"))
    assert not await deploys.check()


@once
async def test_what_a_withdrawn_canary_has_written_keeps_its_meaning(world):
    deploys = await after(world, URL, roles("GUEST"))
    await deploys.stop(await deploys.start(roles("GUEST USER")))
    assert await refusal_of(deploys, roles("GUEST ADMIN")) == "removed=['Role.USER=2']"


@once
async def test_a_field_may_be_renamed_until_a_row_has_it(world):
    deploys = await after(world, URL, shop())
    for source in having("pionts: int = 0"), POINTS:
        await stop_all(deploys)
        await deploys.start(source)
    assert await refusal_of(deploys, BALANCE)  # the running worker may write it at any moment
    await deploys.fill()
    await stop_all(deploys)
    with pytest.raises(gossip.StateError, match="would drop points"):
        await deploys.start(BALANCE)


@once
async def test_a_field_that_rows_have_only_under_its_alias_is_not_given_up(world):
    steps = [aliased(name, "points", "balance") for name in ("points", "balance")]
    deploys = await after(world, URL, POINTS, *steps)
    await stop_all(deploys)
    with pytest.raises(gossip.StateError, match="would drop balance"):
        await deploys.start(having("total: int = 0"))


@once
async def test_an_empty_dict_is_not_taken_for_a_neighbor_that_was_removed(world):
    wish = function("wish", "wishes")
    deploys = await after(world, URL, shop(below=wish))
    for _ in range(2):
        await stop_all(deploys)
        await deploys.start(shop().partition("@app.function")[0] + wish)


@once
async def test_a_rename_that_passed_without_rows_is_refused_once_the_old_name_has_some(world):
    deploys = Deploys(world, URL)
    for source in RENAMED, shop():
        await stop_all(deploys)
        await deploys.start(source)
    await deploys.fill()
    await stop_all(deploys)
    with pytest.raises(gossip.StateError, match="would start without the entries of add"):
        await deploys.start(RENAMED)


async def start_while_the_store_fails(deploys, monkeypatch, source, fault="down"):
    check = Schemas.check

    async def check_too_late(self):
        model_at(URL).fail(fault)
        await check(self)

    await stop_all(deploys)
    with monkeypatch.context() as patch:
        patch.setattr(Schemas, "check", check_too_late)
        return await deploys.start(source)


@pytest.mark.parametrize("wrong", [BALANCE, RENAMED], ids=["field", "function"])
@once
async def test_no_call_runs_before_a_comparison_that_the_store_delays(world, monkeypatch, wrong):
    deploys, model = await after(world, URL, POINTS), model_at(URL)
    worker = await start_while_the_store_fails(deploys, monkeypatch, wrong)
    spaces = "schemas", "names/shop", "entries/shop/add", "entries/shop/put"
    before = [*map(model.rows, spaces)]
    model.heal()
    for _ in range(2):
        calls = (on(worker, worker.write(user, 0)) for user in USERS)
        for error in await asyncio.gather(*calls, return_exceptions=True):
            assert isinstance(error, gossip.UnavailableError)
            assert "removed=" in str(error)
        await asyncio.sleep(5)
    assert [*map(model.rows, spaces)] == before


@pytest.mark.parametrize("fault", ["down", "full"])
@once
async def test_a_right_version_serves_and_is_recorded_once_it_can(world, monkeypatch, fault):
    deploys, model = await after(world, URL, shop()), model_at(URL)
    await start_while_the_store_fails(deploys, monkeypatch, POINTS, fault)
    if fault == "down":
        model.heal()
    assert not await deploys.check()
    model.heal()
    await asyncio.sleep(5)
    assert b"points" in model.rows("schemas")[b"shop"].value


@once
async def test_a_restored_backup_has_the_record_of_its_rows(world):
    deploys, model = await after(world, URL, POINTS), model_at(URL)
    backup = copy.deepcopy(model.spaces)
    await deploys.roll(having("balance: int = 0", removed=["points"]))
    await deploys.roll(BALANCE)
    await stop_all(deploys)
    model.spaces.update(backup)
    with pytest.raises(gossip.StateError, match="would drop points"):
        await deploys.start(BALANCE)
    await deploys.start(POINTS)
    assert not await deploys.check()


@pytest.mark.parametrize("space", ["schemas", "entries/shop/add"])
@once
async def test_without_its_record_or_its_rows_a_dict_may_change_freely(world, space):
    deploys = await after(world, URL, POINTS)
    await stop_all(deploys)
    del model_at(URL).spaces[full_space("", space)]
    await deploys.start(BALANCE)


@once
async def test_a_damaged_record_is_refused_with_the_command_that_deletes_it(world):
    deploys = await after(world, URL, POINTS)
    rows = model_at(URL).spaces[full_space("", "schemas")]
    rows[b"shop"] = rows[b"shop"]._replace(value=b"\x91\x01")
    with pytest.raises(gossip.StateError, match="gossip store delete schemas shop"):
        await deploys.start(POINTS)


@once
async def test_two_kinds_of_workers_restart_in_any_order(world):
    deploys = await after(world, URL, shop())
    await deploys.start(other := shop(add="put", show="view", writes="carts, removed=['add()']"))
    await on(deploys.workers[-1], deploys.workers[-1].write(1, 1))
    for sources in (other, shop()), (shop(), other):
        await stop_all(deploys)
        for source in sources:
            await deploys.start(source)
    await stop_all(deploys)  # the other kind has started last, and has left this kind's record
    with pytest.raises(gossip.StateError, match="would drop items"):
        await deploys.start(shop().replace("items", "lines"))


@once
async def test_a_second_kind_needs_the_option_on_one_side_and_only_for_the_same_type(world):
    deploys = Deploys(world, "")
    await deploys.start(shop(add="put", show="view", writes="carts, removed=['add()']"))
    await deploys.start(shop())
    await deploys.start(shop(add="tag", show="tags", key="str"))


@once
async def test_the_version_before_may_return_while_it_runs_or_the_option_is_there(world):
    with_option = having("balance: int = 0", removed=["points"])
    deploys = await after(world, URL, POINTS, with_option)
    await deploys.fill()
    await deploys.roll(POINTS)
    for source in with_option, BALANCE, POINTS:
        await deploys.start(source)


@once
async def test_a_worker_whose_master_has_just_forked_another_does_not_stay(world, monkeypatch):
    deploys = await after(world, "", POINTS)
    monkeypatch.setattr("gossip._host.siblings.Siblings.age_of_newest", lambda _: 0.0)
    await deploys.roll(BALANCE)
    assert sum("would drop points" in each for each in await deploys.check()) == len(USERS)


@pytest.mark.parametrize("wrong", [BALANCE, RENAMED], ids=["field", "function"])
@once
async def test_the_successor_of_stopping_workers_keeps_their_entries_unread(world, wrong):
    hold = function("hold", None, "await asyncio.sleep(5)")
    deploys = await after(world, "", having("points: int = 0", below=hold))
    for each in deploys.workers:  # so that they are still there when the successor starts
        on(each, each.hold.at(each.node.name, 0))
    await asyncio.sleep(0.1)
    stopping = asyncio.create_task(stop_all(deploys))
    await world.until(lambda: not deploys.workers)
    await deploys.start(wrong, 2)
    await stopping
    await deploys.roll(wrong)
    assert sum("removed=" in each for each in await deploys.check()) == len(USERS)
    deploys.faults.clear()
    await deploys.roll(POINTS)
    assert not await deploys.check()


@pytest.mark.parametrize("wrong", [BALANCE, RENAMED, shop(put="await asyncio.sleep(0)")], ids="abc")
@once
async def test_in_a_reload_of_gunicorn_only_the_calls_are_refused(world, monkeypatch, wrong):
    deploys = await after(world, URL, POINTS)
    for place in "_host.gunicorn_master", "_app.functions.spec":
        monkeypatch.setattr(f"gossip.{place}.has_replaced_workers", lambda: True)
    await deploys.roll(wrong)
    assert sum("UnavailableError" in each for each in await deploys.check()) == len(USERS)
    deploys.faults.clear()
    await deploys.roll(having("points: int = 0", add="put", show="view", below=function("add")))
    assert not await deploys.check()


@once
async def test_a_refused_worker_takes_no_keys_from_a_kind_of_worker_that_stays(world, monkeypatch):
    deploys = await after(world, "", shop())
    monkeypatch.setattr("gossip._host.gunicorn_master.has_replaced_workers", lambda: True)
    await deploys.start(RENAMED)
    deploys.workers.reverse()  # the last one gets the requests
    assert not await deploys.check()


def test_a_users_test_of_a_deploy_fails_with_the_refusal(monkeypatch):
    async def story(world):
        async def worker(name, source):
            async with gossip.Node(name) as node, module(monkeypatch, name, source).app.run(node):
                await asyncio.Event().wait()

        for name, source in ("old", POINTS), ("new", BALANCE):
            await world.run(worker, name, source)
            await asyncio.sleep(5)

    with pytest.raises(gossip.StateError, match=r"removed=\['points'\]"):
        gossip.sim.World(1).play(story)
