"""The tokens that clients need where other machines can reach the server. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from hmac import compare_digest

READING = ("GET", "HEAD")
LEAF = "/v1/agent/connect/ca/leaf/"
SECRET = ("/v1/operator/", LEAF)
"""Paths whose answers have keys."""


@dataclass(frozen=True, slots=True)
class Tokens:
    """Who knows one of them may ask. A page of another site does not, so hosts and origins need no
    other check.

    Attributes:
        full: with it a client may do everything; empty: nobody may.
        reading: with it a client may only read; empty: there is no such token.
        services: with one of these a client may only be that service; by the names in lower case.
    """

    full: str = field(default="", repr=False)
    reading: str = field(default="", repr=False)
    services: Mapping[str, str] = field(default_factory=dict, repr=False)

    def __bool__(self) -> bool:
        return bool(self.full or self.reading or self.services)

    def services_of(self, sent: str) -> frozenset[str]:
        """Those that have this token."""
        return frozenset(name for name, token in self.services.items() if _same(sent, token))

    def objection(
        self, method: str, path: str, headers: Mapping[str, str], query: Mapping[str, str]
    ) -> str | None:
        """Why a request is refused; None if it may pass."""
        sent = given(headers, query)
        if _same(sent, self.full):
            return None
        if _same(sent, self.reading):
            if method not in READING:
                return "Permission denied: this token only reads"
            if path.startswith(SECRET):
                whose = "services" if path.startswith(LEAF) else "the pool"
                return f"Permission denied: this token does not read the keys of {whose}"
            return None
        said = "this token is not known" if sent else "a token is needed"
        return f"Permission denied: {said}; send it as X-Consul-Token"


def given(headers: Mapping[str, str], query: Mapping[str, str]) -> str:
    """The token of a request, in the three ways that Consul's clients have."""
    scheme, _, bearer = headers.get("Authorization", "").partition(" ")
    header = headers.get("X-Consul-Token") or (bearer if scheme.lower() == "bearer" else "")
    sent = query.get("token", "").replace(" ", "+")  # tokens have no spaces: so "+" arrives
    return header.strip() or sent


def _same(sent: str, token: str) -> bool:
    """Takes as long for a wrong token that is nearly right."""
    known, said = (text.encode("utf-8", "surrogateescape") for text in (token, sent))
    return bool(token) and compare_digest(known, said)
