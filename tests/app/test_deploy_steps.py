"""Each row of the tables in docs/deploys.md, through a canary, a deploy and a rollback."""

import asyncio
import re
from functools import partial
from itertools import pairwise

import pytest

from tests.app.counters import URL
from tests.app.pool import on, story_test
from tests.app.versions import ITEMS, USERS, Deploys, function, shop, with_and_without_store
from tests.support.manual import ROOT, block

pytestmark = pytest.mark.slow

GIFTS = "gifts: list[int] = []"
with_gifts = partial(shop, fields=f"{ITEMS}; {GIFTS}", get="cart.items + cart.gifts")

ENUM = "class State(enum.Enum): OPEN = 1"
with_state = partial(shop, fields=f"{ITEMS}; state: State = State.OPEN")

with_arm = partial(
    shop,
    types="class Gift(BaseModel): n: int",
    fields="items: list[int | Gift] = []",
    get="[getattr(each, 'n', each) for each in cart.items]",
)
with_note = partial(shop, parameters="n: int, note: str = ''")

ALLOW, EXTRA = "model_config = {'extra': 'allow'}", "getattr(cart, 'extra', [])"
with_extra = partial(shop, fields=ALLOW, put=f"cart.extra = {EXTRA} + [n]", get=EXTRA)
beside_extra = partial(with_extra, fields=f"{ALLOW}; {ITEMS}", get=f"{EXTRA} + cart.items")

ALIASED = block("docs/deploys.md", "AliasChoices").splitlines()[-1].strip()
with_lines = partial(shop, put="cart.lines.append(n)", get="cart.lines")


def converting(statement):
    return function("convert", body=f"for user, cart in [*carts.items()]: {statement}")


def with_items(kind, new, **parts):
    """The type of a field, an argument and a result."""
    fields, result = f"items: list[{kind}] = []", f"list[{kind}]"
    return shop(fields=fields, parameters=f"n: {kind}", arguments=new, result=result, **parts)


with_both_keys = partial(
    shop, key="int | str", find="next((k for k in (int(user), str(user)) if k in carts), user)"
)

BASKET, EITHER = "class Basket(BaseModel): lines: list[int] = []", "[*vars(cart).values()][0]"
with_both_classes = partial(
    shop, types=BASKET, entry="Cart | Basket", put=f"{EITHER}.append(n)", get=EITHER
)

with_new_names = partial(shop, add="put", show="view")
FORMER_NAMES = """
@app.function(handover=carts)
async def add(user: int, n: int) -> None: carts.setdefault(user, Cart()).items.append(n)
@app.function(handover=carts)
async def show(user: int) -> list[int]: return carts.get(user, Cart()).items
"""

SLOW_PUT = "items = cart.items; await asyncio.sleep(0.2); cart.items = [*items, n]"
LOCKED = shop(
    above="locks = {}",
    writes="carts, serial=False",
    put=f"async with locks.setdefault(user, asyncio.Lock()): {SLOW_PUT}",
)
SERIAL = shop(put=SLOW_PUT, writes="carts, serial=True", reads="carts, serial=False")

