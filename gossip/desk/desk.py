"""The agent that is asked."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import KW_ONLY, dataclass
from pathlib import PurePath
from typing import TYPE_CHECKING, cast

import gossip
from gossip.desk.bare import Bare

if TYPE_CHECKING:
    from cryptography.x509 import Certificate

    from gossip.catalog import Services
    from gossip.consensus import Group
    from gossip.desk.calls.calls import Calls


@dataclass
class Desk:
    """What is known to an agent, or to a program with a server.

    Attributes:
        member: its node, of either kind.
        services: the catalogue, if there is one.
        group: agrees on keys and values, if there is one.
        calls: signs for services and keeps their rules, if there is a catalogue.
        ready: whether the node has heard from its pool.
        reload: reads the settings again, if there are files. What it returns may be awaited until
            all parts have them.
        reloaded: whether they could be used then.
        certificates: the one that HTTP uses, and those of its issuers.
        written: files and folders that are written beside those of the node.
        crowded: whether HTTP closes further clients.
    """

    member: gossip.Memberlist
    _: KW_ONLY
    services: Services | None = None
    group: Group | None = None
    calls: Calls | None = None
    ready: Callable[[], bool] = lambda: True
    reload: Callable[[], object] | None = None
    reloaded: bool = True
    certificates: Sequence[Certificate] = ()
    written: Collection[str | PurePath | None] = ()
    crowded: Callable[[], bool] = bool

    def check_joined(self) -> None:
        """Raises StateError until the node has heard from its pool: "there is none" would be
        believed."""
        if not self.ready():
            raise gossip.StateError(
                "not joined yet: no member of the pool has answered. If the log reports another "
                "key or label, correct that. If no other agent is left, wait until this one "
                "continues alone (at most 5 minutes after its start); then you can save or "
                "restore a snapshot"
            )

    @property
    def node(self) -> gossip.Node:
        """The node. A bare member refuses what only a node can do."""
        if isinstance(self.member, gossip.Node):
            return self.member
        return cast(gossip.Node, Bare(self.member))

    @property
    def catalogue(self) -> Services:
        """The services. Raises StateError if there are none."""
        if self.services is None:
            raise gossip.StateError("this agent has no catalogue: start it without --serve off")
        return self.services

    @property
    def known_calls(self) -> Calls:
        """The calls between services. Raises StateError without a catalogue, and until the node has
        heard from its pool."""
        if self.calls is None:
            raise gossip.StateError("this agent has no catalogue: start it without --serve off")
        self.check_joined()
        return self.calls
