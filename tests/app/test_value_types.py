"""What happens to particular types: constructors, private attributes, warnings, and deploys that
change an annotation."""

from __future__ import annotations

import asyncio
import enum
import threading
from collections import Counter, defaultdict, deque
from collections.abc import Sequence
from dataclasses import InitVar, dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Any, Generic, Literal, NamedTuple, NotRequired, TypedDict, TypeVar
from zoneinfo import TZPATH, ZoneInfo

import pydantic
import pytest
from pydantic.alias_generators import to_camel
from pydantic_core import core_schema

import gossip
import gossip.sim
from gossip._app.values.annotations import Late
from gossip._app.values.arms import Arms
from gossip._app.values.codec import Codec, pack
from tests.app.drawn_values import Page, exactly

if TYPE_CHECKING:
    from sqlite3 import Row

T = TypeVar("T")


def copy_of(annotation, value, receiver=None, *, private=False):
    data = Codec(annotation, "it", private=private).encode(value)
    return Codec(receiver or annotation, "it", private=private).decode(data)


@dataclass
class Charge:
    cents: int


@dataclass
class Refund:
    cents: int


class Patch(TypedDict):
    id: int
    note: NotRequired[str]


class Plan(enum.StrEnum):
    FREE = "free"


class Limit(enum.Enum):
    NONE = None


class Account(pydantic.BaseModel, use_enum_values=True):
    plans: list[Plan]
    default: Plan = Plan.FREE


@pydantic.dataclasses.dataclass(config=pydantic.ConfigDict(alias_generator=to_camel))
class Purge:
    user_id: int
    dry_run: bool = False

    @pydantic.field_validator("user_id")
    @classmethod
    def shift(cls, value):
        return value + 1


@dataclass
class Salted:
    password: InitVar[str]
    digest: str = ""

    def __post_init__(self, password):
        self.digest = password[::-1]


@dataclass
class Days(Page[date]):
    more: int = 0


@dataclass
class Chain(Generic[T]):
    value: T
    next: Chain[T] | None = None
    wider: Chain[list[T]] | None = None


class Box(pydantic.BaseModel, Generic[T]):
    item: T


DAY = date(2030, 1, 2)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (list[Charge] | list[Refund], [Refund(1)]),
        (list[float] | list[int], [2**60 + 1]),
        (Page[date] | Page[str], Page("2030-01-02", [])),
        (Patch, {"id": 1}),
        (Account, Account(plans=[Plan.FREE])),
        (Purge, Purge(userId=1, dryRun=True)),
        (Salted, Salted("abc")),
        (Days, Days(DAY, [DAY])),
        (Chain[date], Chain(DAY, Chain(DAY), Chain([DAY]))),
        (Box[date], Box[date](item=DAY)),
        (pydantic.RootModel[list[date]], pydantic.RootModel[list[date]]([DAY])),
        (defaultdict[str, Charge], defaultdict(Charge, a=Charge(1))),
        (bytearray, bytearray(b"a")),
        (TypeVar("Day", bound=date), DAY),
    ],
    ids=str,
)
def test_a_value_arrives_unchanged(annotation, value, caplog):
    assert exactly(copy_of(annotation, value)) == exactly(value)
    assert not caplog.text


@pytest.mark.parametrize(
    ("annotation", "value", "text"),
    [
        (dict[str, int], Counter(a=1), "Counter arrives as dict"),
        (Sequence[int], (1, 2), "tuple arrives as list"),
        (str, Plan.FREE, "Plan arrives as str"),
        (float, 2**60 + 1, "int arrives as float"),
        (Patch, {"id": 1, "other": 2}, "'other'"),
        (defaultdict[str, int], defaultdict(lambda: 7), "default_factory"),
        (Page[int], Page("a", []), "does not match its annotation"),
        (Page[Counter[str]], Page({"a": 1}, []), "does not match its annotation"),
        (Limit | None, Limit.NONE, "Limit arrives as None"),
        (Decimal, 0, "int arrives as Decimal"),
    ],
    ids=range(10),
)
def test_a_loss_is_logged_once_by_the_sender(annotation, value, text, caplog):
    codec = Codec(annotation, "it")
    codec.encode(value), codec.encode(value)
    [record] = caplog.records
    assert text in record.getMessage()


