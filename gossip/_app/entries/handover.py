"""Moves the entries of `handover` dicts to the owners of their keys.

An entry that a call waits for is sent alone and at once. The others follow in the background, in
batches, with a queue for each owner, so that one that hangs delays no other. An entry is skipped
while calls run for its key, and sent when the last call ends.

An entry is removed from the dict when it is sent, and is put back unless the receiver confirms it.
A receiver accepts only keys that it owns in its current view. So no entry reaches a member after
that member has released its key.

Entries that are in a store do not move: `stored/` takes over each of these steps for their dict.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.entries.entries import equal_keys
from gossip._app.entries.group import Group, group_with
from gossip._app.entries.parts import Parts
from gossip._app.entries.receivers import Receivers
from gossip._app.messages import Peer
from gossip._app.ownership.feature import Ownership
from gossip._app.ownership.view import key_bytes
from gossip.errors import ArgumentError, RequestError, TimeoutExpired

if TYPE_CHECKING:
    from gossip._app.entries.stored.dicts import StoredDicts


@dataclass(eq=False)
class _Batch:
    """Entries that were sent, and are not confirmed yet."""

    group: Group
    entries: dict[Any, Any]
    sent: float
    task: asyncio.Task[None]


class Handover:
    """Tracks the keys of running calls, and sends and receives entries.

    Attributes:
        ownership: the owners of the keys of all functions.
        parts: sends the batches.
        stored: None unless the node has a store.
    """

    def __init__(self, app: AppContext, groups: list[Group]) -> None:
        self._app, self._groups = app, {each.names[0]: each for each in groups}
        self.stored: StoredDicts | None = None
        if app.store is not None:
            from gossip._app.entries.stored.dicts import StoredDicts

            self.stored = StoredDicts(app, app.store, groups)
        on_batch = self._on_batch if self.stored is None else self._on_batch_for_store
        self.parts: Parts[..., bool] = Parts(app, app.message("function.entries", on_batch))
        self.ownership = Ownership(
            app,
            "function",
            [each.names if self.stored is None else self.stored.names(each) for each in groups],
            self._release,
            release_key=lambda name, key: self._move_key(self._groups[name], key),
            on_change=lambda: None if self.stored is None else self.stored.on_view(),
            has_state=lambda name, expected: expected and self._has_state(self._groups[name]),
        )
        if self.stored is not None:
            self.stored.start(self.ownership, self.parts)
        self._unsorted: deque[tuple[Group, list[Any]]] = deque()  # keys that may have to move
        self._queues: dict[tuple[Group, str], list[Any]] = {}  # by the name of the owner
        self._sorted_for = self.ownership.view.active
        self._batches: dict[Peer, list[_Batch]] = {}  # oldest first
        self._mover: asyncio.Task[None] | None = None
        self._progress = asyncio.Event()
        self._receivers = Receivers(app, self.ownership.peers, self._progress.set)
        self._call_waits = False  # for the end of a batch
        self._pause = 0.0, 0.0  # the begin and the end of the last one
        if app.serve and self.stored is None and any(each.has_dict for each in groups):
            app.spawn(self._watch_for_pauses())

    def add(self, group: Group) -> None:
        """Adds one function. It has no dict, unless this member only calls."""
        self._groups[group.names[0]] = group
        self.ownership.add(group.names[0])

    def may_run(self, group: Group, key: bytes) -> bool:
        """Whether this member owns the key. If it has just got the key back, its entry may still
        be on the way to the member that had it meanwhile."""
        if not self.ownership.owns(group.names[0], key):
            return False
        if self._batches and self._batch_with(group, key):
            self._call_waits = True
            return False
        return True

    def begin_call(self, group: Group, key: bytes) -> None:
        group.running[key] = group.running.get(key, 0) + 1
        self.ownership.hold(group.names[0], key)

    def end_call(self, group: Group, key: bytes, argument: object) -> None:
        """Records the end of a call, and frees its key. If the key has moved meanwhile, its entry
        is sent first. `argument` is the key as it was passed to the function."""
        group.running[key] -= 1
        if not group.running[key]:
            del group.running[key]
            is_stray = group.gate.is_unsaved if group.gate else partial(self._other_owner, group)
            group.entries.after_call(key, argument, is_stray)
        if group.expiry is not None:
            group.expiry.use(key)
        has_state = group.gate is not None or group.entries
        if has_state and not self._app.closed and self._other_owner(group, key) is not None:
            self._app.spawn(self._move_and_free(group, key))
        else:
            self.ownership.free(group.names[0], key)

    def close(self) -> None:
        if self.stored is not None:
            self.stored.close()
        for name, group in self._groups.items():
            batches = [batch for each in self._batches.values() for batch in each]
            unconfirmed = sum(len(batch.entries) for batch in batches if batch.group is group)
            if count := len(group.entries) + unconfirmed:
                self._app.warn(f"stops, and no member took over {count} entries of {name}")

    def _has_state(self, group: Group) -> bool:
        return bool(group.entries) or (self.stored is not None and self.stored.has_rows(group))

    def _other_owner(self, group: Group, key: bytes) -> str | None:
        """The owner of a key, if that is another member and no call runs for the key here."""
        owner = self.ownership.view.servers(group.names[0]).owner(key)
        return None if owner == self._app.local.name or key in group.running else owner

    # One key.

    async def _move_and_free(self, group: Group, key: bytes) -> None:
        try:
            await self._move_key(group, key, has_run=True)
        finally:
            self.ownership.free(group.names[0], key)

    async def _move_key(self, group: Group, key: bytes, *, has_run: bool = False) -> None:
        """Returns when the entry of this key is at its owner, if it has to move."""
        if self.stored is not None and group.gate is not None:
            await self.stored.release_key(group, key, has_run=has_run)
            return
        while True:
            if (batch := self._batch_with(group, key)) is not None:
                await asyncio.wait([batch.task])  # unlike `await`, this never cancels it
                continue
            keys = [each for each in equal_keys(key) if each in group.entries]
            if not keys or (owner := self._other_owner(group, key)) is None:
                return
            if (peer := self._receivers.peer(owner)) is None:
                await self._receivers.wait(owner)
            else:
                self._send(group, peer, keys)

    def _batch_with(self, group: Group, key: bytes) -> _Batch | None:
        keys = equal_keys(key)
        for batches in self._batches.values():
            for batch in batches:
                if batch.group is group and not batch.entries.keys().isdisjoint(keys):
                    return batch
        return None

    # All keys.

    async def _release(self, receivers: list[str]) -> None:
        self._queues.clear()
        self._unsorted.clear()
        for group in self._groups.values():
            if group.entries and group.gate is None:
                self._move_soon(group, group.entries.keys())
        if self.stored is not None:
            await self.stored.release()
        while self._mover is not None or self._batches:
            tasks = [batch.task for batches in self._batches.values() for batch in batches]
            await asyncio.wait([self._mover] if self._mover else tasks)

    def _move_soon(self, group: Group, keys: list[Any]) -> None:
        self._unsorted.append((group, keys))
        self._progress.set()
        self._mover = self._mover or self._app.spawn(self._move_all())

    async def _move_all(self) -> None:
        """Works in short slices. If others keep the loop busy, the slices are longer, so that the
        entries still move in time."""
        pause, seconds = limits.WINDOW_SECONDS, limits.SLICE_SECONDS
        try:
            while self._unsorted or self._queues:
                ends = time.perf_counter() + seconds
                while (worked := self._step()) and time.perf_counter() < ends:
                    pause = limits.WINDOW_SECONDS
                if worked:
                    began = time.perf_counter()
                    await asyncio.sleep(0)
                    is_busy = time.perf_counter() > began + 50 * limits.SLICE_SECONDS
                    seconds = limits.SLICE_SECONDS * (4 if is_busy else 1)
                elif self._queues:
                    self._progress.clear()
                    with suppress(TimeoutError):
                        async with asyncio.timeout(pause):
                            await self._progress.wait()
                    pause = min(2 * pause, limits.REFUSED_SECONDS)
        finally:
            self._mover = None

    def _step(self) -> bool:
        """Sends one batch, or else sorts some keys by owner. Returns False if it can do neither."""
        if self._sorted_for != self.ownership.view.active:
            self._sorted_for = self.ownership.view.active
            self._unsorted += ((group, keys) for (group, _), keys in self._queues.items())
            self._queues.clear()
        for (group, owner), keys in self._queues.items():
            is_due = len(keys) >= limits.BATCH_ENTRIES or not self._unsorted
            if (
                is_due
                and (peer := self._receivers.peer(owner)) is not None
                and self._has_room(peer)
            ):
                self._send(group, peer, keys)
                del self._queues[group, owner]
                if keys:
                    self._queues[group, owner] = keys  # the other owners come first
                return True
        if not self._unsorted:
            return False
        group, keys = self._unsorted[0]
        self._sort(group, keys[-limits.BATCH_ENTRIES :])
        del keys[-limits.BATCH_ENTRIES :]
        if not keys:
            self._unsorted.popleft()
        return True

    def _sort(self, group: Group, keys: list[Any]) -> None:
        owner_of = self.ownership.view.servers(group.names[0]).owner
        by_owner: dict[str | None, list[Any]] = {}
        for key, data in zip(keys, map(group.entries.key_bytes, keys), strict=True):
            if data is not None and data not in group.running:
                by_owner.setdefault(owner_of(data), []).append(key)
        for owner, moved in by_owner.items():
            if owner is not None and owner != self._app.local.name:
                self._queues.setdefault((group, owner), []).extend(moved)

    def _has_room(self, peer: Peer) -> bool:
        """A quick receiver has two batches at a time, so that a single entry waits behind no more.
        A busy one reads rarely, so it gets more the longer it takes."""
        if not (batches := self._batches.get(peer)):
            return True
        # All members send to a newcomer. Together they must not make it slower and slower.
        senders = 1 if self.ownership.phase == "draining" else len(self.ownership.view.roles)
        window = 2 + (self._app.loop.time() - batches[0].sent) / (senders * limits.WINDOW_SECONDS)
        return len(batches) + 1 <= min(window, limits.BATCHES_MAX) and not peer.congested

    # Batches.

    def _send(self, group: Group, peer: Peer, keys: list[Any]) -> None:
        """Sends the entries of the last keys, and removes those keys from the list."""
        take, most = group.entries.take, self.parts.entry_bytes_max(peer)
        entries, encoded, size = {}, [], 0
        ends = time.perf_counter() + limits.SLICE_SECONDS
        for _ in range(min(len(keys), limits.BATCH_ENTRIES)):
            if (taken := take(key := keys.pop(), most)) is not None:
                entries[key], data = taken
                encoded.append(data)
                if (size := size + len(data)) > limits.BATCH_BYTES or time.perf_counter() > ends:
                    break
        if entries:
            task = self._app.spawn(self._transfer(group, peer, entries, encoded))
            batch = _Batch(group, entries, self._app.loop.time(), task)
            self._batches.setdefault(peer, []).append(batch)

    async def _transfer(
        self, group: Group, peer: Peer, entries: dict[Any, Any], encoded: list[bytes]
    ) -> None:
        accepted = False
        try:
            with suppress(RequestError, TimeoutExpired):
                seconds = limits.BATCH_SECONDS
                idle = () if group.expiry is None else group.expiry.idle_seconds(entries)
                accepted = await self.parts.request(peer, seconds, group.names, encoded, idle)
        finally:
            others = [batch for batch in self._batches.pop(peer) if batch.entries is not entries]
            if others:
                self._batches[peer] = others
            if accepted:
                group.sent += len(entries)
            else:
                for key, value in entries.items():
                    group.entries.put_back(key, value)
        self._receivers.record(peer, accepted)
        self._progress.set()
        if not accepted:
            self._move_soon(group, [*entries])
        if self._call_waits:
            self._call_waits = False
            self._app.notify()

    def _on_batch(
        self, peer: Peer, names: list[str], encoded: list[bytes], idle: tuple[float, ...] = ()
    ) -> bool:
        if (group := group_with(names, self._groups.values())) is None:
            return False
        self.ownership.refresh()
        owner_of, entries = self.ownership.view.servers(group.names[0]).owner, []
        read, own = group.entries.read, self._app.local.name
        for data in encoded:
            try:
                entry = read(data)
                if owner_of(key_bytes(entry[0])) != own:
                    return False
                entries.append(entry)
            except ArgumentError as error:
                group.entries.discard(peer.name, str(error))
        if group.expiry is not None:
            group.expiry.arrive([key for key, _ in entries], idle)
        group.entries.add(peer.name, entries, replace=self._is_stale())
        return True

    async def _on_batch_for_store(self, peer: Peer, names: list[str], encoded: list[bytes]) -> bool:
        group = group_with(names, self._groups.values())
        if self.stored is None or group is None or group.gate is None:
            return self._on_batch(peer, names, encoded)
        return await self.stored.receive(group, peer.name, encoded)

    def _is_stale(self) -> bool:
        """Whether this member has just been paused until it was marked as failed. Another member
        that has an entry for one of its keys then has the one in use."""
        began, ended = self._pause
        is_recent = self._app.loop.time() < ended + limits.STALE_SECONDS
        return is_recent and 0 < began <= self.ownership.dropped_at

    async def _watch_for_pauses(self) -> None:
        while True:
            before = self._app.loop.time()
            await asyncio.sleep(limits.PAUSE_SECONDS / 2)
            if self._app.loop.time() > before + limits.PAUSE_SECONDS:
                self._pause = before, self._app.loop.time()
