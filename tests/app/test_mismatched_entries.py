"""An entry whose values break their annotations moves as it is."""

from collections import deque
from dataclasses import dataclass, field
from typing import Generic, Literal, NamedTuple, TypedDict, TypeVar

import msgpack
import pydantic
import pytest

import gossip
import gossip.sim
from gossip._app.values.codec import Codec, first_scalar
from gossip._app.values.entry_codec import EntryCodec
from gossip.cli._entry_json import entry_fields
from tests.app.counters import URL
from tests.app.pool import on
from tests.app.versions import ITEMS, USERS, Deploys, shop

T = TypeVar("T")
once = gossip.sim.test(seeds=1)


@dataclass
class Line:
    cents: int


@dataclass
class Order:
    lines: list[Line]
    next: "Order | None" = None


@dataclass
class Sorted:
    tags: list[str]
    total: int = 0

    def __post_init__(self):
        self.tags.reverse()
        self.total = 0


@dataclass
class Box(Generic[T]):
    item: T
    more: list[T] = field(default_factory=list)


class Point(NamedTuple):
    x: int


class Sizes(TypedDict):
    width: int
    line: Line


class Profile(pydantic.BaseModel):
    tags: list[str] = []
    site: pydantic.HttpUrl | None = None
    _visits: int = 0


def changed(value, **attributes):
    for name, each in attributes.items():
        setattr(value, name, each)
    return value


def codec_of(annotation):
    return EntryCodec(tuple[str, annotation], "the entries")


MISMATCHES = [
    (int, 0.5),
    (str, None),
    (list[float], (1, "a")),
    (tuple[int, int], (1, 2, 3)),
    (Literal["a"], "b"),
    (int | str, [2**70]),
    (set[str], {"a", 1}),
    (deque[int], deque([1, "a"], maxlen=3)),
    (dict[str, Line], {1: Line(1), "b": None}),
    (Order, Order([Line(1), 7], Order([Line(0.5)], next=False))),
    (Line | Order, Line("1")),
    (list[int] | list[Line], [Line(1), Line(None)]),
    (Box[Line], Box(Line(0.5), [Line(1), "a"])),
    (Point, Point("a")),
    (Sizes, {"width": 0.5, "line": Line(1)}),
    (Sorted, changed(Sorted([]), tags=["a", 1], total=0.5)),
    (Profile, changed(Profile(), tags=["a", 1])),
    (Profile, changed(Profile(), site=7)),
    (Profile, changed(Profile(), _visits=0.5)),
]


@pytest.mark.parametrize(("annotation", "value"), MISMATCHES, ids=repr)
def test_a_value_that_breaks_its_annotation_arrives_unchanged(annotation, value, caplog):
    codec = codec_of(annotation)
    (_, copy), dropped = codec.decode_entry(codec.encode_to_move(("key", value)))
    assert (type(copy), copy, dropped) == (type(value), value, ())
    assert "does not match its annotation, and moves as it is" in caplog.text


def test_the_warning_names_the_field_that_holds_the_value(caplog):
    codec_of(Order).encode_to_move(("key", Order([Line(0.5), 7])))
    assert [each.split()[2] for each in caplog.messages] == ["Line.cents", "Order.lines"]


def test_an_entry_that_fits_is_written_as_for_a_store(caplog):
    codec, entry = codec_of(Order), ("key", Order([Line(1)]))
    assert codec.encode_to_move(entry) == codec.encode(entry)
    assert not caplog.messages


def test_only_the_mismatch_is_in_extension_5():
    data = codec_of(list[int]).encode_to_move(("key", [1, "a"]))
    assert data == b"\x92\xa3key\x92\x01\xc9\x00\x00\x00\x02\x05\xa1a"
    assert entry_fields(msgpack.packb([data])) == {"entries": [{"key": "key", "value": [1, "a"]}]}


def test_the_key_of_an_unread_entry_may_break_its_annotation():
    assert first_scalar(codec_of(int).encode_to_move((7, 1))) == 7


def test_the_error_names_the_value_that_cannot_move():
    with pytest.raises(gossip.WrongTypeError, match=r"Order\.next: expected Order, not object"):
        codec_of(Order).encode_to_move(("key", Order([Line(0.5)], object())))


def test_an_entry_that_contains_itself_is_refused():
    items = []
    items.append(items)
    with pytest.raises(gossip.WrongTypeError, match="expected int, not list"):
        codec_of(list[int]).encode_to_move(("key", items))


def test_an_argument_or_a_result_must_still_fit():
    data = codec_of(int).encode_to_move(("key", 0.5))
    codec = Codec(tuple[str, int], "the result")
    with pytest.raises(gossip.WrongTypeError):
        codec.decode(data)
    with pytest.raises(gossip.WrongTypeError, match="expected int, not float"):
        codec.encode(("key", 0.5))


DISCOUNT = """
@app.function(handover=carts)
async def discount(user: int) -> float:
    carts[user].total *= 0.5
    return carts[user].total
"""


def discounts(total):
    return shop(fields=f"{ITEMS}; total: {total} = 25", below=DISCOUNT)


async def discount_all(worker):
    return {await on(worker, worker.discount.at_owner(user)) for user in USERS}


@once
async def test_such_entries_survive_deploys_and_a_corrected_annotation(world, caplog):
    deploys = Deploys(world, "")
    worker = await deploys.start(discounts("int"), 2)
    await deploys.fill()
    assert await discount_all(worker) == {12.5}
    await deploys.roll(discounts("int"))
    assert await discount_all(await deploys.roll(discounts("float"))) == {6.25}
    assert not await deploys.check()
    assert "Cart.total does not match its annotation" in caplog.text


@once
async def test_with_a_store_the_call_that_breaks_the_annotation_fails_instead(world):
    deploys = Deploys(world, URL)
    worker = await deploys.start(discounts("int"))
    await deploys.fill()
    with pytest.raises(gossip.RequestError, match="expected int, not float"):
        await discount_all(worker)
    assert await discount_all(await deploys.roll(discounts("float"))) == {12.5}


@once
async def test_a_store_that_is_added_keeps_such_entries(world):
    deploys = Deploys(world, "")
    worker = await deploys.start(discounts("int"))
    await deploys.fill()
    await discount_all(worker)
    deploys.store = URL
    await deploys.roll(discounts("int"))
    await deploys.stop(deploys.workers[0])
    assert await discount_all(await deploys.start(discounts("float"))) == {6.25}
