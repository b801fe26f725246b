"""Code gets an entry only where that is right. One worker is enough to find each wrong use."""

import asyncio
import contextvars
import pprint
from collections import defaultdict
from types import SimpleNamespace
from unittest import mock

import pytest

import gossip
import gossip.blocking
import gossip.sim
from tests.app.pool import Pool, on
from tests.app.versions import USERS, Deploys, function, shop, with_and_without_store

once = gossip.sim.test(seeds=1)

READS = {
    "item": lambda views, key: views[key],
    "get": lambda views, key: views.get(key),
    "in": lambda views, key: key in views,
}
CHANGES = {
    "assignment": lambda views, key: views.__setitem__(key, 9),
    "setdefault": lambda views, key: views.setdefault(key, 9),
    "update": lambda views, key: views.update({key: 9}),
    "del": lambda views, key: views.__delitem__(key),
    "pop": lambda views, key: views.pop(key, None),
}
READS_OF_ALL = {
    "len": lambda views, _: len(views),
    "iter": lambda views, _: iter(views),
    "reversed": lambda views, _: reversed(views),
    "keys": lambda views, _: views.keys(),
    "values": lambda views, _: views.values(),
    "items": lambda views, _: views.items(),
    "copy": lambda views, _: views.copy(),
    "union": lambda views, _: (views | {}, {} | views),
    "equality": lambda views, _: views == {},
}
CHANGES_OF_ALL = {"clear": lambda views, _: views.clear(), "popitem": lambda v, _: v.popitem()}
USES = READS | CHANGES | READS_OF_ALL | CHANGES_OF_ALL
BEFORE = {"home": 1, "cart": 2}


def site(app, worker, *, store="", initial=()):
    """Each function runs `worker.code`."""
    worker.settings = {"store": store}
    views, others = gossip.Entries[str | int, int](initial), gossip.Entries[str, int]()

    @app.function(handover=views, serial=False)
    async def declared(key: str | int) -> None:
        if asyncio.isfuture(result := worker.code(views)):
            await result

    @app.function(handover=views, serial=False)
    def in_a_thread(key: str) -> None:
        worker.code(views)

    @app.function()
    async def undeclared(key: str) -> None:
        if asyncio.isfuture(result := worker.code(views)):
            await result

    @app.function(handover=others)
    async def of_others(key: str) -> None:
        worker.code(views)

    async def handler():
        worker.code(views)

    vars(worker).update(locals())


async def start(world, declare=site, **options):
    [worker] = await Pool(world, lambda *both: declare(*both, **options)).add()
    await fill(worker)
    return worker


async def fill(worker):
    for key, value in BEFORE.items():
        worker.code = lambda views, pair=(key, value): views.update([pair])
        await on(worker, worker.declared.at_owner(key))


async def refusal(worker, call, code):
    """The text of the StateError, or None if the code was admitted."""
    worker.code = code
    try:
        await on(worker, call)
    except gossip.StateError as error:
        return str(error)
    except gossip.RemoteError as error:
        if error.type != "StateError":
            raise
        return error.text
    return None


USERS_OF_HOME = {
    "a handler": (lambda it: it.handler(), []),
    "its call": (lambda it: it.declared.at_owner("home"), [*READS, *CHANGES]),
    "its thread": (lambda it: it.in_a_thread.at_owner("home"), [*READS, *CHANGES]),
    "another key's call": (lambda it: it.declared.at_owner("cart"), []),
    "another key's thread": (lambda it: it.in_a_thread.at_owner("cart"), []),
    "no handover": (lambda it: it.undeclared.at_owner("home"), []),
    "another handover": (lambda it: it.of_others.at_owner("home"), []),
    "no key": (lambda it: it.declared.at(it.name, "cart"), [*USES]),
    "no key, in a thread": (lambda it: it.in_a_thread.at(it.name, "cart"), [*USES]),
    "no key, no handover": (lambda it: it.undeclared.at(it.name, "home"), [*READS, *READS_OF_ALL]),
    "no key, another one": (lambda it: it.of_others.at(it.name, "home"), [*READS, *READS_OF_ALL]),
}


