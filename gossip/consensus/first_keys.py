"""Tells whether the agents' group has had the keys that their pool stored by gossip.

The agents copy them; see `_admin/pool_keys.py`.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

import gossip
from gossip import _internal
from gossip._io.timeouts import stall_tolerant_timeout
from gossip.consensus.engine_requests import REQUEST_SECONDS
from gossip.consensus.kv import KV

COPIED = "raft/keys-copied"
"""A shared record that says that a group has had the keys. Without it, deleted keys would return
after the loss of all Raft folders. It is also the name of the lead of the agent that copies."""

COPYING = ".gossip-copies-keys"
"""A key that the group has until the copy is complete, so that another agent can resume it."""

POLL_SECONDS = 0.1

_KEY = "kv/"  # as in `catalog/kv.py`, which is a higher layer


def awaits_copy(shared: gossip.Shared) -> bool:
    """Whether the pool has keys that no group is known to have had."""
    return COPIED not in shared and _internal.has_prefix(shared, _KEY)


async def is_unfilled(keys: KV, *, stale: bool = False) -> bool:
    """A missing key has the index of the last change to any key, which is 1 in a new group. To be
    empty is not enough, since a group's keys may have been deleted."""
    rows, index = await keys.read(COPYING, stale=stale)
    return bool(rows) or index == 1


class FirstKeys:
    """Holds a program's calls back until the copy is complete. A read would miss keys, and after a
    write the group would count as used, and never get them."""

    def __init__(self, node: gossip.Node, keys: KV) -> None:
        self._node, self._keys = node, keys
        self._is_filled = False

    async def wait(self, timeout: float | None) -> float | None:
        """Returns what is left of a call's timeout. Raises TimeoutExpired."""
        if not self._may_lack_keys():
            return timeout
        limit = REQUEST_SECONDS if timeout is None else timeout
        loop = asyncio.get_running_loop()
        began = loop.time()
        try:
            async with stall_tolerant_timeout(limit):
                await self._poll()
        except TimeoutError:
            raise gossip.TimeoutExpired(
                "the agents' Raft group has no leader, or does not have the pool's keys yet. If no "
                "agent copies them, run: gossip snapshot restore --from-pool"
            ) from None
        return max(POLL_SECONDS, began + limit - loop.time())

    def _may_lack_keys(self) -> bool:
        return not self._is_filled and awaits_copy(self._node.state.shared)

    async def _poll(self) -> None:
        while self._may_lack_keys():
            with suppress(gossip.TimeoutExpired):  # no leader
                if not await is_unfilled(self._keys):
                    self._is_filled = True
                    return
            await asyncio.sleep(POLL_SECONDS)
