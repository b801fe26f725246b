"""The certificates and the rules of an agent, and who has called its services."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from typing import NamedTuple

import gossip
from gossip._tasks import spawn
from gossip._tls.names import Name
from gossip._tls.rules import decisive
from gossip._tls.signer import Signer
from gossip.catalog import Intention, Intentions, Services
from gossip.catalog.policy import POLICY, Policy, policy_of
from gossip.catalog.rulebooks import CHANGED, INTENTION, SIGNED, Records, SignedList
from gossip.desk.calls.certificates import Certificates, Issuer
from gossip.desk.calls.index import Index

LOOK = 0.5
"""Seconds between two looks at the keys, which tell nobody when they change."""

COUNTS_MAX = 1000
"""Callers of services that are counted; those that come later are counted together."""

_log = logging.getLogger("gossip")


class Counted(NamedTuple):
    """Calls of one kind. source: with its datacentre, as `web.dc1`."""

    source: str
    destination: str
    allowed: bool


class Calls:
    """What one agent knows about calls between services.

    Attributes:
        policy: what it was started with.
        users: who is which service, by the names of services; None if every user may be any.
        service_keys: gives the keys that only agents have, if there are any.
        book: where the rules are kept.
        rules_index: rises when a rule or the default changes.
        counts: the calls that proxies have reported to this agent.
    """

    def __init__(
        self,
        services: Services,
        datacenter: str = "dc1",
        *,
        allows: bool = True,
        users: Mapping[str, int] | None = None,
        service_keys: Callable[[], Sequence[bytes]] | None = None,
        issuer: Issuer | None = None,
    ) -> None:
        """allows: its own default. issuer: another authority than that of the keys."""
        self.services, self.users, self.service_keys = services, users, service_keys
        node = self._node = services.node
        self.policy = Policy(
            allows, datacenter.lower(), users is not None, bool(service_keys), bool(issuer)
        )
        keys = service_keys or (lambda: node.keyring.keys)
        self.certificates = Certificates(issuer or Signer(keys, datacenter, node.name), services)
        self.book: Records | SignedList = (
            SignedList(node, keys, datacenter) if service_keys else Records(node)
        )
        self.intentions = Intentions(node, book=self.book)
        self.rules_index = Index(self._state_of_rules)
        self.counts: Counter[Counted] = Counter()
        self._of_pool = -1, True
        self._told: set[str] = set()

    @property
    def guarded(self) -> bool:
        """Whether it matters who makes rules."""
        return self.policy.identity or self.policy.service_key

    @property
    def allows(self) -> bool:
        """Whether a service may call another one where no rule fits: if all agents say so."""
        index = self._node.state.index_of(POLICY)
        if index != self._of_pool[0]:
            self._of_pool = index, policy_of(self._node).allows
        return self.policy.allows and self._of_pool[1] and not self.book.unreadable

    def _state_of_rules(self) -> object:
        keys = self.service_keys and self.service_keys()  # with another one the list is signed anew
        return self.book.read(), self.book.time, self.allows, keys

    def decide(self, caller: Name | str, destination: str) -> tuple[bool, Intention | None]:
        """Whether a call is allowed, and by which rule. A text is compared whole."""
        if isinstance(caller, str):
            rule = self.intentions.decisive(caller, destination)
        else:
            rule = decisive(self.intentions.all(), caller, destination, self.policy.datacenter)
        return self.allows if rule is None else rule.allowed, rule

    def count(self, calls: Counted, number: int) -> None:
        if calls not in self.counts and len(self.counts) >= COUNTS_MAX:
            calls = Counted("(others)", "(others)", calls.allowed)
        if number > 0:
            self.counts[calls] += number

    def warn(self, text: str) -> None:
        """Logs a text once."""
        if text not in self._told and len(self._told) < COUNTS_MAX:
            self._told.add(text)
            _log.warning("%s", text)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Follows keys and rules for the time of a block."""
        shared, state = self._node.state.shared, self._node.state
        followed = (shared, INTENTION), (shared, CHANGED), (shared, SIGNED), (state, POLICY)
        works = [self._look(), *(self._follow(*each) for each in followed)]
        tasks = [spawn(each) for each in works]
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)

    async def _look(self) -> None:
        with suppress(gossip.StateError):  # the node was closed
            while True:
                self.certificates.look()
                if self.services.ready:
                    with suppress(gossip.NoRoomError, gossip.ClockError):
                        self.book.mend()
                await asyncio.sleep(LOOK)

    async def _follow(self, records: gossip.Shared | gossip.State, prefix: str) -> None:
        with suppress(gossip.StateError):
            while True:
                seen = records.index
                self.rules_index.look()
                await records.changed(prefix, since=seen)
