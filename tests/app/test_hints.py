"""The errors of common slips name their remedies."""

import pytest

import gossip
import gossip.blocking
import gossip.sim
from tests.app.pool import Pool, on
from tests.support.processes import need

both_apps = pytest.mark.parametrize("make", [gossip.App, gossip.blocking.App])


def count() -> int: ...
def price(item) -> int: ...
async def poll(key): ...


def declare(app, worker):
    worker.price, worker.logins = app.function()(price), app.limit("logins", 5, per=60)


@both_apps
def test_a_direct_call_of_a_function_names_at_owner(make):
    with pytest.raises(TypeError, match=r"not callable.* count\.at_owner\("):
        make("site").function()(count)("home")


@both_apps
def test_a_direct_call_of_a_limit_names_take(make):
    with pytest.raises(TypeError, match=r"not callable.*\.take\("):
        make("site").limit("logins", 5, per=60)("ada")


@both_apps
def test_a_direct_call_of_a_cache_names_get(make):
    with pytest.raises(TypeError, match=r"not callable.* price\.get\("):
        make("site").cache(ttl=60)(price)("tea")


@gossip.sim.test(seeds=1)
async def test_a_timeout_among_the_arguments_names_with_timeout(world):
    [worker] = await Pool(world, declare).add()
    with pytest.raises(gossip.WrongTypeError, match=r"write price\.with_timeout\(seconds\)"):
        await on(worker, worker.price.at_owner("tea", timeout=0.005))
    with pytest.raises(gossip.WrongTypeError, match=r"'color'$"):
        await on(worker, worker.price.at_owner("tea", color="green"))


@gossip.sim.test(seeds=1)
async def test_only_a_key_of_several_parts_is_told_to_join_them(world):
    [worker] = await Pool(world, declare).add()
    for call in worker.price.at_owner, worker.logins.take:
        for key in ("shop", 7), ["shop", 7]:
            with pytest.raises(gossip.WrongTypeError, match=r"join .* one call for each key"):
                await on(worker, call(key))
        with pytest.raises(gossip.WrongTypeError, match=r"not NoneType$"):
            await on(worker, call(None))


@both_apps
@pytest.mark.parametrize("name", ["function", "cache"])
def test_a_decorator_without_parentheses_shows_them(make, name):
    with pytest.raises(TypeError, match=rf"@app\.{name}\(\)"):
        getattr(make("site"), name)(count)


def test_a_remote_function_is_refused_as_the_keys_of_a_task():
    app = gossip.App("site")
    with pytest.raises(gossip.WrongTypeError, match="keys must be"):
        app.task(keys=app.function()(count))(poll)


def test_a_template_of_django_reaches_the_methods_of_a_function():
    need("django")
    from django.template import Variable

    function = gossip.blocking.App("site").function()(count)
    function.at_all = lambda: {"w0": 1}
    assert Variable("count.at_all").resolve({"count": function}) == {"w0": 1}


def test_a_template_of_django_does_not_call_a_limit_or_a_cache():
    need("django")
    from django.template import Variable

    limit = gossip.blocking.App("site").limit("logins", 5, per=60)
    assert Variable("limit").resolve({"limit": limit}) is limit
    cache = gossip.blocking.App("site").cache(ttl=60)(price)
    assert Variable("cache").resolve({"cache": cache}) is cache


@both_apps
def test_pytest_does_not_collect_a_declaration_with_the_name_of_a_test(make, request):
    module = request.node.parent
    collect = module.ihook.pytest_pycollect_makeitem
    assert collect(collector=module, name="test_count", obj=make("site").function()(count)) is None
    assert collect(collector=module, name="tests", obj=make("site").limit("a", 5, per=1)) is None
    cache = make("site").cache(ttl=60)(price)
    assert collect(collector=module, name="test_price", obj=cache) is None