STEPS = {
    "add a field": [shop(), with_gifts(), with_gifts(put="cart.gifts.append(n)")],
    "add a member to an enum": [
        with_state(types=ENUM),
        with_state(types=f"{ENUM}; PAID = 2"),
        with_state(types=f"{ENUM}; PAID = 2", put="cart.items += [n]; cart.state = State.PAID"),
    ],
    "add a type to a union": [shop(), with_arm(), with_arm(put="cart.items.append(Gift(n=n))")],
    "add a parameter": [shop(), with_note(), with_note(arguments="n, 'soon'")],
    "declare an extra field of a model": [
        with_extra(),
        beside_extra(),
        beside_extra(put="cart.items.append(n)"),
    ],
    "remove a field": [
        shop(fields=f"{ITEMS}; owner: str", new="Cart(owner='ada')"),
        shop(fields=f"{ITEMS}; owner: str = ''", new="Cart(owner='ada')"),
        shop(),
    ],
    "remove the last parameter": [
        shop(parameters="n: int, note: str", arguments="n, 'soon'"),
        with_note(arguments="n, 'soon'"),
        with_note(),
        shop(),
    ],
    "rename a field": [
        shop(),
        shop(fields=ALIASED),
        with_lines(fields=ALIASED.replace("items:", "lines:")),
    ],
    "change the type of a field, parameter or result": [
        with_items("float", "float(n)"),
        with_items("float | Decimal", "float(n)"),
        with_items(
            "float | Decimal",
            "Decimal(n)",
            below=converting("cart.items = [*map(Decimal, cart.items)]"),
        ),
        with_items("Decimal", "Decimal(n)"),
    ],
    "change the keys from `int` to `str`": [
        shop(),
        with_both_keys(),
        with_both_keys(user="str(user)", below=converting("carts[str(user)] = carts.pop(user)")),
        shop(key="str", user="str(user)"),
    ],
    "replace a class": [
        shop(),
        with_both_classes(),
        with_both_classes(
            new="Basket()", below=converting(f"carts[user] = Basket(lines={EITHER})")
        ),
        with_lines(types=BASKET, entry="Basket", new="Basket()"),
    ],
    "add a function to a dict": [shop(), shop(below=function("close"))],
    "rename a function": [shop(), with_new_names(below=FORMER_NAMES), with_new_names()],
    "add or remove `serial=True`": [LOCKED, SERIAL],
    "move a function to another dict": [
        shop(above=function("about")),
        shop(above=function("about_wishes", "wishes")),
    ],
}
DROPPING = "add a field", "declare an extra field of a model", "remove a field"
WITH_OWN_TEST = []


def row(change):
    WITH_OWN_TEST.append(change)
    return lambda story: with_and_without_store(story_test()(story))


def test_each_row_of_the_page_has_a_test():
    rows = re.findall(
        r"^\| \[?([^]|]+?)(?:\]\S+)? \|", (ROOT / "docs/deploys.md").read_text(), re.M
    )
    assert {*rows} - {"to"} == {*STEPS, *WITH_OWN_TEST}


async def shipped(world, store, *versions):
    deploys = Deploys(world, store)
    await deploys.start(versions[0], 2)
    async with deploys.under_calls():
        for old, new in pairwise(versions):
            await deploys.ship(old, new)
    return deploys


@pytest.mark.parametrize("change", STEPS)
@with_and_without_store
@story_test()
async def test_the_steps_lose_nothing_and_fail_no_call(world, store, change):
    deploys = await shipped(world, store, *STEPS[change])
    assert not deploys.faults
    assert deploys.codes() == ({"field-dropped"} if change in DROPPING else set())


@pytest.mark.parametrize("change", [each for each in STEPS if len(STEPS[each]) > 2])
@story_test(exactly=1)
async def test_without_the_first_step_the_change_loses_data_or_fails_calls(world, change):
    first, _, *later = STEPS[change]
    assert (await shipped(world, "", first, later[0])).faults


@story_test(exactly=1)
async def test_without_serial_the_deploy_that_removes_a_lock_loses_changes(world):
    unlocked = shop(put=SLOW_PUT, writes="carts, serial=False")
    assert (await shipped(world, "", LOCKED, unlocked)).faults


@with_and_without_store
@story_test()
async def test_the_deploy_of_an_unchanged_program_adds_no_problem(world, store):
    assert not (await shipped(world, store, shop(), shop())).problems()


@with_and_without_store
@story_test()
async def test_a_rollback_drops_an_extra_field_that_was_declared_under_its_name(world, store):
    declared = with_extra(fields=f"{ALLOW}; extra: list[int] = []")
    deploys = await shipped(world, store, with_extra(), declared)
    assert deploys.faults
    assert deploys.codes() == {"field-dropped"}


