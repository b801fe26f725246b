"""Patterns that members are chosen by: Go's regular expressions, from `^` to `$`."""

from __future__ import annotations

from collections.abc import Callable

from gossip.errors import ArgumentError
from gossip.members import encode_name

_SPECIAL = frozenset("\\.+*?()|[]{}^$")


def matcher(pattern: str) -> Callable[[str], bool]:
    """Whether a text is what the pattern says. Raises ValueError when it is no pattern, and
    ArgumentError where none can be used."""
    if _SPECIAL.isdisjoint(pattern):
        return lambda value: value == pattern
    try:
        import re2
    except ModuleNotFoundError:
        raise ArgumentError(
            "patterns need google-re2: pip install google-re2 where the agent runs"
        ) from None
    options = re2.Options()
    options.log_errors = False
    options.max_mem = 1 << 20
    try:
        search = re2.compile(encode_name(f"^{pattern}$"), options).search
    except re2.error:
        raise ValueError(f"{pattern!r} is not a regular expression") from None
    return lambda value: search(encode_name(value)) is not None
