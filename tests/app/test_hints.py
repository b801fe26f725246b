"""The errors of common slips name their remedies."""

import pytest

import gossip
import gossip.blocking
from tests.support.processes import need

both_apps = pytest.mark.parametrize("make", [gossip.App, gossip.blocking.App])


def count() -> int: ...
async def poll(key): ...


@both_apps
def test_a_direct_call_of_a_function_names_at_owner(make):
    with pytest.raises(TypeError, match=r"not callable.* count\.at_owner\("):
        make("site").function()(count)("home")


@both_apps
def test_a_direct_call_of_a_limit_names_take(make):
    with pytest.raises(TypeError, match=r"not callable.*\.take\("):
        make("site").limit("logins", 5, per=60)("ada")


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


def test_a_template_of_django_does_not_call_a_limit():
    need("django")
    from django.template import Variable

    limit = gossip.blocking.App("site").limit("logins", 5, per=60)
    assert Variable("limit").resolve({"limit": limit}) is limit


@both_apps
def test_pytest_does_not_collect_a_function_or_limit_with_the_name_of_a_test(make, request):
    module = request.node.parent
    collect = module.ihook.pytest_pycollect_makeitem
    assert collect(collector=module, name="test_count", obj=make("site").function()(count)) is None
    assert collect(collector=module, name="tests", obj=make("site").limit("a", 5, per=1)) is None
