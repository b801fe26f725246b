"""The arguments of declarations: their ranges, their defaults, and the sizes in docs/limits.md."""

import asyncio
from functools import partial

import pytest

import gossip
import gossip.blocking
import gossip.sim
from tests.app.pool import Pool, on

DAY, MIB = 86_400, 1 << 20
YEAR = 366 * DAY


def plain(key: int = 0) -> None: ...
def generator():
    yield


async def async_generator():
    yield


DECLARE = {
    "function": lambda app, code=plain, **more: app.function(**more)(code),
    "cache": lambda app, code=plain, ttl=1, **more: app.cache(ttl=ttl, **more)(code),
    "job": lambda app, code=plain, when=60, **more: app.every(when, **more)(code),
    "limit": lambda app, limit=1, per=1, **more: app.limit("logins", limit, per=per, **more),
    "dict": lambda app, **more: app.function(
        **{"handover": gossip.Entries[str, int](), "serial": False} | more
    )(plain),
}


@pytest.mark.parametrize(
    ("kind", "argument", "usable", "unusable"),
    [
        ("function", "timeout", [0.001, DAY], [-1, 0, DAY + 0.5, "5", None, float("nan")]),
        ("function", "concurrency", [1, 10_000], [-1, 0, 10_001, 1.5]),
        ("dict", "handover", [gossip.Entries[str, int](), None], [{}, [], set()]),
        ("dict", "expire_after", [0.001, 100 * YEAR], [-1, 0, 100 * YEAR + 1, True]),
        ("cache", "ttl", [0.001, float("inf")], [-1, 0, "5", float("nan")]),
        ("cache", "size", [1, 10**9], [-1, 0, 1.5]),
        ("cache", "timeout", [0.001, DAY], [-1, 0, DAY + 0.5, "5"]),
        ("job", "when", [0.1, YEAR], [0.099, YEAR + 1, True, "0 0 30 2 *"]),
        ("job", "grace", [1, YEAR], [0.99, YEAR + 1, "5"]),
        ("job", "timeout", [0.001, YEAR, None], [-1, 0, YEAR + 1]),
        ("limit", "limit", [0, 10**18], [-1, 10**18 + 1]),
        ("limit", "per", [0.001, 10 * YEAR], [-1, 0, 10 * YEAR + 1]),
        ("limit", "timeout", [0.001, 60], [-1, 0, "5"]),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_an_argument_is_accepted_to_the_ends_of_its_range(kind, argument, usable, unusable):
    for value in usable:
        DECLARE[kind](gossip.App("shop"), **{argument: value})
    for value in unusable:
        with pytest.raises(gossip.ArgumentError):
            DECLARE[kind](gossip.App("shop"), **{argument: value})


@pytest.mark.parametrize("kind", ["function", "cache", "job"])
def test_only_a_named_function_that_returns_can_be_declared(kind):
    for code in 7, partial(plain), asyncio:
        with pytest.raises(gossip.WrongTypeError, match="decorates a function"):
            DECLARE[kind](gossip.App("shop"), code)
    for code in generator, async_generator:
        with pytest.raises(gossip.WrongTypeError, match="is a generator"):
            DECLARE[kind](gossip.App("shop"), code)


def test_a_name_has_1_to_128_bytes():
    gossip.App("é" * 64).presence("x" * 128)
    for name in "", "é" * 64 + "x", "x" * 200:
        with pytest.raises(gossip.ArgumentError, match="the name of an app"):
            gossip.App(name)
        with pytest.raises(gossip.ArgumentError, match="the name of a presence"):
            gossip.App("shop").presence(name)


@pytest.mark.parametrize("kind", [gossip.App, gossip.blocking.App])
def test_a_declaration_prints_its_name_and_its_app(kind):
    app = kind("shop")
    declared = [DECLARE[each](app) for each in ("function", "cache", "limit")]
    assert [*map(repr, [*declared, app.presence("online")])] == [
        "<Function plain of app shop>",
        "<Cache plain of app shop>",
        "<Limit logins of app shop>",
        "<Presence online of app shop>",
    ]
    assert app.name == "shop"


def declare(app, worker):
    worker.began = []

    @app.function()
    async def hang(key: int) -> None:
        worker.began.append(key)
        await asyncio.Event().wait()

    @app.function()
    async def fill(key: str | bytes, data: bytes = b"", size: int = 0) -> bytes:
        return bytes(size)

    @app.cache(ttl=60)
    async def pages(key: bytes) -> str:
        await asyncio.sleep(100 * (key == b"slow"))
        return worker.name

    vars(worker).update(hang=hang, fill=fill, pages=pages, online=app.presence("online"))
    worker.logins = app.limit("logins", 5, per=60)


@gossip.sim.test(seeds=1)
async def test_by_default_100_calls_run_at_once_for_up_to_10_seconds(world):
    [worker] = await Pool(world, declare).add()
    calls, began = [on(worker, worker.hang.at("w0", key)) for key in range(101)], world.now
    errors = await asyncio.gather(*calls, return_exceptions=True)
    assert world.now - began == pytest.approx(10, abs=0.01)
    assert worker.began == [*range(100)]
    assert [*map(type, errors)] == [gossip.TimeoutExpired] * 100 + [gossip.UnavailableError]


@gossip.sim.test(seeds=1)
async def test_by_default_each_member_loads_for_itself_for_up_to_30_seconds(world):
    workers = await Pool(world, declare).add(2)
    assert [await on(each, each.pages.get(b"home")) for each in workers] == ["w0", "w1"]
    with pytest.raises(gossip.TimeoutExpired, match="within 30 s"):
        await on(workers[0], workers[0].pages.get(b"slow"))


@gossip.sim.test(seeds=1)
async def test_by_default_a_take_is_refused_after_2_seconds_without_an_answer(world):
    a, b = await Pool(world, declare).add(2)
    world.stall(b.host, 3)
    began = world.now
    assert await on(a, a.logins.take()) == (False, 0, 1, False)
    assert world.now - began == pytest.approx(2, abs=0.01)


@gossip.sim.test(seeds=1)
async def test_keys_arguments_results_and_entries_may_be_as_large_as_the_manual_says(world):
    [worker] = await Pool(world, declare).add()

    async def use():
        await worker.fill.at_owner("é" * 512, bytes(4 * MIB - 1100), 4 * MIB - 5)
        with pytest.raises(gossip.ArgumentError, match="at most 1024 bytes, not 1025"):
            await worker.fill.at_owner(bytes(1025))
        with pytest.raises(gossip.ArgumentError, match="more than the limit of 4,194,304"):
            await worker.fill.at_owner("k", bytes(4 * MIB))
        with pytest.raises(gossip.RemoteError, match="4,194,305 bytes are more than the limit"):
            await worker.fill.at_owner("k", size=4 * MIB - 4)
        await worker.pages.get(bytes(1021))  # msgpack adds three bytes
        with pytest.raises(gossip.ArgumentError, match="at most 1024 bytes, not 1025"):
            await worker.pages.get(bytes(1022))
        with worker.online.track("é" * 1000, "k" * 2095):
            pass
        with (
            pytest.raises(gossip.ArgumentError, match="4,096 bytes together, not 4,097"),
            worker.online.track("é" * 1000, "k" * 2096),
        ):
            pass

    await on(worker, use())


@gossip.sim.test(seeds=1)
async def test_a_use_with_a_wrong_type_or_on_the_loop_says_what_to_do(world):
    [worker] = await Pool(world, declare).add()

    async def use():
        with pytest.raises(gossip.WrongTypeError, match="a cost must be an int"):
            await worker.logins.take("ada", 1.5)
        with pytest.raises(gossip.WrongTypeError, match="a topic must be a str, not int"):
            worker.online.who(7)
        with pytest.raises(gossip.WrongLoopError, match=r"await limit\.aio\.take"):
            worker.logins.blocking.take()
        with pytest.raises(gossip.WrongLoopError, match="`aio` form"):
            worker.logins.blocking.clear()
        with pytest.raises(gossip.StateError, match="already runs an app named test"):
            await gossip.App("test").run(worker.node).__aenter__()
        with pytest.raises(gossip.WrongTypeError, match=r"needs a gossip\.Node"):
            await gossip.App("other").run("node").__aenter__()

    await on(worker, use())
