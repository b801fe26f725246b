"""Makes members, events and reports ready for JSON: `as_dict`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields
from typing import Any, ClassVar


class Plain:
    """A base class for dataclasses."""

    __slots__ = ()

    _left_out: ClassVar[frozenset[str]] = frozenset()
    """Fields that say nothing to another process: times of the monotonic clock, functions."""

    _only_if_true: ClassVar[frozenset[str]] = frozenset()
    """Fields that mark a rare state."""

    def as_dict(self) -> dict[str, Any]:
        """The fields for JSON.

        Bytes that are text become that text, others `{"$hex": "ff80"}`. An address is "host:port".
        Fields that mean nothing outside this process are left out.
        """
        return {name: plain(value) for name, value in self._shown().items()}

    def _shown(self) -> dict[str, Any]:
        names = (field.name for field in fields(self))  # type: ignore[arg-type]
        values = ((name, getattr(self, name)) for name in names if name not in self._left_out)
        return {name: value for name, value in values if name not in self._only_if_true or value}


def plain(value: object) -> Any:
    """The JSON form of a public value."""
    match value:
        case Plain():
            return value.as_dict()
        case bytes():
            text = text_in(value)
            return {"$hex": value.hex()} if text is None else text
        case str():
            return _sound(str(value))
        case Mapping():
            return {_sound(str(key)): plain(item) for key, item in value.items()}
        case frozenset():
            return sorted(plain(item) for item in value)
        case tuple() if type(value) is not tuple:
            return str(value)  # an address
        case tuple():
            return [plain(item) for item in value]
    return value


def text_in(data: bytes) -> str | None:
    """The text in some bytes; None if they are no text."""
    try:
        text = str(data, "utf-8")  # encoded tags have a `decode` that takes all
    except UnicodeDecodeError:
        return None
    return text if all(letter.isprintable() or letter in "\t\n\r" for letter in text) else None


def _sound(text: str) -> str:
    """Replaces surrogates, which stand for bytes that are not UTF-8: JSON encoders fail on them."""
    if text.isascii():
        return text
    return text.encode("utf-8", "surrogateescape").decode("utf-8", "backslashreplace")
