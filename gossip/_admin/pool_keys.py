"""Copies the keys that a pool has stored by gossip into its Raft group."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Iterator, Sequence

import gossip
from gossip.catalog.kv import KEY, check_entry, decode_entry
from gossip.consensus import Group
from gossip.consensus.errors import StepsRefused
from gossip.consensus.first_keys import COPIED, COPYING, awaits_copy, is_unfilled
from gossip.consensus.kv import KV, Step

CONCURRENT_WRITES = 32
RETRY_SECONDS = 1.0

_log = logging.getLogger("gossip")


async def copy_keys(records: Iterable[gossip.Record], keys: KV, guard: Sequence[Step] = ()) -> int:
    """Writes the keys that the group lacks, and returns their number.

    guard: further steps of each transaction, without which it writes nothing.
    """
    waiting = iter(records)

    async def copy(record: gossip.Record) -> bool:
        step = Step("cas", record.key.removeprefix(KEY), *decode_entry(record.value))
        try:
            await keys.transact([*guard, step])
        except StepsRefused:
            return False
        return True

    async def copy_some() -> int:
        return sum([await copy(record) for record in waiting])

    return sum(await asyncio.gather(*(copy_some() for _ in range(CONCURRENT_WRITES))))


async def fill_new_group(shared: gossip.Shared, group: Group, keys: KV) -> None:
    """Returns when the group has had the pool's keys. Copies them if it has never had any key."""
    reason = ""
    while awaits_copy(shared):
        try:
            # The first read needs no leader, so that a group in use serves `stale` reads at once.
            if await is_unfilled(keys, stale=True):
                async with group.lead(COPIED):
                    if await is_unfilled(keys):
                        await _fill(shared, keys)
            break
        except gossip.GossipError as error:
            if reason != (reason := str(error)):
                _log.warning("the pool's keys are not in the Raft group yet: %s", reason)
            await asyncio.sleep(RETRY_SECONDS)
    if awaits_copy(shared):
        try:
            shared[COPIED] = b""
        except (gossip.NoRoomError, gossip.ClockError) as error:
            _log.warning("if all Raft folders are lost, the pool's old keys will return: %s", error)


async def _fill(shared: gossip.Shared, keys: KV) -> None:
    await keys.transact([Step("set", COPYING)])
    # With the guard, a late write of a failed attempt cannot bring back a key that was deleted.
    count = await copy_keys(_fitting(shared.find(KEY)), keys, [Step("get", COPYING)])
    await keys.transact([Step("delete", COPYING)])
    _log.info("copied %d of the pool's keys into the new Raft group", count)


def _fitting(records: Iterable[gossip.Record]) -> Iterator[gossip.Record]:
    """Leaves out the keys that no group can store, or it would never serve the others."""
    for record in records:
        key = record.key.removeprefix(KEY)
        try:
            check_entry(key, len(decode_entry(record.value)[0]), in_group=True)
        except gossip.ArgumentError as error:
            _log.error("the key %a is not copied into the Raft group: %s", key[:100], error)
        else:
            yield record
