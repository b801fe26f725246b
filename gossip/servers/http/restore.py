"""Restores a snapshot: validates all of it first, then replaces the pool's data.

Both phases read the snapshot in slices, and yield to the event loop between slices.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any, TypeVar

import gossip
from gossip._admin.intention_sync import CONFIRM_SECONDS, wait_for_members
from gossip._admin.snapshot_archive import Row, SnapshotError, read_rows
from gossip._util.text import printable
from gossip.catalog.external_nodes import EXTERNAL
from gossip.catalog.intention_store import INTENTION, RESERVE_BYTES
from gossip.catalog.intentions import replacement_steps
from gossip.catalog.kv import KEY, check_entry, encode_entry
from gossip.catalog.records import SERVICE
from gossip.consensus.kv import KV, MAP_BYTES_MAX
from gossip.servers.http.handler_types import HandlerContext
from gossip.servers.http.params import HTTPError

T = TypeVar("T")

UNFINISHED = "restore-unfinished"
"""The key of a shared record that exists during a restore, and names the restoring agent. If the
restore is interrupted, the record remains, so that every agent can warn about it. A restore that
changes only the intentions of a full pool goes without it."""

SLICE_ROWS = 200
SLICE_BYTES = 1 << 18

SPREAD_SECONDS = 10.0
"""Timeout for gossiping the written records to other members."""


_log = logging.getLogger("gossip")


class Restore:
    """One restore of a verified snapshot: call `check`, then `write`.

    Attributes:
        keys: the number of keys in the snapshot, after `check`.
        unconfirmed: after `write`, why other members may lack its records; or "".
    """

    def __init__(self, context: HandlerContext, data: bytes) -> None:
        self._context, self._data = context, data
        self.keys = 0
        self.unconfirmed = ""
        self._intentions: dict[str, bytes] = {}
        self._external: dict[str, bytes] = {}
        self._obsolete: list[str] = []  # keys of records that the snapshot lacks
        self._shrinking: list[str] = []  # keys of records that change, but do not grow
        self._added = self._freed = self._last_added = 0  # bytes of records
        self._needs_reserve = False  # whether the intentions fit only into their reserve
        self._needs_room = False  # whether it writes a key or an external record
        self._has_begun = False  # whether anything may have changed

    async def check(self) -> None:
        """Raises HTTPError or GossipError if the whole snapshot does not fit into the pool."""
        context = self._context
        self._plan(UNFINISHED, context.node_name.encode(errors="replace"))
        names = await self._check_rows()
        changes = self._intention_changes()
        rules = context.calls.store.records_for(changes) if changes else {}
        async for key, value in _paced(self._external.items()):
            self._plan(key, value)
        without_rules = self._added
        async for key, change in _paced(rules.items()):
            self._plan(key, change)
        in_reserve = RESERVE_BYTES
        if self._needs_room:
            in_reserve = min(self._added - without_rules, RESERVE_BYTES - self._last_added)
        for prefix in (EXTERNAL, KEY) if context.group is None else (EXTERNAL,):
            for keys in context.shared.scan(prefix):
                for key in {*keys} - names:
                    names.add(key)  # a scan can repeat a key
                    self._obsolete.append(key)
                    self._plan(key, None)
                await asyncio.sleep(0)
        # A write is accepted while any capacity is left, so the last write may exceed the capacity.
        # Its size is therefore not counted.
        lacking = self._added - self._last_added - self._freed - context.shared.room
        self._needs_reserve = lacking > 0
        if (lacking := lacking - in_reserve) > 0:
            raise HTTPError(
                507, f"the snapshot needs {lacking} bytes more than the members can hold"
            )

    async def _check_rows(self) -> set[str]:
        """Returns the keys of all records in the snapshot."""
        names, size = set[str](), 0
        async for row in _paced_rows(self._data):
            if row.kind == "id":
                continue
            name = KEY + row.name if row.kind == "key" else row.name
            if name in names:
                raise SnapshotError(f"the snapshot has {row.name[:100]!a} twice")
            names.add(name)
            if row.kind == "key":
                self._check_key(row)
                self.keys += 1
                size += len(row.name.encode(errors="replace")) + len(row.value)
            elif name.startswith(INTENTION):
                self._intentions[name] = row.value
            elif name.startswith(EXTERNAL):
                self._external[name] = row.value
            else:
                raise SnapshotError(f"this release does not know the record {name[:100]!a}")
        if size > MAP_BYTES_MAX:
            raise HTTPError(413, f"the keys have {size} bytes, and at most {MAP_BYTES_MAX} fit")
        return names

    def _check_key(self, row: Row) -> None:
        try:
            check_entry(row.name, len(row.value), in_group=self._context.group is not None)
        except gossip.ArgumentError as error:
            raise HTTPError(413, f"key {row.name[:100]!a} does not fit: {error}") from None
        if self._context.group is None:
            self._plan(KEY + row.name, _record_value(row))

    def _plan(self, key: str, value: bytes | None) -> None:
        """Checks one write of a record, and counts its bytes."""
        try:
            growth = self._context.shared.growth(key, value)
        except gossip.ArgumentError as error:
            name = key.removeprefix(KEY)[:100]
            raise HTTPError(413, f"key {name!a} does not fit into this pool: {error}") from None
        if growth is None:
            return
        if growth > 0:
            self._added += growth
        elif key.startswith((KEY, EXTERNAL)):
            self._freed -= growth
            if value is not None:
                self._shrinking.append(key)
        if value is not None and key.startswith((KEY, EXTERNAL)):
            self._needs_room = True
        if value is not None and key.startswith(KEY):
            self._last_added = growth if growth > 0 else len(value)

    def _intention_changes(self) -> dict[str, bytes | None]:
        stricter, looser = replacement_steps(self._context.calls.store.read(), self._intentions)
        return stricter | looser

    async def write(self) -> None:
        """Raises HTTPError, whose message says whether any data has changed."""
        try:
            if self._context.group is not None:  # first, because the group can still refuse
                await self._write_group(self._context.group.kv)
            self._has_begun = True
            await self._write_records()
        except (gossip.GossipError, asyncio.CancelledError) as error:
            reason = str(error) or "the agent stops"
            if isinstance(error, gossip.TimeoutExpired):
                reason = f"No cluster leader: {reason}"  # Consul's clients match this text
            text = f"{reason}; nothing was restored"
            if self._has_begun:
                text = f"{reason}; the restore was interrupted and may be partly done: repeat it"
                _log.error("%s", text)
            if isinstance(error, asyncio.CancelledError):
                raise
            raise HTTPError(500, text) from None

    async def _write_group(self, kv: KV) -> None:
        def pages() -> Iterator[dict[str, Any]]:
            yield from map(_page, _slices(read_rows(self._data), lambda row: row.size))
            self._has_begun = True  # the group applies all pages with the next request

        await kv.restore(pages())

    async def _write_records(self) -> None:
        here = self._context.node_name.encode(errors="replace")
        # Obsolete records are normally deleted last. If room is short, delete them first.
        if self._added > self._context.shared.room:
            with suppress(gossip.NoRoomError):  # a full pool accepts it after the deletions
                self._put(UNFINISHED, here)
            await self._delete([*self._obsolete, *self._shrinking])
        if self._needs_room or self._context.shared.room >= 0:
            self._put(UNFINISHED, here)
        # Intentions go first, because many keys would delay their gossip, unless the keys would
        # then find no room.
        late = [] if self._needs_reserve else await self._write_intentions()
        checks_first = sorted(self._external, key=lambda key: f"/{SERVICE}" in key)
        async for key in _paced(checks_first):
            self._put(key, self._external[key])
        if self._context.group is None:
            async for row in _paced_rows(self._data):
                if row.kind == "key":
                    self._put(KEY + row.name, _record_value(row))
        if self._needs_reserve:
            late = await self._write_intentions()
        await self._delete(self._obsolete)
        if late:
            raise gossip.StateError(
                "no intention was relaxed, because these members have not confirmed the stricter "
                f"ones: {printable(', '.join(late[:5]))}; see `gossip doctor`, or stop them"
            )
        await self._delete([UNFINISHED])
        await self._spread()

    async def _write_intentions(self) -> list[str]:
        """Writes the stricter intentions, then the looser ones. If some members do not confirm the
        first step, skips the second and returns their names."""
        book = self._context.calls.store
        if book.is_atomic:
            if changes := self._intention_changes():
                book.write(changes)
            return []
        stricter, looser = replacement_steps(book.read(), self._intentions)
        await self._write_step(stricter)
        # Wait even if the first step had no changes: an interrupted restore may have just written
        # them, and they may not have reached all members yet.
        node = self._context.services.node
        late = await wait_for_members(node, CONFIRM_SECONDS) if looser else []
        if not late:
            await self._write_step(looser)
        return late

    async def _write_step(self, changes: dict[str, bytes | None]) -> None:
        for part in _slices(changes.items()):
            self._context.calls.store.write(dict(part))
            await self._spread()

    def _put(self, key: str, value: bytes) -> None:
        shared = self._context.shared
        # Skip an unchanged value: a full pool would refuse it.
        if shared.growth(key, value) is not None:
            shared[key] = value

    async def _delete(self, keys: list[str]) -> None:
        async for key in _paced(keys):
            with suppress(KeyError):  # `pop` would copy the value
                del self._context.shared[key]

    async def _spread(self) -> None:
        """A failure must not interrupt the restore. Each call also covers the earlier records."""
        await asyncio.sleep(0)
        self.unconfirmed = ""
        try:
            await self._context.shared.spread(timeout=SPREAD_SECONDS)
        except (gossip.TimeoutExpired, gossip.RequestError) as error:
            self.unconfirmed = str(error)


def _record_value(row: Row) -> bytes:
    return encode_entry(row.value, row.fields.get("flags", 0))


def _page(rows: list[Row]) -> dict[str, Any]:
    """Converts rows to a page for the Raft group. Keys saved without Raft have no versions."""
    keys = [{"version": 1, "created": 1, **row.fields} for row in rows if row.kind == "key"]
    return {
        "rows": keys,
        "sessions": [row.fields for row in rows if row.kind == "id"],
        "index": max((key["version"] for key in keys), default=0),
    }


def _slices(items: Iterable[T], size_of: Callable[[T], int] = lambda _: 0) -> Iterator[list[T]]:
    part: list[T] = []
    size = 0
    for item in items:
        part.append(item)
        size += size_of(item)
        if len(part) >= SLICE_ROWS or size >= SLICE_BYTES:
            yield part
            part, size = [], 0
    if part:
        yield part


async def _paced(items: Iterable[T], size_of: Callable[[T], int] = lambda _: 0) -> AsyncIterator[T]:
    """Yields the items, letting the event loop run after each slice."""
    for part in _slices(items, size_of):
        for item in part:
            yield item
        await asyncio.sleep(0)


def _paced_rows(data: bytes) -> AsyncIterator[Row]:
    return _paced(read_rows(data), lambda row: row.size)
