"""`as_dict`: converts members, events and reports to JSON-compatible values."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields
from typing import Any, ClassVar


class Jsonable:
    """Mixin that gives a dataclass `as_dict`."""

    __slots__ = ()

    _omitted_fields: ClassVar[frozenset[str]] = frozenset()
    """Fields that mean nothing to another process: monotonic times and functions."""

    _only_if_true: ClassVar[frozenset[str]] = frozenset()
    """Fields that mark a rare state, and are omitted when false."""

    def as_dict(self) -> dict[str, Any]:
        """Returns the fields as a JSON-compatible dictionary.

        Bytes become a string if they are printable UTF-8, otherwise `{"$hex": "ff80"}`. An address
        becomes "host:port". Fields that mean nothing outside this process are omitted.
        """
        return {name: to_jsonable(value) for name, value in json_fields(self).items()}


def json_fields(value: Jsonable) -> dict[str, Any]:
    """The fields that belong in the JSON form, not yet converted."""
    names = (field.name for field in fields(value))  # type: ignore[arg-type]
    values = ((name, getattr(value, name)) for name in names if name not in value._omitted_fields)
    return {name: each for name, each in values if name not in value._only_if_true or each}


def to_jsonable(value: object) -> Any:
    """The JSON form of a public value."""
    match value:
        case int() | float() | None:  # most values of a report, and `Mapping` is slow to match
            return value
        case Jsonable():
            return value.as_dict()
        case bytes():
            text = decode_printable(value)
            return {"$hex": value.hex()} if text is None else text
        case str():
            return _escape_surrogates(str(value))
        case Mapping():
            return {_escape_surrogates(str(key)): to_jsonable(item) for key, item in value.items()}
        case frozenset():
            return sorted(to_jsonable(item) for item in value)
        case tuple() if type(value) is not tuple:
            return str(value)  # an address
        case tuple():
            return [to_jsonable(item) for item in value]
    return value


def decode_printable(data: bytes) -> str | None:
    """Decodes printable UTF-8; returns None for binary data."""
    try:
        # Not `data.decode()`: `EncodedTags` overrides it to accept anything.
        text = str(data, "utf-8")
    except UnicodeDecodeError:
        return None
    return text if all(letter.isprintable() or letter in "\t\n\r" for letter in text) else None


def _escape_surrogates(text: str) -> str:
    """Replaces surrogates, which stand for bytes that are not UTF-8: JSON encoders fail on them."""
    if text.isascii():
        return text
    return text.encode("utf-8", "surrogateescape").decode("utf-8", "backslashreplace")
