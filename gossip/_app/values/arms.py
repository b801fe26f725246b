"""Names and describes the arms of a union, and finds those that the tag of a peer refers to.

The peer may run another version of the program, with other arms. An annotation that is no union
counts as one with a single arm.
"""

from __future__ import annotations

import re
import typing
from collections import abc
from collections.abc import Sequence
from functools import cached_property
from typing import Any, get_args, get_origin

from gossip._app.values.annotations import Late, is_union, unwrap

ARRIVES_AS: dict[object, type] = {
    abc.Sequence: list,
    abc.MutableSequence: list,
    abc.Collection: list,
    abc.Set: frozenset,
    abc.MutableSet: set,
    abc.Mapping: dict,
    abc.MutableMapping: dict,
}
"""The class that stands for each abstract one."""

_DESCRIPTION_MAX = 4096


class Arms:
    """
    Attributes:
        names: the name of each arm in a tag, such as "list" or "Annotated". Several arms may have
            the same.
    """

    def __init__(self, annotations: Sequence[Any]) -> None:
        self._annotations = annotations
        self.names: list[str] = [getattr(each, "__name__", "") for each in annotations]

    def __str__(self) -> str:
        return " | ".join(self.descriptions)

    @cached_property
    def descriptions(self) -> list[str]:
        """The description of each arm, such as "list[Refund]"."""
        classes: dict[str, list[object]] = {}
        return [_describe(each, classes, ()) for each in self._annotations]

    @cached_property
    def by_description(self) -> dict[str, tuple[int, ...]]:
        return {each: _indexes(self.descriptions, each) for each in self.descriptions}

    def named(self, name: str) -> tuple[int, ...]:
        """The indexes of the arms that a tag without a description may refer to."""
        heads = [each.partition("[")[0] for each in self.descriptions]
        return _indexes(self.names, name) or _indexes(heads, name)

    def similar(self, name: str, description: str, shared: bool, empty: bool) -> tuple[int, ...]:
        """The indexes of the arms that may take a value whose description none of them has. Raises
        TypeError if there is none.

        Args:
            name: the name of the sender's arm.
            description: its description.
            shared: whether another arm of the sender has that name. If not, the name is enough, so
                that a deploy can rename the class in `list[Room]`.
            empty: whether the value is a container without items.
        """
        sent = description[:_DESCRIPTION_MAX]
        found = tuple(i for i, own in enumerate(self.descriptions) if _overlap(sent, own))
        if not found and (empty or not shared):
            found = self.named(name)
        if not found:
            raise TypeError(f"expected {self}, not {sent[:200]}")
        return found


def _indexes(texts: list[str], text: str) -> tuple[int, ...]:
    return tuple(index for index, each in enumerate(texts) if each == text)


def _overlap(sent: str, own: str) -> bool:
    """Whether one description is the other with more arms somewhere."""
    if "Any" in (sent, own):
        return True
    (sent_heads, sent_words), (own_heads, own_words) = _words(sent), _words(own)
    if "float" in own_words and "int" in sent_words - own_words:
        sent_heads, sent_words = _words(re.sub(r"\bint\b", "float", sent))
    return bool(sent_heads & own_heads) and (sent_words <= own_words or own_words <= sent_words)


def _words(description: str) -> tuple[set[str], set[str]]:
    """The names outside of all brackets, and all names."""
    heads, words, depth = set(), set(), 0
    for token in re.findall(r"\w+|[][]", description):
        depth += (token == "[") - (token == "]")
        if token not in ("[", "]", "Any"):
            words.add(token)
            if depth == 0:
                heads.add(token)
    return heads, words


def _describe(annotation: Any, classes: dict[str, list[object]], outer: tuple[object, ...]) -> str:
    """The same on all versions of Python. A second class of the same name gets a number."""
    if annotation in outer or len(outer) > 16:  # an alias that refers to itself
        return "Any"
    outer = (*outer, annotation)
    if isinstance(annotation := unwrap(annotation), Late):
        return _describe(annotation.annotation, classes, outer)
    origin, arguments = get_origin(annotation) or annotation, get_args(annotation)
    if origin is typing.Literal:
        kinds = [type(each) for each in arguments]
        return "|".join(dict.fromkeys(_describe(each, classes, ()) for each in kinds))
    if origin in (Any, object) or isinstance(origin, typing.TypeVar):
        return "Any"
    inner = [_describe(each, classes, outer) for each in arguments if each is not ...]
    if is_union(annotation):
        return "|".join(inner)
    origin = type(None) if origin is None else origin
    origin = ARRIVES_AS.get(origin, origin) if isinstance(origin, type) else origin
    name = getattr(origin, "__name__", "Any")
    if origin not in (same := classes.setdefault(name, [])):
        same.append(origin)
    name += f"_{same.index(origin) + 1}" if same[0] is not origin else ""
    return f"{name}[{','.join(inner)}]" if inner else name
