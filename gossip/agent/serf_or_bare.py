"""Decides whether an agent runs as a Serf node or as a bare memberlist member.

The two kinds cannot share a pool. In automatic mode an agent is a `gossip.Node`, unless its pool
consists of bare members, as Alertmanager's does.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from enum import Enum
from typing import Any

import gossip
from gossip._io.seed_functions import static_seeds
from gossip._runtime.remote.remote_probe import is_bare, pool_of
from gossip.members import DEFAULT_PORT

PROBE_TIMEOUT = 1.0
"""Timeout for probing the seeds at startup. The kind of a seed that does not respond in time is
detected later, when the node joins it."""

POLL_SECONDS = 0.2
HINT_POLL_SECONDS = 5.0

_log = logging.getLogger("gossip")


class Mode(Enum):
    """`NODE` and `BARE` are forced by the settings; `AUTO` follows the pool."""

    NODE = "node"
    BARE = "bare"
    AUTO = "free"


def select_mode(values: Mapping[str, Any], needs_node: bool) -> Mode:
    """Derives the mode from the given settings. needs_node: whether a setting requires Serf."""
    if needs_node or values.get("serf"):
        return Mode.NODE
    custom_protocol = {"delegate_protocol_min", "delegate_protocol_max"} & values.keys()
    serf_is_off = values.get("serf") is False or values.get("delegate_protocol_version") == 0
    return Mode.BARE if serf_is_off or custom_protocol or values.get("meta") else Mode.AUTO


async def seeds_are_bare(node: gossip.Memberlist) -> bool:
    """Returns whether the seeds, or the owner of the bind port, are bare members.

    The node must not have started yet.
    """
    config = node.config
    port = config.bind_address.port or DEFAULT_PORT
    seeds = static_seeds(config.seeds) + ([str(config.bind_address)] if config.bind_or_free else [])
    with suppress(TimeoutError):
        async with asyncio.timeout(PROBE_TIMEOUT):
            found = await pool_of(seeds, port, node.keyring.keys, config.label)
            return any(is_bare(member) for member in found if member.status == "alive")
    return False


async def wait_for_bare_peer(
    node: gossip.Memberlist, services: Callable[[], Collection[str]]
) -> None:
    """Waits until the node should switch to a bare member.

    That is when a bare member has contacted the node or is its seed, and the node is alone and has
    no services, so that switching loses nothing. If the node cannot switch, this logs a warning and
    keeps waiting.
    """
    refused: set[str] = set()
    while True:
        await asyncio.sleep(POLL_SECONDS)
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


async def suggest_serf(node: gossip.Memberlist) -> None:
    """Waits until this bare agent has met a Serf node that it cannot share a pool with, then logs a
    hint to use `--serf`.

    The library logs its own warning, but that names Python classes rather than the flag.
    """
    while True:
        if any(problem.code == "kind" for problem in node.problems()):
            text = "%s: this agent is a bare member; to join a pool of Serf nodes, give --serf"
            _log.warning(text, node.name)
            return
        await asyncio.sleep(HINT_POLL_SECONDS)
