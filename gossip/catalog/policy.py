"""How each agent treats calls between services. It publishes that in a record of its own."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import asdict, dataclass, fields
from functools import lru_cache

import gossip

POLICY = "calls-policy"
"""The key of that record."""


@dataclass(frozen=True, slots=True)
class Policy:
    """What an agent was started with.

    Attributes:
        allows: whether a service may call another one where no rule fits.
        datacenter: the name of its pool.
        identity: whether only the user of a service gets its certificate.
        service_key: whether it signs certificates and rules with a key that only agents have.
        foreign: whether its certificates come from another authority.
    """

    allows: bool = True
    datacenter: str = ""
    identity: bool = False
    service_key: bool = False
    foreign: bool = False

    @property
    def signed(self) -> bool:
        """Whether the key of the pool gives no certificate that counts."""
        return self.service_key or self.foreign

    def record(self) -> bytes:
        return json.dumps(asdict(self), separators=(",", ":")).encode()


def policies(node: gossip.Node | gossip.blocking.Node) -> dict[str, Policy]:
    """Those of all agents, by their names. Agents of earlier releases publish none."""
    return {each.owner: _read(each.value) for each in node.state.find(POLICY) if each.key == POLICY}


def policy_of(node: gossip.Node | gossip.blocking.Node) -> Policy:
    """What counts in the pool: the strictest default, and a service key if any agent has one."""
    found = {*policies(node).values()}
    return Policy(
        all(each.allows for each in found),
        min((each.datacenter for each in found), default=""),
        bool(found) and all(each.identity for each in found),
        any(each.service_key for each in found),
        any(each.foreign for each in found),
    )


@lru_cache(64)
def _read(value: bytes) -> Policy:
    """Later releases may add fields."""
    told = {}
    with suppress(ValueError, TypeError, RecursionError):
        told = dict(json.loads(value))
    fitting = (each for each in fields(Policy) if type(told.get(each.name)) is type(each.default))
    return Policy(**{each.name: told[each.name] for each in fitting})
