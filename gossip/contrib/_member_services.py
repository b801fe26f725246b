"""Which services a member has registered. Names are in lower case. Use it on the node's loop."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import gossip

if TYPE_CHECKING:
    from gossip.catalog.services import Parts


def registered(node: gossip.Node) -> tuple[Parts, ...]:
    """The open `Services` of this node that have registered a service."""
    # No import: many programs never load the catalog, and a signal handler may call this.
    find = getattr(sys.modules.get("gossip.catalog.services"), "registered_on", None)
    return () if find is None else find(node)


def own_services(node: gossip.Node) -> set[str]:
    return {each.name.lower() for it in registered(node) for each in it.services.own.values()}


def services_of(node: gossip.Node, member: str) -> set[str]:
    """Call this only if the node has `own_services`, whose catalog it reads."""
    catalog = registered(node)[0].tracker.current()
    host = catalog.host(member)
    return set() if host is None else {each.name.lower() for each in catalog.on(host)}
