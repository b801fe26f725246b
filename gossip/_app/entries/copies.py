"""Copies the entries of tasks that have not ended shortly before `drain_timeout`.

The next owner keeps a copy as a provisional entry. The task still holds its key, so no call and no
task uses the copy until this member has closed. If the task ends in time, its entry replaces the
copy. The task may also have deleted its entry, so the copy is then withdrawn.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from contextlib import suppress

from gossip._app import limits
from gossip._app.entries.group import Group
from gossip._app.entries.parts import Parts
from gossip._app.ownership.view import key_bytes
from gossip._io.tasks import gather
from gossip.errors import RequestError, TimeoutExpired


class Copies:
    """Sends the copies of one dict.

    Attributes:
        sent: the keys of which a peer may have a copy.
        confirmed: the keys of which a peer has a copy.
    """

    def __init__(self, group: Group, parts: Parts[..., bool]) -> None:
        self._group, self._parts = group, parts
        # For each owner. A withdrawal must not overtake a large copy, which is sent in parts.
        self._sending: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self.sent: set[bytes] = set()
        self.confirmed: set[bytes] = set()
        self._skipped: set[bytes] = set()  # their entries are deleted, or cannot be encoded

    async def send_all(self) -> None:
        """Repeats, because a call may still end, an owner may refuse, or a first owner may start.
        An owner that hangs delays no other owner."""
        while left := [key for key in self._group.tasks if self._lacks_copy(key)]:
            for owner, keys in self._by_owner(left).items():
                if not self._sending[owner].locked():
                    self._group.app.spawn(self._send(owner, keys))
            await asyncio.sleep(limits.REFUSED_SECONDS)

    async def withdraw(self, keys: list[bytes]) -> None:
        """Call this for keys whose tasks have ended, before they are released."""
        while by_owner := self._by_owner([key for key in keys if key in self.sent]):
            owner, some = by_owner.popitem()
            async with self._sending[owner]:
                is_withdrawn = await self._request(owner, {}, some)
            if is_withdrawn:
                self.sent.difference_update(some)
                self.confirmed.difference_update(some)
            else:
                await asyncio.sleep(limits.REFUSED_SECONDS)

    def _lacks_copy(self, key: bytes) -> bool:
        return key not in self.confirmed and key not in self._skipped

    def _by_owner(self, keys: list[bytes]) -> dict[str, list[bytes]]:
        """Leaves out the keys whose owners take no copies."""
        by_owner: dict[str, list[bytes]] = {}
        for key in keys:
            if (owner := self._group.owner(key)) is not None and owner in self._parts.peers:
                by_owner.setdefault(owner, []).append(key)
        return by_owner

    async def _send(self, owner: str, keys: list[bytes]) -> None:
        """Sends many batches at once, because a busy loop has only a few turns left."""

        async def send_batches() -> None:
            while batch := self._next_batch(keys):
                self.sent.update(map(key_bytes, batch))
                if not await self._request(owner, batch, []):
                    return
                self.confirmed.update(map(key_bytes, batch))

        async with self._sending[owner]:
            await gather(send_batches() for _ in range(min(len(keys), limits.TASK_COPY_BATCHES)))

    def _next_batch(self, keys: list[bytes]) -> dict[object, bytes]:
        """Encodes the entries of the last keys, and removes those keys from the list."""
        group, size = self._group, 0
        batch: dict[object, bytes] = {}
        while keys and len(batch) < limits.BATCH_ENTRIES and size < limits.BATCH_BYTES:
            key = keys.pop()
            # A call or a thread may be in the middle of a change.
            if key not in group.tasks or key in group.threads or group.has_calls(key):
                continue
            if not (encoded := group.entries.copy(key)):
                self._skipped.add(key)
            batch |= encoded
            size += sum(map(len, encoded.values()))
        return batch

    async def _request(
        self, owner: str, batch: dict[object, bytes], withdrawn: list[bytes]
    ) -> bool:
        request = self._group.names, [*batch.values()], self._group.idle_seconds(batch), withdrawn
        if (peer := self._parts.peers.get(owner)) is not None:
            with suppress(RequestError, TimeoutExpired):
                return await self._parts.request(peer, limits.BATCH_SECONDS, *request)
        return False
