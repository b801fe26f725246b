"""Lets a service follow the advertised address of its node."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

import gossip
from gossip.mesh.log_once import LogOnce

RETRY_SECONDS = 5.0


async def follow_address(
    node: gossip.Node, service: str, host: str, move: Callable[[str], Awaitable[None]]
) -> None:
    """Calls `move` with each new host of the node, again if it fails. Ends with the node.

    host: the present host of the service.
    """
    log_once = LogOnce()
    with suppress(gossip.StateError):  # the node was closed
        async for _ in node.events(gossip.MemberUpdated):
            while (new := node.address.host) != host:
                try:
                    await move(new)
                    host = new
                except gossip.ClosedError:
                    return
                except gossip.GossipError as error:
                    log_once.warn(new, f"{service} stays at {host} for now: {error}")
                    await asyncio.sleep(RETRY_SECONDS)