@pytest.mark.parametrize(
    ("old", "new", "value"),
    [
        (list[str], list[str] | bytes, ["list", "a"]),
        (list[str] | bytes, list[str] | int, ["a"]),
        (list[int] | bytes, Sequence[int | str] | bytes, [1]),
        (list[Decimal] | list[str], list[str], []),
        (list[Decimal] | list[str], list[str] | list[Decimal], ["007"]),
        (list[Any], list[Any] | Charge, [1]),
        (Literal["a"] | int, str, "a"),
        (Charge, Charge | Patch, Charge(1)),
        (dict[str, int], dict[str | int, int], {"a": 1}),
        (Page[list[int]], Page[list[int] | date], Page([1], [])),
    ],
    ids=range(10),
)
def test_a_value_that_fits_two_versions_passes_between_them(old, new, value, caplog):
    assert exactly(copy_of(old, value, new)) == exactly(copy_of(new, value, old)) == exactly(value)
    assert not caplog.text


@pytest.mark.parametrize(
    ("old", "new", "value", "expected"),
    [
        (dict[str, int], Counter[str], {"a": 1}, Counter(a=1)),
        (dict[str, list[int]], defaultdict[str, list[int]], {}, defaultdict(list)),
        (list[int], deque[int], [1], deque([1])),
        (Any, dict[str, tuple[int, int]], {"a": (1, 2)}, {"a": (1, 2)}),
        (list[Charge] | int, list[Refund] | int, [Charge(1)], [Refund(1)]),
    ],
    ids=range(5),
)
def test_a_deploy_may_make_a_type_more_exact_or_rename_a_class(old, new, value, expected):
    assert exactly(copy_of(old, value, new)) == exactly(expected)


@pytest.mark.parametrize(
    ("old", "new", "value"),
    [
        (Charge | Refund, Charge, Refund(1)),
        (list[Charge] | list[Refund], list[Charge] | int, [Refund(1)]),
        (date | int, str | int, DAY),
        (Page[date], Page[Any], Page(DAY, [])),
        (list[str], list[int], ["1"]),
    ],
    ids=range(5),
)
def test_a_value_that_does_not_fit_the_receiver_is_refused(old, new, value):
    with pytest.raises(gossip.WrongTypeError):
        copy_of(old, value, new)


@pytest.mark.parametrize(
    ("old", "new", "value", "expected"),
    [
        (deque[int], list, deque([1, 2], 5), [1, 2]),
        (deque[int], Sequence[int], deque([1, 2], 5), [1, 2]),
        (defaultdict[str, float], dict[str, float], defaultdict(int, a=1.5), {"a": 1.5}),
    ],
    ids=range(3),
)
def test_a_plainer_container_gets_the_items_with_a_warning(old, new, value, expected, caplog):
    assert exactly(copy_of(old, value, new)) == exactly(expected)
    assert "maxlen or default_factory" in caplog.text


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Counter[str], Counter(a=1)),
        (defaultdict[str, int], defaultdict(int, a=1)),
        (date | str, DAY),
        (list[set[int] | list[int]], [{1}, [2]]),
    ],
    ids=str,
)
def test_an_entry_keeps_its_type_if_only_the_sender_states_it(annotation, value, caplog):
    assert exactly(copy_of(annotation, value, Late(annotation))) == exactly(value)
    assert not caplog.text


class Vector:
    """A type of pydantic's that has no `__eq__`."""

    def __init__(self, items):
        self.items = items

    @classmethod
    def __get_pydantic_core_schema__(cls, source, handler):
        dump = core_schema.plain_serializer_function_ser_schema(lambda vector: vector.items)
        return core_schema.no_info_plain_validator_function(cls, serialization=dump)


class Array(Vector):
    """Like an array of NumPy, it compares item by item, and has no truth value."""

    def __eq__(self, other):
        return Array([a == b for a, b in zip(self.items, other.items, strict=True)])

    __ne__, __hash__ = __eq__, None

    def __bool__(self):
        raise ValueError("ambiguous")


