"""Which services a member has registered. Names are in lower case. Use it on the node's loop."""

from __future__ import annotations

import gossip


def own_services(node: gossip.Node) -> set[str]:
    return {each.name.lower() for services in node._catalogs for each in services.own.values()}


def services_of(node: gossip.Node, member: str) -> set[str]:
    """Call this only if the node has `own_services`, whose catalog it reads."""
    catalog = node._catalogs[0]._current()
    host = catalog.host(member)
    return set() if host is None else {each.name.lower() for each in catalog.on(host)}
