"""Rejoins the pool through the seeds when all other members are gone."""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress

import gossip
from gossip import _internal

_log = logging.getLogger("gossip")


async def rejoin_when_alone(node: gossip.Memberlist) -> None:
    """Retries the seeds while the node is alone, for example after all its peers restarted.

    The node does this itself, but only every `heal_interval`. This loop uses the shorter
    `retry_join` interval, as at startup.
    """
    config = node.config
    if not (config.seeds and config.retry_join and config.heal_interval):
        return
    while True:
        await asyncio.sleep(config.retry_join)
        with suppress(gossip.GossipError):  # the node is closing
            if node.joined and len(node.alive()) == 1:
                report = await _internal.rejoin(node)
                if report.reached:
                    _log.info("%s: was alone, and joined again through its seeds", node.name)