@pytest.mark.parametrize("kind", [Vector, Array])
def test_a_type_of_pydantic_need_not_be_comparable(kind, caplog):
    assert copy_of(kind, kind([1, 2])).items == [1, 2]
    assert not caplog.text


class Open(pydantic.BaseModel, extra="allow"):
    item: int


@pytest.mark.parametrize(
    ("old", "new", "value", "expected"),
    [
        (dict[str, int], Charge, {"cents": 1, "tip": 2}, Charge(1)),
        (Open, Box[int], Open(item=1, tip=2), Box[int](item=1)),
    ],
    ids=range(2),
)
def test_a_receiver_logs_the_field_that_it_drops(old, new, value, expected, caplog):
    assert copy_of(old, value, new) == expected
    assert "has no field 'tip'" in caplog.text


def test_a_message_of_a_later_release_may_have_more_fields(caplog):
    assert Codec(Charge, "it").from_plain({"cents": 1, "tip": 2}) == Charge(1)
    assert not caplog.text


class Folder(TypedDict):
    child: Folder | Link | float


class Link(TypedDict):
    child: Folder | Link | float


def test_nested_unions_are_not_tried_in_every_combination():
    value = 1  # no arm fits exactly, and there are 2**60 combinations
    for _ in range(60):
        value = {"child": value}
    assert copy_of(Folder, value) == value


def test_a_guess_between_two_arms_is_logged(caplog):
    assert copy_of(Charge, Charge(1), Charge | Refund) == Charge(1)
    assert "fits several of its arms" in caplog.text


@dataclass
class Player:
    most: int
    health: int = 0
    log: list[str] = field(default_factory=list)
    scores: dict[str, int] = field(default_factory=dict)

    def __post_init__(self):
        self.health = self.most
        self.log.append("created")
        self.scores = Counter(self.scores)
        self.lock, self.best = threading.Lock(), self.scores.most_common


def test_post_init_runs_but_changes_no_field(caplog):
    player = Player(100)
    player.health = 30
    copy = copy_of(Player, player, private=True)
    assert exactly(copy) == exactly(player)
    assert not copy.lock.locked()
    assert copy.best.__self__ is copy.scores
    player.rank = 3
    copy_of(Player, player, private=True)
    assert "Player.rank is not a field" in caplog.text
    assert "Player.lock" not in caplog.text


@dataclass
class Reversing:
    children: list[Reversing]

    def __post_init__(self):
        self.children.reverse()


def test_a_deep_tree_whose_constructor_changes_it_in_place_is_restored():
    tree = Reversing([])
    for _ in range(60):
        tree = Reversing([tree, Reversing([])])
    assert copy_of(Reversing, tree) == tree


class Poll(pydantic.BaseModel):
    votes: int = 0
    _voters: set[date] = pydantic.PrivateAttr(default_factory=set)
    _lock: asyncio.Lock = pydantic.PrivateAttr(default_factory=asyncio.Lock)

    def model_post_init(self, context):
        self.votes += 1


@pytest.mark.parametrize("private", [True, False], ids=["entry", "argument"])
def test_private_attributes_travel_only_in_entries(private, caplog):
    poll = Poll()
    poll._voters.add(DAY)
    copy = copy_of(Poll, poll, private=private)
    assert (copy.votes, copy._voters, type(copy._lock)) == (
        1,
        {DAY} if private else set(),
        asyncio.Lock,
    )
    assert "Poll._lock" in caplog.text
    assert ("Poll._voters" in caplog.text) != private


class Order(pydantic.BaseModel):
    lines: list[Line]


ORDERS = Codec(Order, "it")


class Line(pydantic.BaseModel):
    count: int


def test_a_model_may_name_a_class_that_is_defined_after_the_declaration():
    order = Order(lines=[Line(count=1)])
    assert ORDERS.decode(ORDERS.encode(order)) == order


