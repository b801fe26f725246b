"""Which kind of member an agent is. Nothing else decides it.

A `gossip.Node` and a bare memberlist member cannot be in one pool. An agent that is free to choose
is a node, but in a pool of bare members, as that of Alertmanager, it is one of them.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from enum import Enum
from typing import Any

import gossip
from gossip._io.reporting.outside import is_bare, pool_of
from gossip.members import DEFAULT_PORT

LOOK_SECONDS = 1.0
"""How long an agent that starts waits for its seeds to say what they are. Silent ones say it later,
when the node joins them."""

WATCH_SECONDS = 0.2

_log = logging.getLogger("gossip")


class Kind(Enum):
    """`NODE` and `BARE`: its settings say so. `FREE`: they do not."""

    NODE = "node"
    BARE = "bare"
    FREE = "free"


def kind_of(values: Mapping[str, Any], needs_node: bool) -> Kind:
    """values: the settings that are given. needs_node: whether one of them needs a node."""
    if needs_node or values.get("serf"):
        return Kind.NODE
    own_protocol = {"delegate_protocol_min", "delegate_protocol_max"} & values.keys()
    is_told = values.get("serf") is False or values.get("delegate_protocol_version") == 0
    return Kind.BARE if is_told or own_protocol or values.get("meta") else Kind.FREE


async def seeds_are_bare(node: gossip.Memberlist) -> bool:
    """Whether the seeds of a node that has not started are bare members, or who has its port."""
    config = node.config
    port = config.bind_address.port or DEFAULT_PORT
    seeds = [*config.seeds, *([str(config.bind_address)] if config.bind_or_free else [])]
    with suppress(TimeoutError):
        async with asyncio.timeout(LOOK_SECONDS):
            found = await pool_of(seeds, port, node.keyring.keys, config.label)
            return any(is_bare(member) for member in found if member.status == "alive")
    return False


async def called_by_bare(node: gossip.Memberlist, services: Callable[[], Collection[str]]) -> None:
    """Returns when the node had better be a bare member: one has called it, or is its seed, and
    nothing is lost, as it is alone and has no services."""
    refused: set[str] = set()
    while True:
        await asyncio.sleep(WATCH_SECONDS)
        callers = {each.where for each in node.problems() if each.code == "kind"} - refused
        if not callers:
            continue
        others = [
            each for each in node.members() if each.status != "left" and each.name != node.name
        ]
        if not others and not services():
            return
        refused |= callers
        why = "has services" if services() else "is in a pool of nodes"
        text = (
            "%s: the bare memberlist member at %s cannot join, because this agent %s: start "
            "another agent with serf = false for that pool"
        )
        _log.warning(text, node.name, ", ".join(sorted(callers)), why)
