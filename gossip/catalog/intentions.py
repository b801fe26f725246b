"""Intentions: which service may call which. Shared records, so that every node can change them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path, PurePath
from typing import Any
from urllib.parse import quote, unquote, urlencode

import gossip
from gossip._plain import Plain
from gossip.catalog.policy import POLICY, policy_of
from gossip.catalog.rulebooks import INTENTION as INTENTION
from gossip.catalog.rulebooks import SIGNED, Records, Rulebook, unchecked

ANY = "*"
"""In place of a name: every service."""

NAME_LETTERS_MAX = 128


@dataclass(frozen=True, slots=True)
class Intention(Plain):
    """Whether one service may call another.

    Attributes:
        source: who calls; `*`: every service.
        destination: who is called; `*`: every service.
        allowed: whether it may.
        description: for people.
    """

    source: str
    destination: str
    allowed: bool
    description: str = ""

    @property
    def precedence(self) -> int:
        """The higher one wins, as with Consul."""
        exact = self.source != ANY, self.destination != ANY
        return {(True, True): 9, (False, True): 8, (True, False): 6, (False, False): 5}[exact]


class Intentions:
    """The intentions of a pool.

        intentions = gossip.catalog.Intentions(node)
        intentions.set("*", "db", allowed=False)
        intentions.set("web", "db", allowed=True)
        intentions.allows("web", "db")

    They answer whether A may call B. Who is called must find out by itself who calls, for example
    from a certificate. Names are compared in lower case.
    """

    def __init__(
        self,
        node: gossip.Node | gossip.blocking.Node,
        *,
        default: bool = True,
        http: str = "http://127.0.0.1:8500",
        token_file: str | PurePath | None = None,
        book: Rulebook | None = None,
    ) -> None:
        """
        Args:
            node: a node with `state=True`.
            default: what is allowed where no intention fits.
            http: the agent that makes changes if the agents have `--service-key-file`. Then `set`
                and `remove` block until it has answered.
            token_file: a file with its token, if it needs one.
            book: for agents: where the intentions are kept.
        """
        self._book = book or _OfMember(node, http, token_file)
        self._default = default
        self._records: Mapping[str, bytes] | None = None
        self._known: dict[tuple[str, str], dict[str, Intention]] = {}

    def set(self, source: str, destination: str, *, allowed: bool, description: str = "") -> None:
        """Adds an intention, or replaces the one with this source and destination.

        Raises:
            ArgumentError: a name cannot be used.
            NoRoomError: there are too many records; nothing has changed.
            StateError: an agent must sign the change, and none did.
        """
        value = {"Action": "allow" if allowed else "deny", "Description": description}
        # Earlier releases tell spellings apart, so each of them gets the change.
        keys = _key(source, destination), *self._spellings(source, destination)
        self._book.write(dict.fromkeys(keys, json.dumps(value).encode()))

    def remove(self, source: str, destination: str) -> None:
        """Removes an intention, if there is one."""
        keys = _key(source, destination), *self._spellings(source, destination)
        self._book.write(dict.fromkeys(keys))

    def get(self, source: str, destination: str) -> Intention | None:
        """The intention with this source and destination. If several differ only in case, it is one
        that denies."""
        return _strictest(self._spellings(source, destination))

    def all(self) -> list[Intention]:
        """All intentions, those that win first."""
        found = filter(None, map(_strictest, self._look().values()))
        return sorted(found, key=lambda each: (-each.precedence, each.source, each.destination))

    def _spellings(self, source: str, destination: str) -> Mapping[str, Intention]:
        """The intentions with these names in any case, by their keys."""
        _key(source, destination)
        return self._look().get((source.lower(), destination.lower()), {})

    def _look(self) -> Mapping[tuple[str, str], Mapping[str, Intention]]:
        records = self._book.read()
        if records is not self._records:
            known: dict[tuple[str, str], dict[str, Intention]] = {}
            for key, value in sorted(records.items()):
                one = _read(*_names(key), value)
                known.setdefault((one.source.lower(), one.destination.lower()), {})[key] = one
            self._known, self._records = known, records
        return self._known

    def decisive(self, source: str, destination: str) -> Intention | None:
        """The intention that decides whether a service may call another; None: the default."""
        _key(source, destination)
        known, of, to = self._look(), source.lower(), destination.lower()
        pairs = (of, to), (ANY, to), (of, ANY), (ANY, ANY)
        return next((_strictest(known[pair]) for pair in pairs if pair in known), None)

    def allows(self, source: str, destination: str) -> bool:
        """Whether a service may call another."""
        found = self.decisive(source, destination)
        return self._default if found is None else found.allowed


class _OfMember:
    """The shared records; or, where agents sign the intentions, their list and their HTTP API."""

    def __init__(
        self, node: gossip.Node | gossip.blocking.Node, http: str, token_file: str | PurePath | None
    ) -> None:
        self._node, self._http, self._token_file = node, http.rstrip("/"), token_file
        self._records = Records(node)
        self._index = -1
        self._listed: Mapping[str, bytes] | None = None

    def read(self) -> Mapping[str, bytes]:
        state = self._node.state
        index = max(state.index_of(POLICY), state.shared.index_of(SIGNED))
        if index != self._index:
            is_signed = policy_of(self._node).service_key
            self._listed = unchecked(state.shared.get(SIGNED, b"")) if is_signed else None
            self._index = index
        return self._records.read() if self._listed is None else self._listed

    def write(self, changes: Mapping[str, bytes | None]) -> None:
        self.read()
        if self._listed is None:
            self._records.write(changes)
        else:  # the agent finds the other spellings itself
            self._ask(*next(iter(changes.items())))

    def _ask(self, key: str, value: bytes | None) -> None:
        from urllib import error, request  # which takes long to load

        names = urlencode(dict(zip(("source", "destination"), _names(key), strict=True)))
        url = f"{self._http}/v1/connect/intentions/exact?{names}"
        try:
            asked = request.Request(url, value, method="DELETE" if value is None else "PUT")
            if self._token_file is not None:
                token = Path(self._token_file).expanduser().read_text().strip()
                asked.add_unredirected_header("X-Consul-Token", token)
            request.build_opener(request.ProxyHandler({})).open(asked, timeout=10).close()
        except (OSError, ValueError) as fault:
            said = str(fault)
            if isinstance(fault, error.HTTPError):
                with fault:
                    said = fault.read(500).decode(errors="replace").strip()
            text = f"the agents of this pool sign its intentions, and {self._http} did not: {said}"
            raise gossip.StateError(text) from None


def replacement_steps(
    old: Mapping[str, bytes], new: Mapping[str, bytes]
) -> tuple[dict[str, bytes | None], dict[str, bytes | None]]:
    """The changes from one set of records to another, in two steps; None removes a record.

    The first step writes the rules that deny and removes those that allow, so it allows no further
    call. The second step does the rest. By then every denying rule of `new` is there, and no
    allowing rule that `new` lacks. So in any order within a step, and wherever the changes stop, no
    call is allowed that both sets deny.
    """
    stricter: dict[str, bytes | None] = {}
    looser: dict[str, bytes | None] = {}
    for key in sorted(old.keys() | new.keys()):
        if key not in new:
            (stricter if _read("", "", old[key]).allowed else looser)[key] = None
        elif new[key] != old.get(key):
            (looser if _read("", "", new[key]).allowed else stricter)[key] = new[key]
    return stricter, looser


def _strictest(found: Mapping[str, Intention]) -> Intention | None:
    return min(found.values(), key=lambda each: each.allowed, default=None)


def _names(key: str) -> tuple[str, str]:
    source, _, destination = key.removeprefix(INTENTION).partition("/")
    return unquote(source, errors="surrogateescape"), unquote(destination, errors="surrogateescape")


def _key(source: str, destination: str) -> str:
    for name in (source, destination):
        if not isinstance(name, str) or not 0 < len(name) <= NAME_LETTERS_MAX:
            text = (
                f"the name of a service has 1 to {NAME_LETTERS_MAX} characters, not {name!r:.100}"
            )
            raise gossip.ArgumentError(text)
    parts = (quote(name, safe="*", errors="surrogateescape") for name in (source, destination))
    return INTENTION + "/".join(parts)


def _read(source: str, destination: str, value: bytes) -> Intention:
    """A record that cannot be read forbids: it was meant to say something."""
    try:
        told: Any = json.loads(value)
        allowed, description = told["Action"] == "allow", str(told.get("Description", ""))
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError):
        allowed, description = False, ""
    return Intention(source, destination, allowed, description)