@pytest.mark.slow
def test_a_row_of_sqlmodel_can_be_changed_and_stored():
    import sqlmodel  # takes half a second

    class Hero(sqlmodel.SQLModel, table=True):
        id: int | None = sqlmodel.Field(default=None, primary_key=True)
        name: str

    engine = sqlmodel.create_engine("sqlite://")
    sqlmodel.SQLModel.metadata.create_all(engine)
    hero = copy_of(Hero, Hero(name="a"))
    hero.name = "b"
    with sqlmodel.Session(engine) as session:
        session.add(hero)
        session.commit()
        assert copy_of(Hero, hero).model_dump() == {"id": 1, "name": "b"}
    engine.dispose()


@gossip.sim.test(seeds=1)
async def test_a_cache_takes_a_time_in_the_repeated_hour_and_ignores_its_return_type(world):
    app, loads = gossip.App("shop"), []

    @app.cache(ttl=60)
    async def tariff(key: tuple[str, datetime]) -> Row | None:
        loads.append(key[1].isoformat())

    first = datetime(2027, 10, 31, 2, tzinfo=ZoneInfo("Europe/Paris"))
    async with gossip.Node("n") as node, app.run(node):
        for hour in (first, first, first.replace(fold=1)):
            await tariff.get(("a", hour))
        await tariff.drop(("a", first))
        await tariff.get(("a", first))
    assert [each[-6:] for each in loads] == ["+02:00", "+01:00", "+02:00"]


PARIS = ZoneInfo("Europe/Paris")


@pytest.mark.parametrize(
    "value",
    [
        datetime(2027, 3, 27, 9, tzinfo=PARIS),
        *(datetime(2027, 10, 31, 2, 30, tzinfo=PARIS, fold=fold) for fold in (0, 1)),  # repeated
        *(datetime(2027, 3, 28, 2, 30, tzinfo=PARIS, fold=fold) for fold in (0, 1)),  # skipped
        datetime.min.replace(tzinfo=PARIS),
        time(9, tzinfo=PARIS),
    ],
    ids=str,
)
def test_a_time_keeps_its_zone(value):
    assert repr(copy_of(type(value), value)) == repr(value)


def test_a_time_keeps_its_instant_if_the_rules_of_its_zone_have_changed():
    copy = Codec(datetime, "it").decode(pack("2027-07-01 09:00:00+01:00[Europe/Paris]"))
    assert (copy.hour, copy.tzinfo) == (10, PARIS)


@pytest.mark.parametrize("name", [None, "local", "../x"])
def test_a_zone_that_no_receiver_could_load_is_sent_as_its_offset(name):
    with Path(TZPATH[0], "Europe/Paris").open("rb") as file:
        value = datetime(2027, 3, 27, 9, tzinfo=ZoneInfo.from_file(file, name))
    assert str(copy_of(datetime, value)) == "2027-03-27 09:00:00+01:00"


@pytest.mark.parametrize("end", ["+01:00[Mars/Gale]", "+01:00[Europe]", "+01:00[/etc]", "[UTC]"])
def test_a_time_with_an_unknown_zone_or_no_offset_is_refused(end):
    with pytest.raises(gossip.WrongTypeError, match="time zone"):
        Codec(datetime, "it").decode(pack(f"2027-03-27 09:00:00{end}"))


class Draft(pydantic.BaseModel):
    _tags: list[str] = pydantic.PrivateAttr(default_factory=list)
    _day: date | None = None
    _counts: dict[str, int] = pydantic.PrivateAttr(default_factory=dict)


@pytest.mark.parametrize(
    ("private", "changes", "text"),
    [
        (False, {}, ""),
        (False, {"_tags": ["new"]}, "Draft._tags is not sent: only a handover sends it"),
        (False, {"_day": DAY}, "Draft._day is not sent"),
        (True, {"_day": "today"}, "Draft._day is not sent: expected"),
        (True, {"_counts": Counter(a=1)}, "Counter arrives as dict"),
    ],
    ids=range(5),
)
def test_only_a_private_attribute_that_has_changed_is_reported(private, changes, text, caplog):
    draft = Draft()
    draft.__pydantic_private__.update(changes)
    copy_of(Draft, draft, private=private)
    assert [text in each for each in caplog.messages] == [True] * bool(text)


class Tipped(pydantic.BaseModel, extra="allow"):
    item: int
    tip: tuple[int, int] = (0, 0)
    total: int = pydantic.Field(default_factory=lambda given: given["item"] + 1)
    notes: list[str] = pydantic.Field(default_factory=list)

    def model_post_init(self, context):
        self.model_extra.clear()


