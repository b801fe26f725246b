"""Values keep their types, by their annotations; everything else is refused."""

import enum
import socket
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from random import Random
from typing import Annotated, Any, Literal, NamedTuple, NewType, NotRequired, TypedDict
from uuid import UUID

import msgpack
import pydantic
import pytest

import gossip
from gossip._app.values.codec import Codec, pack, unpack
from tests.app.drawn_values import INTS
from tests.support.fuzz import mutated


class Color(enum.Enum):
    RED = "red"


@dataclass(frozen=True)
class Tree:
    name: str
    children: tuple["Tree", ...] = ()


@dataclass(frozen=True)
class Leaf:
    name: str


@dataclass
class Counted:
    count: int = field(init=False, default=0)


class Point(NamedTuple):
    x: int
    y: float


class Options(TypedDict):
    color: Color
    size: NotRequired[int]


class User(pydantic.BaseModel):
    id: int = pydantic.Field(alias="ID")
    avatar: bytes = b"\xff"
    home: pydantic.HttpUrl | None = None
    password: pydantic.SecretStr | None = None
    tree: Tree | None = None


counted = Counted()
counted.count = 3

VALUES = [
    (Any, {"a": [1, (2, (b"3", None))], (4, 5): 6.5}),
    (list[int], [2**64, -(2**127), 2**127]),
    (list[float], [number / 7 for number in range(-7, 40)]),
    (list[float | None], [0.5] * 20 + [None]),
    (str, "lone \udc80"),
    (list[tuple[int, str]], [(1, "a")]),
    (Sequence[int], [1, 2]),
    (set[UUID], {UUID(int=7)}),
    (Mapping[Leaf, frozenset[int]], {Leaf("a"): frozenset({1})}),
    (dict[int, date], {1: date(2026, 1, 2)}),
    (datetime, datetime(2026, 1, 2, 3, 4, 5, 6, UTC)),
    (tuple[timedelta, Decimal], (timedelta(-1, 2, 3), Decimal("0.10"))),
    (list[int | str | None], [1, "1", None]),
    (list[Tree | Leaf | int], [Leaf("a"), Tree("a", (Tree("b"),)), 3]),
    (list[int] | list[str], ["a"]),
    (Literal["a", Color.RED], Color.RED),
    (Annotated[NewType("Id", int), "note"], 7),
    (Point, Point(1, 2.0)),
    (Options, {"color": Color.RED}),
    (Counted, counted),
    (User, User(ID=7, home="https://example.com/a", password="secret", tree=Tree("t"))),
]


@pytest.mark.parametrize(("annotation", "value"), VALUES)
def test_a_value_arrives_equal_and_with_its_type(annotation, value):
    codec = Codec(annotation, "it")
    copy = codec.decode(codec.encode(value))
    assert (copy, repr(copy)) == (value, repr(value))


@pytest.mark.parametrize(
    ("annotation", "value", "text"),
    [
        (int, "7", "expected int, not str"),
        (Any, Leaf("a"), "Leaf needs an annotation"),
        (Sequence[str], "ab", "not str"),
        (Tree, Tree("a", (Leaf("b"),)), "Tree.children: expected Tree, not Leaf"),
        (Options, {}, "lacks color"),
        (date, datetime(2030, 1, 2, 3), "expected date, not datetime"),
        (bytes, bytes(5 << 20), "more than the limit"),
    ],
    ids=range(7),
)
def test_a_wrong_value_is_refused_before_it_is_sent(annotation, value, text):
    with pytest.raises(gossip.ArgumentError, match=text):
        Codec(annotation, "it").encode(value)


@pytest.mark.parametrize("annotation", [socket.socket, list[Callable[[], int]], "Undefined"])
def test_a_type_that_cannot_travel_is_refused_when_the_function_is_declared(annotation):
    def send(value: annotation) -> None: ...

    with pytest.raises(gossip.WrongTypeError, match=" of send"):
        gossip.App("a").function()(send)


def test_two_versions_of_a_class_read_each_other():
    old, new = Codec(Leaf, "it"), Codec(Tree | None, "it")
    assert new.decode(old.encode(Leaf("a"))) == Tree("a")
    assert old.decode(new.encode(Tree("a", (Tree("b"),)))) == Leaf("a")


def test_deeply_nested_tuples_are_refused():
    data = msgpack.packb([])
    for _ in range(2000):
        data = msgpack.packb([msgpack.ExtType(1, data)])
    with pytest.raises(gossip.WrongTypeError):
        Codec(Any, "it").decode(data)


def test_mutated_data_is_decoded_or_refused():
    chance, refused = Random(1), 0
    for annotation, value in VALUES:
        codec = Codec(annotation, "it", private=True)
        seeds = [codec.encode(value)]
        for _ in range(200):
            try:
                codec.decode(mutated(chance, seeds))
            except gossip.WrongTypeError:
                refused += 1
    assert 1000 < refused < 200 * len(VALUES)


@pytest.mark.parametrize("size", [0, 1, 2, 3, 15, 16, 31, 32, 255, 256, 65535, 65536])
def test_plain_values_have_the_bytes_that_the_package_msgpack_makes(size):
    def tuple_as_extension(value):
        return msgpack.ExtType(1, msgpack.packb([*value]))

    numbers = [each for each in INTS if -(2**63) <= each < 2**64]
    value = ["é" * size, "x" * size, bytes(size), [1] * size, (1,) * size, numbers, 0.5, None, True]
    value.append(dict.fromkeys(range(size)))
    data = msgpack.packb(value, default=tuple_as_extension, strict_types=True)
    assert (pack(value), unpack(data)) == (data, value)
    assert unpack(msgpack.packb(0.5, use_single_float=True)) == 0.5


def test_a_long_list_of_floats_may_have_an_int():
    codec = Codec(list[float], "it")
    for data in (codec.encode([0.5] * 20 + [1]), pack([0.5] * 20 + [1])):
        assert repr(codec.decode(data)) == repr([0.5] * 20 + [1.0])


def test_a_value_that_contains_itself_or_is_nested_too_deeply_is_refused():
    cycle = []
    cycle.append(cycle)
    with pytest.raises(gossip.WrongTypeError, match="contains itself"):
        pack(cycle)
    for head in (b"\x91", b"\x81\x01", b"\xdc\x00\x04\xa0"):
        with pytest.raises(gossip.WrongTypeError, match="too deeply"):
            unpack(head * 100_000)


@dataclass
class Left:
    next: "Left | Right | None"


@dataclass
class Right:
    next: "Left | Right | None"


def test_the_work_for_nested_unions_without_tags_is_bounded():
    nested = "neither"
    for _ in range(100):
        nested = {"next": nested}
    with pytest.raises(gossip.WrongTypeError, match="too many arms"):
        Codec(Left, "it").decode(pack(nested))
