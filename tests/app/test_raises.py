"""Exceptions that a function declares reach its caller as themselves."""

import asyncio
import errno
import logging
import pickle
from dataclasses import dataclass
from http import HTTPStatus

import pydantic
import pytest
from fastapi import HTTPException
from starlette import exceptions as starlette
from werkzeug import exceptions as werkzeug

import gossip
import gossip.sim
from gossip._app.functions.raises import Raises
from tests.app.pool import Pool, on


@dataclass(slots=True)
class TooFew(Exception):
    have: int
    need: int


class SoldOut(LookupError):
    def __init__(self, item, *, since):
        super().__init__(f"{item} is sold out")
        self.since = since


@dataclass(frozen=True)
class Frozen(Exception):
    item: str = ""
    status = 500


class Unprintable(Exception):
    def __str__(self):
        return self.missing


class Refusal(Exception):
    status: int
    may_retry = True
    reason = HTTPStatus.BAD_REQUEST
    dsn = ""
    log = None
    _level = 0


ERRORS = {
    "unprintable": Unprintable,
    "surrogate": lambda: ValueError("menu-\udcff.txt"),
    "http": lambda: HTTPException(HTTPStatus.NOT_FOUND, {"item": ["tea"]}, {"X-Why": "gone"}),
    "slots": lambda: TooFew(have=1, need=2),
    "keywords": lambda: SoldOut("tea", since=7),
    "file": lambda: FileNotFoundError(errno.ENOENT, "no such file", "menu.txt"),
    "subclass": lambda: KeyError("tea"),
    "undeclared": lambda: ValueError("tea"),
    "unsendable": lambda: SoldOut("tea", since=object()),
    "ours": lambda: gossip.UnknownMemberError("a nested call has failed"),
}
DECLARED = HTTPException, starlette.HTTPException, TooFew, SoldOut, FileNotFoundError, LookupError


def declaring(raises):
    def declare(app, worker):
        @app.function(raises=raises)
        def fail(kind: str) -> None:
            raise ERRORS[kind]()

        worker.fail = fail

    return declare


async def error_of(worker, kind):
    with pytest.raises(Exception) as raised:  # noqa: PT011
        await on(worker, worker.fail.at("w0", kind))
    return raised.value


@gossip.sim.test(seeds=1)
async def test_a_declared_exception_arrives_with_its_class_and_attributes(world):
    for caller in await Pool(world, declaring(DECLARED)).add(2):
        for kind in "http", "slots", "keywords", "file":
            error, expected = await error_of(caller, kind), ERRORS[kind]()
            assert (type(error), vars(error)) == (type(expected), vars(expected))
            assert (str(error), error.__cause__.member) == (str(expected), "w0")
        assert await error_of(caller, "slots") == TooFew(1, 2)
        assert type(await error_of(caller, "subclass")) is LookupError
    assert caller.node.stats().apps["test"]["function"]["fail"]["errors_total"] == 6


@gossip.sim.test(seeds=1)
async def test_any_other_exception_is_a_remote_error(world, caplog):
    pool = Pool(world, declaring(DECLARED))
    [a], [b] = await pool.add(), await pool.add(declare=declaring(TooFew))
    errors = [await error_of(a, kind) for kind in ("undeclared", "unsendable", "ours")]
    errors += await error_of(b, "http"), (await on(a, a.fail.at_all("http")))["w0"]
    assert {*map(type, errors)} == {gossip.RemoteError}
    assert [error.type for error in errors] == [
        *("ValueError", "SoldOut", "UnknownMemberError", "HTTPException", "HTTPException")
    ]
    assert "SoldOut arrives as a RemoteError" in caplog.text


def test_a_peer_cannot_choose_another_class():
    raises = Raises("f", OSError)

    def build(*state):
        return raises.build(raises._codec.encode(state))

    assert build("SystemExit", [], {}) is raises.build(b"\xc1") is None
    assert type(build("OSError", [errno.ENOENT, "text"], {"__class__": 1})) is OSError


@pytest.mark.parametrize(
    "raises", ["KeyError", KeyError(), [KeyError, int], SystemExit, gossip.UnavailableError]
)
def test_only_classes_of_the_programs_exceptions_can_be_declared(raises):
    with pytest.raises(gossip.ArgumentError, match="raises"):
        gossip.App("a").function(raises=raises)(lambda: None)


@gossip.sim.test(seeds=1)
async def test_an_exception_after_a_failed_task_group_arrives_as_any_other(world):
    """Before Python 3.13, such a group leaves `Task.cancelling` above 0."""

    async def fail():
        await asyncio.sleep(0.1)
        raise ValueError

    def declare(app, worker):
        @app.function(raises=KeyError)
        async def search(declared: bool) -> None:
            worker.runs += 1
            try:
                async with asyncio.TaskGroup() as group:
                    group.create_task(fail())
            except ExceptionGroup:
                raise KeyError(7) if declared else gossip.UnavailableError("no part") from None

        worker.search, worker.runs = search, 0

    owner, caller = await Pool(world, declare).add(2)
    with pytest.raises(gossip.RemoteError, match="no part"):
        await on(caller, caller.search.at("w0", False))
    with pytest.raises(KeyError):
        await on(caller, caller.search.at("w0", True))
    assert owner.runs == 2