def test_a_model_takes_extra_fields_that_it_now_declares_and_fills_in_the_others():
    copy = copy_of(Open, Open(item=1, tip=(2, 3), other=4), Tipped)
    assert copy.model_dump() == {"item": 1, "tip": (2, 3), "total": 2, "notes": [], "other": 4}


class Point(NamedTuple):
    cents: int
    unit: str = "EUR"


@dataclass
class Sealed:
    secret: InitVar[str]
    cents: int
    unit: str = "EUR"
    notes: list[str] = field(default_factory=list)


@pydantic.dataclasses.dataclass
class Nested:
    cents: int = pydantic.Field(validation_alias=pydantic.AliasPath("price", 0))
    notes: list[str] = pydantic.Field(default_factory=list)


@pytest.mark.parametrize(
    ("new", "expected"),
    [(Point, Point(1)), (Sealed, Sealed("", 1)), (Nested, Nested(price=[1]))],
    ids=range(3),
)
def test_a_field_that_the_sender_lacks_gets_its_default_or_is_refused(new, expected):
    assert exactly(copy_of(Charge, Charge(1), new)) == exactly(expected)
    with pytest.raises(gossip.WrongTypeError, match="cents"):
        copy_of(dict[str, int], {}, new)


def test_a_literal_arrives_as_its_choice_with_a_warning(caplog):
    assert [copy_of(Literal[1, True], each) is each for each in (1, True)] == [True, True]
    assert not caplog.text
    assert copy_of(Literal["paid", Plan.FREE], "free") is Plan.FREE
    assert "'free' arrives as <Plan.FREE" in caplog.text


def test_a_type_of_pydantic_that_changes_a_value_is_reported(caplog):
    assert copy_of(pydantic.HttpUrl, pydantic.HttpUrl("http://a/")) == pydantic.HttpUrl("http://a/")
    assert not caplog.text
    assert type(copy_of(Vector, Array([1]))) is Vector
    assert "pydantic changes a Array that is sent as Vector" in caplog.text


@pytest.mark.parametrize("late", [Late(int, asyncio.Lock), Late(asyncio.Lock, int)], ids=range(2))
def test_a_type_variable_needs_only_its_bound_or_its_argument_to_be_sendable(late):
    assert copy_of(late, 7) == 7
    with pytest.raises(gossip.WrongTypeError):
        copy_of(late, "seven")


def test_only_some_kinds_of_loss_are_logged_for_one_annotation(monkeypatch, caplog):
    monkeypatch.setattr("gossip._app.limits.LOSS_WARNINGS_MAX", 2)
    codec = Codec(Patch, "it")
    for key in "abc":
        codec.encode({"id": 1, key: 2})
    assert len(caplog.records) == 2


def watched_classes():
    """Dataclasses that run code of the program when an instance is made."""

    class Counted(type):
        def __call__(cls, *args, **kwargs):
            made.append(cls)
            return super().__call__(*args, **kwargs)

    def new(cls, *args, **kwargs):
        made.append(cls)
        return object.__new__(cls)

    def store(self, name, value):
        made.append(type(self))
        vars(self)[name] = value

    made, fields = [], {"__annotations__": {"cents": int}}
    watched = property(lambda self: vars(self)["cents"], lambda self, it: store(self, "cents", it))
    for kind, more in (
        (Counted, {}),
        (type, {"__new__": new}),
        (type, {"__setattr__": store}),
        (type, {"cents": watched}),
        (type, {"__init__": lambda self, cents: store(self, "cents", cents)}),
    ):
        yield dataclass(kind("Watched", (), fields | more), init="__init__" not in more), made


@pytest.mark.parametrize(("kind", "made"), [*watched_classes()], ids=range(5))
def test_a_receiver_runs_the_code_that_makes_an_instance(kind, made):
    assert copy_of(Charge, Charge(1), kind).cents == 1
    assert kind in made


