"""Finds out whether other members have the same intentions as this node.

Records arrive in any order. A writer whose second change is safe only after its first one waits
here between the two.
"""

from __future__ import annotations

import asyncio
from hashlib import sha256
from typing import TYPE_CHECKING

from gossip._serf.calls import QueryCall
from gossip._serf.state import SharedRecords
from gossip._serf.tags import STATE, internal_tags
from gossip.members import encode_name, in_batches

if TYPE_CHECKING:
    from gossip.node import Node

QUERY = "_serf_gossip-checksum"

PREFIX = b"intention/"
"""The payload of the query. No other is answered: a sum of all keys would stall the event loop."""

ROUND_SECONDS = 0.5
"""Between two queries to the members that have not confirmed yet."""

OLDER_MEMBERS_SECONDS = 5.0
"""The least wait if a member cannot be asked. It usually fetches a lost record within this time."""


def checksum(shared: SharedRecords) -> bytes:
    """The answer to the query."""
    digest = sha256()
    for record in shared.find(PREFIX.decode()):
        for part in encode_name(record.key), record.value:
            digest.update(len(part).to_bytes(4, "big") + part)
    return digest.digest()


async def wait_for_members(node: Node, seconds: float) -> list[str]:
    """Waits until each living member with replicated state has confirmed this node's records.

    Returns the names of those that have not after `seconds`.
    """
    loop, confirmed = asyncio.get_running_loop(), {node.name}
    begin = loop.time()
    while True:
        names = [
            member.name
            for member in node.alive()
            if member.name not in confirmed and STATE.keys() <= internal_tags(member.meta).keys()
        ]
        core, now = node._open().core, loop.time()
        asked = [name for name in names if core.can(encode_name(name), "checksums")]
        waits_for_older = len(asked) < len(names) and now < begin + OLDER_MEMBERS_SECONDS
        if not (asked or waits_for_older) or now >= begin + seconds:
            return asked
        confirmed |= await _ask(node, asked)
        if not confirmed.issuperset(names):
            await asyncio.sleep(now + ROUND_SECONDS - loop.time())


async def _ask(node: Node, names: list[str]) -> set[str]:
    """Returns those of the members that answer with this node's checksum."""
    own = checksum(node.state.shared)
    queries = [
        node._serf.ask(QueryCall(QUERY, PREFIX, nodes=some))
        for some in in_batches(names, node.config.query_size_limit // 2)
    ]
    answers = [await query.responses() for query in queries]
    return {name for some in answers for name, payload in some.items() if payload == own}
