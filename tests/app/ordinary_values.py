"""Draws values of the types that have a native fast path: usual ones, and those at their edges."""

import enum
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from typing import Literal
from uuid import UUID, SafeUUID
from zoneinfo import ZoneInfo

import pydantic

State = enum.Enum("State", {"SENT": "sent", "READ": "read", "SEEN": "read", "ONE": 1})
Level = enum.IntEnum("Level", {"OFF": 0, "LOW": 1, "HUGE": 1 << 70})
Color = enum.StrEnum("Color", ["RED", "SENT"])
Access = enum.Flag("Access", {"READ": 1, "WRITE": 2, "BOTH": 3, "RUN": 4})
Mode = enum.IntFlag("Mode", ["READ", "WRITE"])
Mixed = enum.Enum("Mixed", {"A": None, "B": 1.0, "C": (1, 2), "D": [1], "E": b"x", "F": date.min})


class Lenient(enum.Enum):
    RED = "red"

    @classmethod
    def _missing_(cls, value):
        return cls.RED if isinstance(value, str) else None


class OwnValue(enum.Enum):
    RED = "red"

    @property
    def value(self):
        return "sent"


class AlwaysFirst(enum.EnumType):
    def __call__(cls, value):
        return next(iter(cls))


class OwnLookup(enum.Enum, metaclass=AlwaysFirst):
    RED = "red"
    SENT = "sent"


class AllEqual(enum.Enum):
    RED = "red"
    SENT = "sent"
    __hash__ = enum.Enum.__hash__

    def __eq__(self, other):
        return True


class OwnZone(tzinfo):
    def __init__(self, offset):
        self.offset = offset

    def utcoffset(self, value):
        if self.offset == "raises":
            raise LookupError("no such zone")
        return self.offset


ENUMS = [State, Level, Color, Access, Mode, Mixed, Lenient, OwnValue, OwnLookup, AllEqual]
LITERALS = [
    Literal["sent", "read", "é" * 20],
    Literal[1, True, 0, None, b"x"],
    Literal[False, 2],
    Literal[10, 11, 12, 13, 14, 15, 16, 17, 1, True, "sent", State.SENT, Color.RED],
    Literal[State.SENT, "sent", Color.SENT, Color.RED],
    Literal[1, Level.LOW, State.READ],
    Literal[Mixed.C, "red"],
    Literal[AllEqual.RED, "sent"],
]
SUBCLASS = {
    kind: type(f"My{kind.__name__}", (kind,), {})
    for kind in (UUID, date, datetime, timedelta, Decimal, str)
}
SCALARS = [None, True, False, 0, 1, 2, 7, -1, 1.0, "sent", "read", "red", "é" * 20, b"x", [1]]
MEMBERS = [member for kind in ENUMS for member in kind.__members__.values()]
PARSED = pydantic.TypeAdapter(datetime).validate_python("2030-01-01T00:00:00-03:30")
ZONES = [None, UTC, PARSED.tzinfo, timezone(timedelta(0), "GMT")]
ZONES += map(ZoneInfo, ["Europe/Berlin", "Europe/London", "America/St_Johns"])
OFFSETS = [None, "raises", 60, timedelta(days=1), timedelta(days=-1), timedelta(hours=2)]
REPEATED, SKIPPED = (2023, 10, 29, 2, 30, 0), (2023, 3, 26, 2, 30, 0)  # in Berlin


def class_or_subclass(chance, kind):
    return SUBCLASS[kind] if chance.random() < 0.1 else kind


def a_zone(chance):
    unit = chance.choice(["minutes", "minutes", "seconds", "microseconds"])
    fixed = timezone(timedelta(**{unit: chance.randint(-1439, 1439)}))
    return chance.choice([*ZONES, fixed, fixed, OwnZone(chance.choice(OFFSETS))])


def a_datetime(chance):
    drawn = datetime.min + (datetime.max - datetime.min) * chance.random()
    parts = [each.timetuple()[:6] for each in (drawn, drawn, drawn, datetime.min, datetime.max)]
    return class_or_subclass(chance, datetime)(
        *chance.choice([*parts, REPEATED, SKIPPED]),
        chance.choice([0, 1, 120_000, drawn.microsecond]),
        a_zone(chance),
        fold=chance.randrange(2),
    )


def a_date(chance):
    last = date.max.toordinal()
    day = chance.choice([1, last, chance.randint(1, last), chance.randint(1, last)])
    return class_or_subclass(chance, date).fromordinal(day)


def a_timedelta(chance):
    size = chance.choice([1, -1]) * chance.getrandbits(chance.randrange(67))
    return class_or_subclass(chance, timedelta)(microseconds=size)


def a_decimal(chance):
    digits = f"{chance.getrandbits(chance.randrange(150))}E{chance.randint(-40, 9)}"
    special = chance.choice(["-0", "1.50", "NaN12", "sNaN", "-Infinity"])
    return class_or_subclass(chance, Decimal)(chance.choice([digits, special]))


def a_uuid(chance):
    number = chance.choice([0, (1 << 128) - 1, *map(chance.getrandbits, [64, 128, 128])])
    value = class_or_subclass(chance, UUID)(int=number, is_safe=chance.choice([*SafeUUID]))
    if chance.random() < 0.05:
        object.__setattr__(value, "int", chance.choice([-1, 1 << 128, True]))
    return value


def a_choice(chance):
    flags = [Access(chance.randrange(8)), Mode(chance.randrange(64))]
    return chance.choice([*MEMBERS, *SCALARS, *flags, SUBCLASS[str]("sent")])


DRAWS = [
    (UUID, a_uuid),
    (datetime, a_datetime),
    (pydantic.AwareDatetime, a_datetime),
    (date, a_date),
    (timedelta, a_timedelta),
    (Decimal, a_decimal),
    *((each, a_choice) for each in ENUMS + LITERALS),
]