@pytest.mark.parametrize(
    ("old", "new", "value", "expected"),
    [
        (list[int] | list[str], list[float] | list[str], [1], [1.0]),
        (list[int] | list[str], list[int | None] | list[str], [1], [1]),
        (list[int | None] | list[str], list[int] | list[str], [1], [1]),
        (dict[str, list[int]] | dict[str, str], dict[str, Any] | int, {"a": [1]}, {"a": [1]}),
        (list[int] | list[str], list[date] | int, [], []),
        (list[Charge] | int, Sequence[Refund] | int, [Charge(1)], [Refund(1)]),
    ],
    ids=range(6),
)
def test_an_arm_is_found_if_a_deploy_has_widened_or_narrowed_it(old, new, value, expected):
    assert exactly(copy_of(old, value, new)) == exactly(expected)


def test_the_descriptions_of_arms_are_those_that_other_releases_send():
    twin = type("Charge", (), {})
    arms = Sequence[Charge], tuple[twin, ...], Literal[1, 2, "a"], dict[str, T | None], Late(date)
    assert str(Arms(arms)) == (
        "list[Charge] | tuple[Charge_2] | int|str | dict[str,Any|NoneType] | date"
    )


class Labelled(enum.Enum):
    PAID = "paid", "Paid in full"
    NO_ITEM = 404, "No such item"
    NO_USER = 404, "No such user"

    def __init__(self, value, label):
        self._value_ = value
        self.label = label


class Coded(enum.Enum):
    PAID = "paid", 1
    NO_ITEM = "gone", 2
    NO_USER = "gone", 3

    @property
    def value(self):
        return self._value_[0]


@pytest.mark.parametrize("kind", [Labelled, Coded])
def test_a_member_arrives_although_its_enum_cannot_look_up_its_value(kind):
    assert copy_of(kind, kind.PAID) is kind.PAID


@pytest.mark.parametrize("value", ["unknown", "gone"])
def test_an_enum_refuses_the_value_of_no_member_or_of_several(value):
    with pytest.raises(gossip.ArgumentError, match="not a valid"):
        copy_of(str, value, Coded)


@pytest.mark.parametrize(
    ("kind", "time"),
    [
        (pydantic.FutureDatetime, datetime.fromisoformat("2001-02-03T04:05:06Z")),
        (pydantic.FutureDate, date(2001, 2, 3)),
        (pydantic.PastDatetime, datetime.fromisoformat("2999-02-03T04:05:06")),
        (pydantic.PastDate, date(2999, 2, 3)),
    ],
)
def test_a_time_is_compared_with_the_clock_only_outside_models_and_entries(kind, time):
    model = pydantic.create_model("Visit", at=(kind, ...))
    visit = model.model_construct(at=time)
    assert copy_of(model, visit) == visit
    assert copy_of(list[kind], [time], private=True) == [time]
    with pytest.raises(gossip.ArgumentError, match="should be in the"):
        copy_of(tuple[model, kind], (visit, time))


class SignedSeconds(timedelta):
    """Like pendulum's Duration."""

    @property
    def seconds(self):
        return int(self.total_seconds())


class OwnFields(timedelta):
    """Like a Timedelta of pandas with a unit of seconds, which may not use its base's fields."""

    days = 3
    __hash__ = None

    def __eq__(self, other):
        return timedelta(self.days) == other


def test_a_subclass_of_timedelta_keeps_its_length():
    assert copy_of(timedelta, SignedSeconds(hours=-1)) == timedelta(hours=-1)
    assert copy_of(timedelta, OwnFields()) == timedelta(days=3)


@pytest.mark.parametrize("name", ["UTC", "Etc/UTC"])
@pytest.mark.parametrize("value", [datetime(2027, 1, 5, 9), time(9)])
def test_the_utc_of_django_and_psycopg_is_sent_as_plain_utc(name, value):
    encode = Codec(type(value), "it").encode
    assert encode(value.replace(tzinfo=ZoneInfo(name))) == encode(value.replace(tzinfo=UTC))


def test_a_zone_whose_offset_is_zero_only_in_winter_is_kept():
    london = ZoneInfo("Europe/London")
    assert copy_of(datetime, datetime(2027, 1, 5, 9, tzinfo=london)).tzinfo is london
