"""`/v1/snapshot`: all keys, locks, intentions and nodes without an agent, in one file and back."""

from __future__ import annotations

import asyncio
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any

import gossip
from gossip.catalog.external import EXTERNAL
from gossip.catalog.intentions import INTENTION
from gossip.catalog.kv import KEY, VALUE_BYTES_MAX, coded, decoded
from gossip.catalog.records import SERVICE
from gossip.consensus.errors import StepsRefused
from gossip.consensus.kv import KV, Step
from gossip.servers.http.agreed import led
from gossip.servers.http.archive import Row, packed, unpacked
from gossip.servers.http.kv import check_place, find_all
from gossip.servers.http.reading import Refusal, flag
from gossip.servers.http.requests import Pool, Reply, Request, Routes, reply_of

STATE_BYTES_MAX = 512 << 20
PAGE_BYTES = 1 << 20
AT_ONCE = 32
"""Keys that are written at the same time."""


# Rows with a `key` are keys, as the group has them. Those with an `id` are sessions, and those with
# a `record` all else that agents share.


async def _save(pool: Pool, request: Request) -> Reply:
    rows: list[Row] = []
    keys: Iterable[Row] = ()
    external = {record.key: record.value for record in pool.shared.find(EXTERNAL)}
    for key, value in {**pool.calls.book.read(), **external}.items():
        rows.append({"record": key, "value": b64encode(value).decode()})
    index = 1
    if pool.group is None:
        check_place(pool)
        index = pool.shared.index_of(KEY) or 1
        keys = await _keys_in(pool)
    else:
        async for page in pool.group.kv.backup(stale=flag(request.query, "stale")):
            rows += page["rows"]
            rows += page["sessions"] or ()
            index = max(index, page["index"])
    return Reply(200, await asyncio.to_thread(packed, chain(keys, rows), index), index=index)


async def _keys_in(pool: Pool) -> Iterator[Row]:
    """The keys that agents have without a group. Each row is made when it is taken."""
    return map(_row, await find_all(pool, KEY))


def _row(record: gossip.Record) -> Row:
    value, flags = decoded(record.value)
    data = b64encode(value).decode()
    return {"key": record.key.removeprefix(KEY), "value": data, "flags": flags}


async def _restore(pool: Pool, request: Request) -> Any:
    """All of it, in the place of what is there."""
    if request.query.get("from") == "pool":
        return await _take_over(pool)
    rows = await asyncio.to_thread(unpacked, request.body, STATE_BYTES_MAX)
    keys = [row for row in rows if "key" in row]
    shared = {row["record"]: b64decode(row["value"]) for row in rows if "record" in row}
    rules = {key: shared.pop(key) for key in list(shared) if key.startswith(INTENTION)}
    prefixes = [EXTERNAL]
    if pool.group is None:
        check_place(pool)
        prefixes.append(KEY)
        for row in keys:
            value = b64decode(row["value"] or "")
            if len(value) > VALUE_BYTES_MAX:
                text = f"key {row['key'][:100]!a} is too large for agents without --raft"
                raise Refusal(413, f"{text}: nothing was restored")
            shared[KEY + row["key"]] = coded(value, row.get("flags", 0))
    else:
        sessions = [row for row in rows if "id" in row]
        await pool.group.kv.restore(_pages(keys, sessions))
    book = pool.calls.book
    if rules != book.read():
        book.write({**dict.fromkeys(book.read()), **rules})
    _replace(pool, shared, prefixes)
    return {"Keys": len(keys)}


def _pages(keys: list[dict[str, Any]], sessions: list[dict[str, Any]]) -> Iterator[dict[str, Any]]:
    """With the index of the last change, below which none may come after."""
    yield {"sessions": sessions}
    page: list[dict[str, Any]] = []
    size = 0
    for row in keys:
        page.append({"version": 1, "created": 1, **row})  # without a group they had none
        size += len(row["key"]) + len(row["value"] or "")
        if size > PAGE_BYTES:
            yield {"rows": page, "index": max(row["version"] for row in page)}
            page, size = [], 0
    if page:
        yield {"rows": page, "index": max(row["version"] for row in page)}


def _replace(pool: Pool, records: dict[str, bytes], prefixes: list[str]) -> None:
    there = {record.key for prefix in prefixes for record in pool.shared.find(prefix)}
    for key in there - records.keys():
        pool.shared.pop(key, None)
    for key in sorted(records, key=lambda key: f"/{SERVICE}" in key):  # checks before services
        if pool.shared.get(key) != records[key]:
            pool.shared[key] = records[key]


async def _take_over(pool: Pool) -> Reply:
    """Takes the keys that agents had without a group into the group, but replaces none there."""
    if pool.group is None:
        raise Refusal(
            501, "there is no group that could take the keys: start the agents with --raft"
        )
    slots, keys = asyncio.Semaphore(AT_ONCE), pool.group.kv

    async def take(row: Row) -> bool:
        async with slots:
            return await _taken(keys, row)

    taken = await asyncio.gather(*map(take, await _keys_in(pool)))
    return reply_of({"Keys": sum(taken), "Newer": len(taken) - sum(taken)})


async def _taken(keys: KV, row: Row) -> bool:
    try:
        await keys.carry_out([Step("cas", row["key"], b64decode(row["value"]), row["flags"])])
    except StepsRefused:  # somebody has written it since
        return False
    return True


ROUTES: Routes = {"snapshot": {"GET": led(_save), "PUT": led(_restore)}}