@pytest.mark.usefixtures("both_call_paths")
@pytest.mark.parametrize("user", USERS_OF_HOME)
@with_and_without_store
@once
async def test_each_kind_of_code_gets_only_its_uses_and_a_refusal_changes_nothing(
    world, store, user
):
    worker = await start(world, store=store)
    call, expected = USERS_OF_HOME[user]
    admitted = []
    for name, use in USES.items():
        if text := await refusal(worker, call(worker), lambda views, use=use: use(views, "home")):
            assert worker.views.local == BEFORE
            assert text.count(". ") == 1, "two sentences"
        else:
            admitted.append(name)
            await fill(worker)
    assert admitted == expected


@once
async def test_a_refusal_names_the_use_and_the_remedy_and_is_logged(world, caplog):
    below = function("peek", None, "carts.get(user)") + function("pay", "carts", "carts.get(99)")
    below += function("wish", "wishes", "carts.get(user)") + function("n", "carts", "len(carts)")
    worker = await Deploys(world, "").start(shop(below=below))
    with pytest.raises(gossip.StateError, match=r"entry 7 of carts .* at_owner, or use `\.local`"):
        worker.carts.get(7)
    assert "refuses a use of entries: the entry 7 of carts" in caplog.text
    for name, text in [
        ("peek", "peek cannot use the entry 7 of carts.* Declare it with `handover=carts`"),
        ("wish", "Let it call a function of those entries, such as add"),
        ("pay", "pay for 7 cannot use the entry 99 of carts.* another call by at_owner"),
        ("n", "n for 7 cannot use all entries of carts.* by at_all"),
    ]:
        with pytest.raises(gossip.RemoteError, match=text):
            await on(worker, getattr(worker, name).at_owner(7))


@once
async def test_a_key_counts_in_each_form_that_has_the_same_owner(world):
    worker = await start(world)
    call = worker.declared.at_owner
    assert not await refusal(worker, call(7), lambda views: views.update({"7": 1}))
    assert not await refusal(worker, call("home"), lambda views: views["".join("home")])
    assert await refusal(worker, call(7), lambda views: views.get((7,)))
    assert await refusal(worker, call(7), lambda views: views.get(7.0))


@once
async def test_update_changes_nothing_if_one_of_its_keys_is_refused(world):
    worker = await start(world)
    call = worker.declared.at_owner("home")
    assert await refusal(worker, call, lambda views: views.update(home=0, cart=3))
    assert worker.views.local == BEFORE


@with_and_without_store
@once
async def test_a_call_without_a_key_adds_only_what_it_has_removed(world, store):
    worker = await start(world, store=store, initial=defaultdict(int))

    def run(code):
        return refusal(worker, worker.declared.at(worker.name, "new"), code)

    def keep_home(views):
        kept = {"home": views["home"]}
        views.clear()
        views.update(kept)

    for code in CHANGES["assignment"], CHANGES["setdefault"], CHANGES["update"], READS["item"]:
        assert "cannot add the entry 'new'" in await run(lambda views, it=code: it(views, "new"))
    assert not await run(lambda views: (views.get("new"), views.pop("new", None)))
    with pytest.raises(gossip.RemoteError, match="KeyError"):
        await run(lambda views: views.__delitem__("new"))
    assert not await run(keep_home)
    assert worker.views.local == {"home": 1}


@once
async def test_a_function_in_whose_code_the_entries_are_not_found_cannot_read_them(world):
    def declare(app, worker):
        site(app, worker)
        places = [worker.views]

        @app.function()
        async def count() -> int:
            return len(places[0])

        worker.count = count

    worker = await start(world, declare)
    assert "Declare it with" in await refusal(worker, worker.count.at(worker.name), None)


def in_an_executor(key):
    loop = asyncio.get_running_loop
    return lambda views: loop().run_in_executor(None, views.__setitem__, key, 9)


@with_and_without_store
@once
async def test_a_thread_without_the_context_gets_only_the_entry_of_a_running_call(world, store):
    worker = await start(world, store=store)
    assert await refusal(worker, worker.declared.at_owner("cart"), in_an_executor("home"))
    assert not await refusal(worker, worker.declared.at_owner("home"), in_an_executor("home"))
    assert worker.views.local == BEFORE | {"home": 9}


@once
async def test_no_code_gets_an_entry_while_its_call_only_waits_for_the_store(world):
    worker = await start(world, store="postgresql://db/site")
    world.block_store(worker.host, rejects=False)
    worker.code = lambda views: None
    calls = [on(worker, worker.declared.at_owner(key)) for key in ("home", "unread")]
    await asyncio.sleep(0.1)
    for key in "home", "unread":
        with pytest.raises(gossip.StateError):
            worker.views.get(key)
    assert not any(call.done() for call in calls)
    await asyncio.gather(*calls, return_exceptions=True)


