"""Finds the peers whose version of the program would misread an enum of a function or a cache.

An enum is sent by value. So after a member is inserted into one that uses `auto()`, the values of
the later members mean something else. Each member announces the enums of a declaration before it
uses that on a session, so the receiver of a call always knows them.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from inspect import Parameter
from typing import Any, NamedTuple, get_type_hints

from gossip._app.context import AppContext
from gossip._app.feature import Feature
from gossip._app.messages import Peer
from gossip._app.values.annotations import hint_of
from gossip._app.values.codec import Codec, unpack
from gossip._app.values.schema import Shape, is_valid, same_classes, schema_of
from gossip._util.text import printable
from gossip.errors import WrongTypeError


class _Use(NamedTuple):
    """A value whose type has an enum. Two versions mean the same value if it shares a name."""

    names: list[str]
    schema: list[Shape]


_USES = Codec(list[_Use], "the enums of a declaration")


class Enums(Feature[None]):
    """A part of the feature `kind`. It calls `on_conflict` when it finds one with a peer."""

    def __init__(
        self, app: AppContext, kind: str, on_conflict: Callable[[Peer], None] | None = None
    ) -> None:
        super().__init__(app, {})
        self.kind = f"{kind}.enums"
        self._on_conflict = on_conflict
        self._announce = app.message(self.kind, self._on_announce)
        self._own: dict[str, bytes] = {}
        self._announced: dict[Peer, dict[str, bytes]] = {}  # kept for late declarations
        self._conflicts: dict[Peer, dict[str, str]] = {}

    def add(
        self,
        name: str,
        code: Callable[..., Any],
        *,
        sends_result: bool = True,
        raises: Iterable[type[Exception]] = (),
    ) -> None:
        if uses := _uses(code, sends_result, raises):
            self._own[name] = _USES.converter.encode(uses)
            for peer in self.peers.values():
                self._announce.send(peer, name, self._own[name])
            for peer in self._announced:
                self._compare(peer, name)

    def conflict(self, peer: Peer, name: str) -> str | None:
        """Why this member and the peer must not exchange the values of a declaration."""
        return self._conflicts[peer].get(name) if peer in self._conflicts else None

    def on_open(self, peer: Peer, status: Any) -> None:
        for name, data in self._own.items():
            self._announce.send(peer, name, data)

    def on_close(self, peer: Peer, orderly: bool) -> None:
        self._announced.pop(peer, None)
        self._conflicts.pop(peer, None)

    def _on_announce(self, peer: Peer, name: str, data: bytes) -> None:
        if data == self._own.get(name):  # the usual case
            return
        _decode(data)
        self._announced.setdefault(peer, {})[name] = data
        self._compare(peer, name)

    def _compare(self, peer: Peer, name: str) -> None:
        if name not in self._own or name not in self._announced[peer]:
            return
        own, other = _decode(self._own[name]), _decode(self._announced[peer].pop(name))
        if (member := next(_misread_members(own, other), None)) is None:
            return
        text = printable(
            f"has another value for {member} than {peer.name}, so one member would arrive as "
            "another. Give each member its former value, and add new members at the end"
        )
        self._conflicts.setdefault(peer, {})[name] = text
        self.app.warn(f"exchanges no values of {name} with another version: it {text}")
        if self._on_conflict is not None:
            self._on_conflict(peer)


def _decode(data: bytes) -> list[_Use]:
    uses: list[_Use] = _USES.from_plain(unpack(data))
    if not all(is_valid(each.schema) for each in uses):
        raise WrongTypeError(f"{_USES.what} are damaged")
    return uses


def _uses(
    code: Callable[..., Any], sends_result: bool, raises: Iterable[type[Exception]]
) -> list[_Use]:
    """Skips an annotation that cannot be evaluated, which may raise anything. If a value were sent
    by that annotation, the declaration would have been refused."""
    hints = _parameters(code)
    if sends_result:
        hints.append((["return"], hint_of(code, "return")))
    for kind in raises:
        hints += [([f"{kind.__name__}.{name}"], hint) for name, hint in _attributes(kind).items()]
    uses = []
    for names, hint in hints:
        with suppress(Exception):
            schema = schema_of(hint, private=False)
            if any(shape.members for shape in schema):
                uses.append(_Use(names, schema))
    return uses


def _parameters(code: Callable[..., Any]) -> list[tuple[list[str], object]]:
    """The type of each parameter, under its name and its position."""
    found: list[tuple[list[str], object]] = []
    for position, (name, each) in enumerate(inspect.signature(code).parameters.items()):
        by_keyword = each.kind in (Parameter.KEYWORD_ONLY, Parameter.VAR_KEYWORD)
        with suppress(Exception):
            found.append(([name] if by_keyword else [name, str(position)], hint_of(code, name)))
    return found


def _attributes(kind: type[Exception]) -> dict[str, object]:
    """An exception is sent without its annotations, but an `IntEnum` in it goes as its value."""
    hints: dict[str, object] = {}
    if inspect.isfunction(kind.__init__):
        hints |= {names[0]: hint for names, hint in _parameters(kind.__init__)}
    with suppress(Exception):
        hints |= get_type_hints(kind)
    return hints


def _misread_members(own: list[_Use], other: list[_Use]) -> Iterator[str]:
    """A value that one version lacks is no conflict: only the calls that have it fail."""
    for ours, theirs in _same_shapes(own, other):
        their_values = {name: value for value, names in theirs.members.items() for name in names}
        for value, names in ours.members.items():
            others = theirs.members.get(value)
            if others and (names[0] in others or others[0] in names):
                continue  # the same member; only an alias such as `LATEST` may have moved
            for name in names:
                moved_to = their_values.get(name, value)
                if moved_to != value and (value in theirs.members or moved_to in ours.members):
                    yield f"{ours.name}.{name}"


def _same_shapes(own: list[_Use], other: list[_Use]) -> Iterator[tuple[Shape, Shape]]:
    for ours in own:
        for theirs in other:
            if not {*ours.names}.isdisjoint(theirs.names):
                for a, b in same_classes(ours.schema, theirs.schema):
                    yield ours.schema[a], theirs.schema[b]
