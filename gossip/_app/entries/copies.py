"""An entry moves only when no call or task holds its key. Without a store, work that outlasts a
stop would so take its entry with it. Shortly before `drain_timeout`, such entries are copied.

The next owner keeps a copy as a provisional entry. The key is still held, so nothing uses the copy
until this member has closed. If the work ends in time, its entry replaces the copy.

The numbers are those of the rules under "Copies" in docs/internals/protocol/app.md.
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
        current: the keys whose owners have the entry as the last call has left it, or later. That
            includes an entry that is gone.
    """

    def __init__(self, group: Group, parts: Parts[..., bool]) -> None:
        self._group, self._parts = group, parts
        # For each owner. A request must not overtake a large copy, which is sent in parts.
        self._sending: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._sent: set[bytes] = set()  # the keys of which a peer may have a copy
        self._unchanged: set[bytes] = set()  # no call has ended since the entry was encoded
        self.current: set[bytes] = set()

    async def send_all(self) -> None:
        """Rule 2 (Copy). It repeats, because an owner may refuse, a first owner may start, or an
        entry may come back. An owner that hangs delays no other owner."""
        while True:
            self._send_soon([key for key in self._group.running if self._lacks_copy(key)])
            await asyncio.sleep(limits.REFUSED_SECONDS)

    def renew(self, key: bytes) -> None:
        """Rule 3 (Renew): a call for this key has ended."""
        self.current.discard(key)
        self._unchanged.discard(key)
        self._send_soon([key])

    async def withdraw(self, keys: list[bytes]) -> None:
        """Rule 5 (Replace). Call this for keys that are free, before they are released."""
        while by_owner := self._by_owner([key for key in keys if key in self._sent]):
            owner, some = by_owner.popitem()
            async with self._sending[owner]:
                is_withdrawn = await self._request(owner, {}, some)
            if is_withdrawn:
                self._sent.difference_update(some)
            else:
                await asyncio.sleep(limits.REFUSED_SECONDS)

    def _lacks_copy(self, key: bytes) -> bool:
        if key not in self.current:
            return True
        return key not in self._sent and self._group.entries.has_key(key)

    def _by_owner(self, keys: list[bytes]) -> dict[str, list[bytes]]:
        """Leaves out the keys whose owners take no copies."""
        by_owner: dict[str, list[bytes]] = {}
        for key in keys:
            if (owner := self._group.owner(key)) is not None and owner in self._parts.peers:
                by_owner.setdefault(owner, []).append(key)
        return by_owner

    def _send_soon(self, keys: list[bytes]) -> None:
        for owner, some in self._by_owner(keys).items():
            self._group.app.spawn(self._send(owner, some))

    async def _send(self, owner: str, keys: list[bytes]) -> None:
        """Sends many batches at once, because a busy loop has only a few turns left."""

        async def send_batches() -> None:
            while keys:
                batch, gone = self._next_batch(keys)
                copied = {*map(key_bytes, batch)}
                withdrawn = [key for key in gone if key in self._sent]
                self._sent |= copied
                if (batch or withdrawn) and not await self._request(owner, batch, withdrawn):
                    return
                self._sent.difference_update(withdrawn)
                self.current |= self._unchanged.intersection([*copied, *gone])
                self._group.app.notify()

        if self._sending[owner].locked():
            return  # `send_all` tries again, with all keys in one batch
        async with self._sending[owner]:
            await gather(send_batches() for _ in range(min(len(keys), limits.TASK_COPY_BATCHES)))

    def _next_batch(self, keys: list[bytes]) -> tuple[dict[object, bytes], list[bytes]]:
        """Encodes the entries of the last keys, and removes those keys from the list. Also returns
        the keys whose entries are gone."""
        group = self._group
        batch: dict[object, bytes] = {}
        gone: list[bytes] = []
        size = 0
        while keys and len(batch) + len(gone) < limits.BATCH_ENTRIES and size < limits.BATCH_BYTES:
            key = keys.pop()
            if key not in group.running:
                continue
            self._unchanged.add(key)
            encoded = group.entries.copy(key)
            # A call that still runs may have taken its entry out only for a while.
            if not (encoded or group.entries.has_key(key) or key in group.executing):
                gone.append(key)
            batch |= encoded
            size += sum(map(len, encoded.values()))
        return batch, gone

    async def _request(
        self, owner: str, batch: dict[object, bytes], withdrawn: list[bytes]
    ) -> bool:
        request = self._group.names, [*batch.values()], self._group.idle_seconds(batch), withdrawn
        if (peer := self._parts.peers.get(owner)) is not None:
            with suppress(RequestError, TimeoutExpired):
                return await self._parts.request(peer, limits.BATCH_SECONDS, *request)
        return False