@pytest.mark.parametrize("how", ["at_owner", "at_all"])
@once
async def test_the_context_of_a_call_that_has_ended_gives_no_entry(world, how):
    worker, contexts = await start(world), []
    worker.code = lambda views: contexts.append((views["home"], contextvars.copy_context()))
    await on(worker, getattr(worker.declared, how)("home"))
    [(_, context)] = contexts
    with pytest.raises(gossip.StateError, match="outside a call"):
        context.run(worker.views.get, "home")


@with_and_without_store
@once
async def test_a_task_gets_its_entry_and_lends_it_to_no_other_code(world, store):
    outcomes = {}

    def declare(app, worker, store):
        site(app, worker, store=store)

        @app.task(keys=worker.views)
        async def watch(key: str) -> None:
            await asyncio.sleep(1)
            for other in BEFORE:
                try:
                    outcomes[key, other] = await asyncio.to_thread(worker.views.get, other)
                except gossip.StateError:
                    outcomes[key, other] = None
            call = worker.undeclared.at_owner(key)
            outcomes[key] = await refusal(worker, call, lambda views: views.get(key))
            await asyncio.Event().wait()

    worker = await start(world, declare, store=store)
    await asyncio.sleep(2)
    assert [outcomes[key, other] for key in BEFORE for other in BEFORE] == [1, None, None, 2]
    assert all(outcomes[key] for key in BEFORE)
    assert await refusal(worker, worker.handler(), lambda views: views.get("home"))
    assert await refusal(worker, worker.undeclared.at_owner("home"), in_an_executor("home"))


@once
async def test_a_script_that_only_calls_has_no_entries_to_read(world):
    pool = Pool(world, site)
    await pool.add()
    [script] = await pool.add(serve=False)
    assert await refusal(script, script.handler(), len)


@once
async def test_the_entries_are_free_again_when_the_app_has_stopped(world):
    pool = Pool(world, site)
    [worker] = await pool.add()
    await pool.stop(worker)
    worker.views["home"] = 1
    assert worker.views == {"home": 1}


@once
async def test_debuggers_and_mocks_can_look_at_the_entries_of_a_running_app(world, caplog):
    views = (await start(world)).views
    shown = "Entries({'home': 1, 'cart': 2})"
    assert {repr(views), f"{views}", pprint.pformat(views), views.__sentry_repr__()} == {shown}
    assert all(hasattr(views, name) for name in dir(views))
    assert views not in (None, 0, "")
    holder = SimpleNamespace(views=views)
    for options in {}, {"spec": True}, {"autospec": True}:
        with mock.patch.object(holder, "views", **options):
            assert holder.views is not views
    with mock.patch.dict(views.local, home=5):
        assert views.local["home"] == 5
    assert "refuses" not in caplog.text


async def worker_with(world, store, body, head="async def"):
    change = function("change", "carts, serial=False", body).replace("async def", head)
    return await Deploys(world, store).start(shop(below=change))


@pytest.mark.usefixtures("both_call_paths")
@pytest.mark.parametrize("how", ["at_owner", "at_all"])
@with_and_without_store
@once
async def test_a_call_that_assigns_another_dict_fails_and_so_do_later_calls(world, store, how):
    worker = await worker_with(world, store, "global carts; carts = {}")
    [outcome] = await asyncio.gather(
        on(worker, getattr(worker.change, how)(1)), return_exceptions=True
    )
    assert "assigned to the variable carts. Change the original" in str(outcome)
    with pytest.raises(gossip.RemoteError, match="another mapping"):
        await on(worker, worker.write(1, 1))


@pytest.mark.usefixtures("both_call_paths")
@pytest.mark.parametrize("head", ["async def", "def"])
@once
async def test_a_new_entry_that_cannot_move_is_removed(world, head):
    worker = await worker_with(world, "", "carts[user] = 9.5 if user == 7 else Cart()", head)
    for _ in range(2):
        calls = (on(worker, worker.change.at_owner(user)) for user in USERS)
        outcomes = await asyncio.gather(*calls, return_exceptions=True)
        [error] = filter(None, outcomes)
        assert "the new entry 7 cannot move" in str(error)
        assert {*worker.carts.local} == {*USERS} - {7}