def copy_of(error, declared):
    raises = Raises("f", declared)
    return raises.build(raises.encode(error))


def test_an_abort_of_flask_keeps_its_status_and_warns_once_of_its_description(caplog):
    raises = Raises("f", werkzeug.HTTPException)
    for _ in range(2):
        error = raises.build(raises.encode(werkzeug.Forbidden()))
        assert (type(error), error.get_response().status_code) == (werkzeug.HTTPException, 403)
    [warning] = caplog.messages
    assert warning.endswith("without its description; add Forbidden to `raises`")


def test_an_abort_of_flask_loses_nothing_if_all_its_classes_are_declared(caplog):
    sent = werkzeug.TooManyRequests(retry_after=7)
    error = copy_of(sent, werkzeug.default_exceptions.values())
    assert (str(error), error.get_headers()) == (str(sent), sent.get_headers())
    assert not caplog.messages


@pytest.mark.parametrize(
    ("constants", "arrives", "warns"),
    [
        ({"status": 402, "may_retry": False}, {"status": 402, "may_retry": False}, False),
        ({"log": logging.root, "_level": 1, "own": 2, "may_retry": True}, {}, False),
        ({"dsn": "user:secret@db"}, {}, True),
        ({"reason": HTTPStatus.GONE}, {}, True),
        ({"status": property(lambda _: 402)}, {}, True),
    ],
)
def test_a_subclass_sends_only_the_integers_that_it_overrides(caplog, constants, arrives, warns):
    error = copy_of(type("Special", (Refusal,), constants)(), Refusal)
    assert (type(error), vars(error), bool(caplog.messages)) == (Refusal, arrives, warns)


def test_an_attribute_of_the_instance_wins_over_that_of_its_class():
    error = werkzeug.Forbidden()
    error.code = 451
    assert copy_of(error, werkzeug.HTTPException).code == 451


def test_a_frozen_exception_gains_no_attribute(caplog):
    assert vars(copy_of(type("Gone", (Frozen,), {"status": 410})(), Frozen)) == {"item": ""}
    assert "without its status" in caplog.text


@pytest.mark.parametrize("files", [(), ("a",), ("a", None, "b")])
def test_a_declared_os_error_keeps_its_number_text_and_files(files):
    sent = FileNotFoundError(errno.ENOENT, "no such file", *files)
    error = copy_of(sent, OSError)
    assert (type(error), error.errno, error.args) == (OSError, errno.ENOENT, sent.args)
    assert str(error) == str(pickle.loads(pickle.dumps(error))) == str(sent)


def test_a_subclass_of_a_built_in_class_keeps_its_text_without_args():
    with pytest.raises(pydantic.ValidationError) as raised:
        pydantic.TypeAdapter(int).validate_python("x")
    assert str(copy_of(raised.value, ValueError)) == str(raised.value)
    assert copy_of(UnicodeError(), ValueError).args == ()


@gossip.sim.test(seeds=1)
async def test_a_frozen_exception_arrives_also_through_a_nested_call(world):
    def declare(app, worker):
        @app.function(raises=Frozen)
        async def order(depth: int) -> None:
            if depth:
                await order.at("w0", depth - 1)
            raise Frozen(f"depth {depth}")

        worker.order = order

    for caller in await Pool(world, declare).add(2):
        calls = [on(caller, caller.order.at("w0", depth)) for depth in (0, 1)]
        assert await asyncio.gather(*calls, return_exceptions=True) == [Frozen("depth 0")] * 2


@gossip.sim.test(seeds=1)
async def test_an_exception_arrives_although_its_text_cannot_be_made_or_encoded(world, caplog):
    caplog.set_level(logging.CRITICAL, "gossip")  # xdist cannot send a log with a surrogate
    pool = Pool(world, declaring(Unprintable))
    [a], [b] = await pool.add(), await pool.add(declare=declaring(()))
    assert type(await error_of(a, "unprintable")) is Unprintable
    assert (await error_of(b, "unprintable")).text == "<its __str__ raised AttributeError>"
    assert (await error_of(b, "surrogate")).text == r"menu-\udcff.txt"


@gossip.sim.test(seeds=1)
async def test_a_load_at_the_owner_reports_an_exception_without_a_text(world):
    def declare(app, worker):
        @app.cache(ttl=60, at_owner=True)
        async def price(item: str) -> int:
            raise Unprintable

        worker.price = price

    for caller in await Pool(world, declare).add(2):
        with pytest.raises(gossip.RemoteError, match="Unprintable"):
            await on(caller, caller.price.get("tea"))