@with_and_without_store
@story_test()
async def test_the_first_worker_with_an_added_function_has_all_entries(world, store):
    old, new = STEPS["add a function to a dict"]
    deploys = await shipped(world, store, old)
    assert len((await deploys.start(new)).carts) == len(USERS)
    world.kill(deploys.workers.pop().host)
    await asyncio.sleep(5)
    assert len(await deploys.check()) == (0 if store else len(USERS))


@story_test()
async def test_an_unreadable_row_does_not_expire_and_returns_in_a_rollback(world):
    expiring = function("touch", "carts, expire_after=60") + function(
        "size", None, "return len(carts)"
    )
    deploys = await shipped(world, URL, shop(below=expiring))
    worker = await deploys.roll(shop(fields=f"{ITEMS}; owner: str", below=expiring))
    await asyncio.sleep(200)
    assert {*(await on(worker, worker.size.at_all(0))).values()} == {0}
    assert sum("UnavailableError" in each for each in await deploys.check()) == len(USERS)
    assert deploys.codes() == {"handover"}
    deploys.faults.clear()
    await deploys.roll(shop())
    assert not await deploys.check()


@row("rename a job")
async def test_both_names_of_a_renamed_job_run(world, store):
    job = "@app.every(1)\nasync def {0}(): events.append(('{0}', int(time.time())))"
    deploys = await shipped(world, store, *(shop(below=job.format(it)) for it in ("old", "new")))
    assert any(("new", at) in deploys.events for name, at in deploys.events if name == "old")
    assert not deploys.faults


@row("rename a cache")
async def test_a_drop_reaches_only_the_cache_of_its_name(world, store):
    cache = "@app.cache(ttl=999)\nasync def {0}(key: int) -> int: return len(events)\ncache = {0}"
    old, new = (shop(below=cache.format(name)) for name in ("price", "cost"))
    deploys = await shipped(world, store, old, new)
    workers = deploys.workers[0], await deploys.start(old)
    assert [await on(each, each.cache.get(1)) for each in workers] == [0, 0]
    deploys.events.append("a new price")
    await on(workers[0], workers[0].cache.drop(1))
    assert [await on(each, each.cache.get(1)) for each in workers] == [1, 0]
    assert not deploys.faults


@row("shorten the window of a rate limit")
async def test_earlier_counts_keep_their_deadline(world, store):
    old, new = (shop(below=f"limit = app.limit('orders', 1, per={per})") for per in (3600, 1))
    deploys = Deploys(world, store)
    worker = await deploys.start(old, 2)
    assert await on(worker, worker.limit.take("ada"))
    async with deploys.under_calls():
        await deploys.ship(old, new)
    worker = deploys.workers[-1]
    assert (await on(worker, worker.limit.take("ada"))).retry_after > 3000
    assert not deploys.faults


@row("set or change the label")
async def test_a_new_label_starts_empty_and_a_rollback_finds_only_stored_entries(world, store):
    deploys = await shipped(world, store, shop())
    await deploys.roll(shop(below="label = 'shop'"))
    assert len(await deploys.check()) == len(USERS)
    deploys.faults.clear()
    await deploys.roll(shop())
    assert len(await deploys.check()) == (0 if store else len(USERS))


@row("deploy blue/green")
async def test_blue_and_green_share_their_entries_but_a_preview_has_its_own(world, store):
    _, blue, green = STEPS["add a field"]
    deploys = await shipped(world, store, blue)
    preview = await deploys.start(shop(below="label = 'preview'"))
    deploys.workers.remove(preview)
    await on(preview, preview.write(0, -1))
    async with deploys.under_calls():
        for source in green, blue:
            former = [*deploys.workers]
            await deploys.start(source, 2)
            await asyncio.gather(*map(deploys.stop, former))
    assert not deploys.faults
    assert await on(preview, preview.read(0)) == [-1]
