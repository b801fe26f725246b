"""Consul's keys and values, over the records that every node may write. The last write wins.

Operations that need agreement, such as `cas`, are refused: two clients of different agents could
both be told that they were first.
"""

from __future__ import annotations

import asyncio
from base64 import b64encode
from collections.abc import AsyncIterator
from typing import Any

import gossip
from gossip._plain import plain
from gossip.catalog.kv import KEY, VALUE_BYTES_MAX, agreed_on, coded, decoded
from gossip.servers.http.reading import Refusal, check_size, flag
from gossip.servers.http.requests import OfShared, Pool, Reply, Request, Routes, encoded, reply_of

FOLDERS_MAX = 1000
"""Of which is remembered whether they have keys."""

PART_BYTES = 1 << 18
"""Values of more bytes are sent in parts of about this size."""

DELETED_AT_ONCE = 100

SMALL_BYTES_MAX = 65536
"""A longer value is refused while a member of release 0.1 is there, which would not take it."""

_NEEDS_AGREEMENT = ("cas", "acquire", "release")


class KV(OfShared):
    """One key, or with `recurse` and `keys` all that begin with it."""

    def index(self, pool: Pool, request: Request) -> int:
        record = None if _is_tree(request) else pool.shared.record(KEY + request.rest)
        if record is not None:
            return record.index
        return pool.shared.index_of(KEY + _place(pool, request)) or 1

    async def changed(self, pool: Pool, request: Request, since: int) -> None:
        seen = since
        while self.index(pool, request) == since:
            seen = await pool.shared.changed(KEY + _place(pool, request), since=seen)

    async def read(self, pool: Pool, request: Request) -> Any:
        if (reply := self.at_once(pool, request)) is not None:
            return reply
        found = await find_all(pool, KEY + request.rest)
        if flag(request.query, "keys"):
            return listed([record.key.removeprefix(KEY) for record in found], request)
        if found:
            flag(request.query, "raw")  # means nothing here, but must be a flag
        if len(found) > 1 and sum(len(record.value) for record in found) > PART_BYTES:
            return Reply(200, _parts(pool, [record.key for record in found]), is_json=True)
        return [_shown(record) for record in found] or Reply(404)

    def at_once(self, pool: Pool, request: Request) -> Reply | None:
        check_place(pool)
        if _is_tree(request):
            return None
        if not request.rest:
            raise Refusal(400, "Missing key name")
        record = pool.shared.record(KEY + request.rest)
        if record is None:
            return Reply(404)
        if flag(request.query, "raw"):
            return Reply(200, decoded(record.value)[0])
        return reply_of([_shown(record)])


async def find_all(pool: Pool, prefix: str) -> list[gossip.Record]:
    """As `pool.shared.find`, but others have their turn meanwhile."""
    snapshot = await pool.shared.watch(prefix).get()
    assert isinstance(snapshot, gossip.RecordsSnapshot)
    return sorted(snapshot.records, key=lambda record: record.key)


async def _parts(pool: Pool, keys: list[str]) -> AsyncIterator[bytes]:
    """The keys that are still there, as JSON. They are read when the client takes them."""
    part, mark = bytearray(b"["), b""
    for key in keys:
        record = pool.shared.record(key)
        if record is None:
            continue
        part += mark + encoded(_shown(record))
        mark = b","
        if len(part) > PART_BYTES:
            yield bytes(part)
            part.clear()
            await asyncio.sleep(0)  # a client that reads fast would keep the loop for itself
    yield bytes(part + b"]")


def _is_tree(request: Request) -> bool:
    return flag(request.query, "recurse") or flag(request.query, "keys")


def _place(pool: Pool, request: Request) -> str:
    """Where a change ends a wait: what was asked for or, where there is nothing, the nearest folder
    with keys. Clients that wait for several folders in turn count on that, as Consul does so."""
    place = request.rest
    there = _has_keys(pool, place) if _is_tree(request) else KEY + place in pool.shared
    while place and not there:
        head, mark, _ = place.removesuffix("/").rpartition("/")
        place = head + mark
        there = _has_keys(pool, place)
    return place


def _has_keys(pool: Pool, folder: str) -> bool:
    """Looks once for each change, however many clients wait."""
    index = pool.shared.index_of(KEY + folder)
    known, has_some = pool.filled.get(folder, (-1, False))
    if known != index:
        has_some = pool.shared.cursor(KEY + folder).any()
        if len(pool.filled) >= FOLDERS_MAX:
            pool.filled.clear()
        pool.filled[folder] = index, has_some
    return has_some


def listed(names: list[str], request: Request, index: int = 0) -> Reply:
    """The answer to `keys`: names up to the next separator behind the prefix, each once. Only a
    store may be empty, and no folder."""
    prefix, query = request.rest, request.query
    separator = query.get("separator") or query.get("seperator")  # so old clients write it
    if separator:
        parts = (name[len(prefix) :].partition(separator) for name in names)
        names = list(dict.fromkeys(prefix + head + mark for head, mark, _ in parts))
    if prefix and not names:
        return Reply(404, index=index)
    return reply_of([plain(name) for name in names], index=index)


def _shown(record: gossip.Record) -> dict[str, Any]:
    value, flags = decoded(record.value)
    return {
        "LockIndex": 0,
        "Key": plain(record.key.removeprefix(KEY)),
        "Flags": flags,
        "Value": b64encode(value).decode() if value else None,
        "CreateIndex": record.index,
        "ModifyIndex": record.index,
    }


async def put(pool: Pool, request: Request) -> bool:
    _check(pool, request)
    if not request.rest:
        raise Refusal(400, "Missing key name")
    check_size(request.body, VALUE_BYTES_MAX)
    try:
        data = coded(request.body, int(request.query.get("flags") or "0"))
    except ValueError:
        raise Refusal(400, "flags must be a 64-bit number") from None
    try:
        pool.shared[KEY + request.rest] = data
    except gossip.ArgumentError as error:
        if len(data) <= SMALL_BYTES_MAX:
            raise
        raise Refusal(413, f"Value exceeds the size that all members accept: {error}") from None
    return True


async def delete(pool: Pool, request: Request) -> bool:
    _check(pool, request)
    pool.desk.check_joined()  # it can only delete the keys that it knows
    if flag(request.query, "recurse"):
        for number, record in enumerate(await find_all(pool, KEY + request.rest)):
            pool.shared.pop(record.key, None)
            if number % DELETED_AT_ONCE == 0:
                await asyncio.sleep(0)
    elif not request.rest:
        raise Refusal(400, "Missing key name")
    else:
        pool.shared.pop(KEY + request.rest, None)
    return True


def check_place(pool: Pool) -> None:
    """Two stores for one key would be worse than none."""
    if agreed_on(pool.services.node):
        text = "other agents agree on the keys of this pool: start this one with --raft, too"
        raise Refusal(501, text)


def _check(pool: Pool, request: Request) -> None:
    check_place(pool)
    for name in _NEEDS_AGREEMENT:
        if name in request.query:
            raise Refusal(
                501,
                f"{name} needs a majority that agrees, or two agents could both answer true: "
                f"write without {name}, or start the agents with --raft",
            )


ROUTES: Routes = {"kv/": {"GET": KV(KEY), "PUT": put, "DELETE": delete}}
