"""Reads an object of JSON, or of a configuration file, by a table of its fields. Pure.

All faults are named at once: wrong values, names that nobody knows, and what Consul has but this
product lacks.
"""

from __future__ import annotations

import difflib
import re
import reprlib
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto
from functools import cache
from math import isfinite
from typing import Any, TypeAlias

from gossip._text import duration, printable

OBJECTS_MAX = 8192
"""Objects in a list: as many as a node has records for services and checks."""

NAME_MAX = 100
"""Letters of a name that a fault shows."""

NANOSECONDS_MIN = 10**8
"""In a file a number from here on is in nanoseconds, too: nobody means three years."""

GUESSES_MAX = 20
"""Faults of an object after which nobody guesses what a misspelt name means: each guess costs."""


class Dialect(Enum):
    """Who has written an object: a number for a duration is in nanoseconds in a request, and in
    seconds in a file."""

    REQUEST = auto()
    FILE = auto()


class Grade(Enum):
    """What a fault costs. A request with any but the first is refused."""

    HARMLESS = auto()
    """Nothing: a warning."""
    MISTAKE = auto()
    """A field that nobody knows, or that contradicts another one. All else can be used."""
    MISSING = auto()
    """Consul has this, and it is missing here. All else can be used."""
    WRONG = auto()
    """The object cannot be used."""


@dataclass(frozen=True, slots=True)
class Fault:
    """What is wrong with an object.

    Attributes:
        path: the field, as `service.check.intervall`.
        text: a sentence that names the field.
    """

    grade: Grade
    path: str
    text: str

    def __str__(self) -> str:
        return self.text


class Type(Enum):
    """What a field holds. Its value says so in an error."""

    TEXT = "a string"
    NUMBER = "a whole number"
    SWITCH = "true or false"
    SECONDS = "a duration, as 10s"
    TEXTS = "a list of strings"
    PAIRS = "an object of strings"
    LISTS = 'an object of lists of strings, as {"Accept": ["text/html"]}'
    OBJECT = "an object"
    ANY = "anything"


@dataclass(frozen=True, slots=True)
class Field:
    """A field that Consul or this product knows.

    Attributes:
        name: as requests have it; files have `tls_skip_verify` for `TLSSkipVerify`.
        form: what it holds; a list of one block: one or several of them.
        grade: what it costs where it has no use here.
        reason: why it has none, and what to do instead.
    """

    name: str
    form: Form | None = None
    grade: Grade = Grade.HARMLESS
    reason: str = ""


Block: TypeAlias = Mapping[str, Field]
"""The fields of an object, by their names in lower case and without `_`."""

Form: TypeAlias = "Type | Block | list[Block]"


def _folded(name: str) -> str:
    return name.lower().replace("_", "")


@cache
def in_files(name: str) -> str:
    """`tls_skip_verify` for `TLSSkipVerify`."""
    return re.sub("(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", name).lower()


def block(
    used: Mapping[Type, str],
    *,
    objects: Mapping[str, Block | list[Block]] | None = None,
    idle: Mapping[str, str] | None = None,
    missing: Mapping[str, str] | None = None,
) -> Block:
    """A table, from names as requests have them, with a blank between them.

    used: the fields of each type. objects: those that hold objects, by their names. idle, missing:
    those without a use here, by the reason.
    """
    fields = [Field(name, type) for type, names in used.items() for name in names.split()]
    fields += [Field(name, form) for name, form in (objects or {}).items()]
    for grade, reasons in (Grade.HARMLESS, idle), (Grade.MISSING, missing):
        for reason, names in (reasons or {}).items():
            fields += [Field(name, None, grade, reason) for name in names.split()]
    return {_folded(field.name): field for field in fields}


def read(
    block: Block, given: object, dialect: Dialect, path: str = ""
) -> tuple[dict[str, Any], list[Fault]]:
    """The values of an object that have a use here, and all its faults.

    Args:
        block: what it may have.
        given: the object. Fields that are null count as left out.
        dialect: who has written it.
        path: what the object is called in faults, as `service`.

    Returns:
        Values by their names in files, as `tls_skip_verify`; durations in seconds; where there can
        be several objects, each by its path. What is wrong is left out.
    """
    reader = _Reader(dialect)
    return reader.block(block, given, path), reader.faults


