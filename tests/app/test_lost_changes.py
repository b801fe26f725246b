"""A call raises an error instead of confirming a change that would be lost."""

import asyncio
import threading
from functools import partial

import pytest

import gossip
import gossip.sim
from gossip._app.ownership.view import Servers
from tests.app.pool import on
from tests.app.versions import USERS, Deploys, function, shop, with_and_without_store
from tests.support.waiting import until

once = gossip.sim.test(seeds=1)
pytestmark = pytest.mark.usefixtures("both_call_paths")

OTHER = "carts[user + 100] = Cart(items=[1])"
CANCELLED = f"""try:
        async with asyncio.timeout(0.1): await asyncio.sleep(1)
    except TimeoutError: {OTHER}"""


async def worker_with(world, store, body, count=1, head="async def"):
    change = function("change", "carts, serial=False", body).replace("async def", head)
    return await Deploys(world, store).start(shop(below=change), count)


async def errors_of(worker, at_once=True):
    async def call(user):
        try:
            await on(worker, worker.change.at_owner(user))
        except gossip.RemoteError as error:
            return error.text

    results = (
        await asyncio.gather(*map(call, USERS)) if at_once else [await call(it) for it in USERS]
    )
    return {user: text for user, text in zip(USERS, results, strict=True) if text}


@pytest.mark.parametrize(
    "body",
    [OTHER, f"await asyncio.sleep(0.1); {OTHER}", f"{OTHER}; await asyncio.sleep(0.1)", CANCELLED],
    ids=["no wait", "after a wait", "before a wait", "after a cancellation"],
)
@with_and_without_store
@once
async def test_an_async_function_that_adds_another_key_fails_in_a_single_worker(world, store, body):
    errors = await errors_of(await worker_with(world, store, body))
    assert [*errors] == [*USERS]
    assert "added under 103, which may belong to another worker. Make that key" in errors[3]


@with_and_without_store
@once
async def test_only_the_call_that_has_added_the_key_fails(world, store):
    body = f"await asyncio.sleep(0.1)\n    if user == 3: {OTHER}\n    await asyncio.sleep(0.1)"
    assert [*await errors_of(await worker_with(world, store, body))] == [3]


@with_and_without_store
@once
async def test_a_thread_fails_if_it_adds_a_key_of_another_worker(world, store):
    worker = await worker_with(world, store, OTHER, 2, "def")
    owner_of = Servers(each.name for each in worker.node.alive()).owner
    lost = [it for it in USERS if owner_of(b"%d" % it) != owner_of(b"%d" % (it + 100))]
    assert [*await errors_of(worker, at_once=False)] == lost != []


@pytest.mark.parametrize("then", ["", "; await asyncio.sleep(0); blank.items.append(1)"])
@with_and_without_store
@once
async def test_another_key_is_no_error_while_its_entry_is_blank(world, store, then):
    worker = await worker_with(world, store, f"blank = carts.setdefault(user + 100, Cart()){then}")
    assert len(await errors_of(worker)) == (len(USERS) if then else 0)


@pytest.mark.parametrize(("head", "wait"), [("async def", "await asyncio"), ("def", "time")])
@with_and_without_store
@once
async def test_a_call_is_not_blamed_for_a_background_task(world, store, head, wait):
    worker = await worker_with(world, store, f"{wait}.sleep(1)", head=head)
    call = on(worker, worker.change.at_owner(1))
    await world.until(lambda: worker.node.stats().apps["shop"]["function"]["change"]["running"])
    worker.carts[2] = worker.Cart(items=[1])
    await call


@pytest.mark.parametrize("how", ["at_owner", "at_all"])
@with_and_without_store
@once
async def test_a_call_that_assigns_another_dict_fails_and_so_do_later_calls(world, store, how):
    worker = await worker_with(world, store, "global carts; carts = {**carts}")
    [outcome] = await asyncio.gather(
        on(worker, getattr(worker.change, how)(1)), return_exceptions=True
    )
    assert "assigned to the variable carts. Change the original" in str(outcome)
    with pytest.raises(gossip.RemoteError, match="another dict"):
        await on(worker, worker.write(1, 1))


@pytest.mark.parametrize("head", ["async def", "def"])
@once
async def test_a_new_entry_that_cannot_move_is_removed(world, head):
    worker = await worker_with(world, "", "carts[user] = 9.5 if user == 7 else Cart()", head=head)
    for _ in range(2):
        assert "the new entry 7 cannot move" in (errors := await errors_of(worker))[7]
        assert ([*errors], {*worker.carts}) == ([7], {*USERS} - {7})


@pytest.mark.sockets
@pytest.mark.usefixtures("gossip_isolated")
async def test_an_async_call_is_not_blamed_for_the_calls_of_real_threads():
    app, counts = gossip.App("site"), {}
    declare = app.function(handover=counts, handover_type=dict[str, int], serial=False, timeout=60)

    @declare
    def add(key: str) -> None:
        began.wait(60)
        counts[key] = 1
        added.release()

    @declare
    async def compute(key: str) -> None:
        began.set()
        assert added.acquire(timeout=60)

    async with gossip.Node("a") as node, app.run(node):
        for call in partial(add.at_owner, "b"), partial(add.at, "a", "c"):
            began, added = threading.Event(), threading.Semaphore(0)
            adding = asyncio.ensure_future(call())
            await until(lambda: node.stats().apps["site"]["function"]["add"]["running"])
            await compute.at_owner("a")
            await adding
    assert counts == {"b": 1, "c": 1}
