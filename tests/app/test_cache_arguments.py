"""Caches of functions with several arguments, or none."""

import asyncio
import threading
from datetime import date

import pytest

import gossip
import gossip.sim
from gossip._app.cache.keys import Keys
from gossip._app.values.codec import Codec
from tests.app.pool import Pool, on

LOCK = threading.Lock()


def none():
    return ()


def several(item: str, day: date, *, cents: bool = False):
    return item, day, cents


def optional(item: str = "tea", count: float = 1, lock: asyncio.Lock = LOCK):
    return item, count, lock


def gaps(first: int, second: int = 2, third: int = 3, /):
    return first, second, third


def variadic(*ids: int, **filters: str):
    return ids, filters


def call(*args, **kwargs):
    return args, kwargs


DAY = date(2027, 1, 2)
CALLS = {  # for each function, lists of calls that have the same key
    none: [[call()]],
    several: [
        [call("tea", DAY), call(day=DAY, item="tea"), call("tea", DAY, cents=False)],
        [call("tea", DAY, cents=True)],
        [call("rum", DAY)],
    ],
    optional: [
        [call(), call("tea"), call(item="tea"), call("tea", 1.0), call(lock=LOCK)],
        [call(count=2), call("tea", 2.0)],
    ],
    gaps: [[call(1), call(1, 2), call(1, 2, 3)], [call(1, 2, 4)], [call(1, 4)]],
    variadic: [
        [call()],
        [call(1)],
        [call(1, 2)],
        [call(2, 1)],
        [call(1, a="x", b="y"), call(1, b="y", a="x")],
        [call(ids="x")],
    ],
}


@pytest.mark.parametrize("code", CALLS)
def test_calls_with_the_same_values_have_one_key_in_all_members(code):
    here, there, found = Keys(code), Keys(code), set()
    for same in CALLS[code]:
        [key] = {here.of(args, kwargs) for args, kwargs in same}
        copy = there.decode(here.encode(key))
        assert copy == key
        assert all(there.call(copy)() == code(*args, **kwargs) for args, kwargs in same)
        found.add(here.encode(key))
    assert len(found) == len(CALLS[code])
    assert b"" not in found, "that stands for all keys"


def test_a_first_argument_alone_is_sent_bare_and_no_other_key_is():
    keys = Keys(optional)
    assert keys.encode(keys.of(("rum", 1), {})) == Codec(str, "").encode("rum")
    with pytest.raises(gossip.ArgumentError):
        Codec(object, "").decode(keys.encode(keys.of(("rum", 2), {})))


@pytest.mark.parametrize(
    ("code", "arguments", "text"),
    [
        (none, call(1), "the arguments of none: too many"),
        (several, call("tea"), "missing a required argument: 'day'"),
        (several, call(("tea", DAY)), "missing a required argument: 'day'"),
        (several, call("tea", "today"), "the argument day of several"),
        (several, call(["tea"], DAY), "unhashable"),
        (several, call("t" * 1020, DAY), "at most 1024 bytes"),
        (optional, call(lock=asyncio.Lock()), "the argument lock of optional"),
    ],
)
def test_wrong_arguments_are_refused(code, arguments, text):
    keys = Keys(code)
    with pytest.raises(gossip.ArgumentError, match=text):
        keys.encode(keys.of(*arguments))


@pytest.mark.parametrize(("sender", "receiver"), [(several, none), (none, several), (gaps, none)])
def test_the_key_of_a_function_with_other_parameters_is_not_mistaken(sender, receiver):
    keys = Keys(sender)
    with pytest.raises(gossip.ArgumentError):
        Keys(receiver).decode(keys.encode(keys.of(*CALLS[sender][0][0])))


@pytest.mark.parametrize("at_owner", [False, True])
@gossip.sim.test(seeds=1)
async def test_a_drop_removes_the_value_of_its_arguments_in_all_members(world, at_owner):
    versions = [0]

    def declare(app, worker):
        @app.cache(ttl=100, at_owner=at_owner)
        async def prices(item: str, shop: int, currency: str = "EUR") -> str:
            return f"{item} {shop} {currency} {versions[-1]}"

        @app.cache(ttl=100, at_owner=at_owner)
        def settings() -> int:
            return versions[-1]

        async def read():
            both = [await prices.get("tea", 1), await prices.get("tea", 1, "USD")]
            return [*both, await settings.get()]

        worker.prices, worker.settings_cache, worker.read = prices, settings, read

    reader, writer = await Pool(world, declare).add(2)
    await asyncio.sleep(1)
    assert await on(reader, reader.read()) == ["tea 1 EUR 0", "tea 1 USD 0", 0]
    versions.append(1)
    await on(writer, writer.prices.drop(shop=1, item="tea", currency="USD"))
    assert await on(reader, reader.read()) == ["tea 1 EUR 0", "tea 1 USD 1", 0]
    await on(writer, writer.settings_cache.drop())
    assert await on(reader, reader.read()) == ["tea 1 EUR 0", "tea 1 USD 1", 1]