class _Reader:
    """Reads an object with all that is in it."""

    def __init__(self, dialect: Dialect) -> None:
        self.faults: list[Fault] = []
        self._is_file = dialect is Dialect.FILE

    def block(self, block: Block, given: object, path: str) -> dict[str, Any]:
        if self._is_file and isinstance(given, list) and len(given) == 1:  # a block of HCL
            given = given[0]
        if not isinstance(given, dict):
            self._wrong(path, "an object", given)
            return {}
        found: dict[str, Any] = {}
        for name, value in given.items():
            shown = printable(name[:NAME_MAX])
            at = f"{path}.{shown}" if path else shown
            field = block.get(_folded(name))
            if field is None:
                self._unknown(block, shown, at)
            elif field.form is None:
                if value and value != "default":  # the namespace of all
                    does = (
                        "is not supported" if field.grade is Grade.MISSING else "does nothing here"
                    )
                    self._add(field.grade, at, f"{at} {does}: {field.reason}")
            elif value is not None and (read := self._value(field.form, value, at)) is not None:
                found[in_files(field.name)] = read
        return found

    def _value(self, form: Form, value: Any, path: str) -> object:
        """None if it is wrong."""
        if isinstance(form, list):
            given = {path: value} if value else {}  # Consul ignores one that is empty
            if isinstance(value, list):
                if len(value) > OBJECTS_MAX:
                    self._wrong(path, f"a list of at most {OBJECTS_MAX}", value)
                    return None
                given = {f"{path}[{at}]": each for at, each in enumerate(value)}
            return {at: self.block(form[0], each, at) for at, each in given.items()}
        if isinstance(form, Mapping):
            return self.block(form, value, path)
        if form is Type.SECONDS:
            return self._seconds(value, path)
        if not _fits(form, value):
            self._wrong(path, form.value, value)
            return None
        return value

    def _seconds(self, value: Any, path: str) -> float | None:
        try:
            if isinstance(value, str):
                return duration(value) if value else None
            if type(value) in (int, float) and isfinite(value):
                seconds = value if self._is_file and value < NANOSECONDS_MIN else value / 1e9
                if self._is_file:
                    text = f'{path} is taken as {seconds} seconds: write "{seconds}s"'
                    self._add(Grade.HARMLESS, path, text)
                return float(seconds)
        except (ValueError, OverflowError):
            pass
        self._wrong(path, Type.SECONDS.value, value)
        return None

    def _unknown(self, block: Block, name: str, path: str) -> None:
        text = f"{path} is unknown"
        if not self._is_file:
            text = f'json: unknown field "{name}"'  # clients know these words
        if len(self.faults) < GUESSES_MAX:
            for near in difflib.get_close_matches(_folded(name), block, 1):
                meant = block[near].name
                text += f"; did you mean {in_files(meant) if self._is_file else meant}?"
        self._add(Grade.MISTAKE, path, text)

    def _wrong(self, path: str, form: str, value: object) -> None:
        text = f"{path or 'the body'} must be {form}, not {reprlib.repr(value)}"
        self._add(Grade.WRONG, path, text)

    def _add(self, grade: Grade, path: str, text: str) -> None:
        self.faults.append(Fault(grade, path, text))


def _fits(type_: Type, value: object) -> bool:
    match type_:
        case Type.NUMBER:
            return type(value) is int
        case Type.SWITCH:
            return isinstance(value, bool)
        case Type.TEXTS:
            return _are_texts(value)
        case Type.PAIRS:
            return isinstance(value, dict) and _are_texts([*value.values()])
        case Type.LISTS:
            return isinstance(value, dict) and {*map(type, value.values())} <= {list}
        case Type.OBJECT:
            return isinstance(value, dict)
        case Type.ANY:
            return True
    return isinstance(value, str)


def _are_texts(values: object) -> bool:
    return isinstance(values, list) and all(isinstance(each, str) for each in values)
