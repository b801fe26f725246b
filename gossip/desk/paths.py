"""What is wrong with a node, and which ways lead from it to others: UDP and TCP, both ways, and how
large a packet may be.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Sequence

import gossip
from gossip._io.addresses import is_here, source_towards
from gossip._io.calling import call
from gossip.desk import bounds, files
from gossip.desk.bare import Bare
from gossip.desk.desk import Desk
from gossip.desk.pings import Pings
from gossip.desk.pool import problems
from gossip.desk.reports import Checkup, Path
from gossip.members import in_batches


async def examine(desk: Desk, names: Sequence[str]) -> Checkup:
    """Looks at the ways to these members, or to all that are alive; of many to some drawn ones."""
    node = desk.node
    living = [member for member in node.members() if member.status in ("alive", "suspect")]
    peers = [member for member in living if member.name != node.name]
    if names:
        peers = [member for member in peers if member.name in names]
    if len(peers) > bounds.PATHS_MAX:
        peers = random.sample(peers, bounds.PATHS_MAX)
    return Checkup(
        name=node.name,
        address=node.address,
        local=is_here(node.address.host),
        health=node.stats().health_score,
        packet_size=node.config.udp_buffer_size,
        paths=tuple(await _ways(node, peers)) if peers else (),
        problems=(*await problems(node), *await files.problems(desk), *_of_clients(desk)),
    )


def _of_clients(desk: Desk) -> list[gossip.Problem]:
    text = "HTTP has reached its limit of clients, and closes further connections"
    return [gossip.Problem(time.time(), "clients", "", text)] if desk.crowded() else []


async def _ways(node: gossip.Node, peers: Sequence[gossip.Member]) -> list[Path]:
    names = [member.name for member in peers]
    relays = min(bounds.PATH_RELAYS, len(node.alive()) - 1)  # nobody passes anything on for more
    with Pings(node.keyring, node.config.label) as pings:
        size = node.config.udp_buffer_size
        heard, relayed, told, udp, tcp, sizes = await asyncio.gather(
            _acked(node, names),
            _acked(node, names, relays=relays),
            node.ask_members(*names, timeout=bounds.QUERY_SECONDS),
            asyncio.gather(*(_pinged(node, name) for name in names)),
            asyncio.gather(*(call(member.address) for member in peers)),
            asyncio.gather(*(pings.largest(member.address, size) for member in peers)),
        )
    return [
        Path(
            member.name,
            member.address,
            udp=pinged,
            back=member.name in heard,
            tcp=connected == "connected",
            called=told[member.name].called if member.name in told else "",
            size=largest,
            ahead=told[member.name].ahead if member.name in told else None,
            others=member.name in relayed - heard,
            source=source_towards(member.address),
        )
        for member, pinged, connected, largest in zip(peers, udp, tcp, sizes, strict=True)
    ]


async def _pinged(node: gossip.Node, name: str) -> bool:
    """Whether one of some pings is answered: a packet may be lost, and a machine busy."""
    for _ in range(bounds.PINGS_MAX):
        try:
            await node.ping(name, timeout=bounds.PING_SECONDS)
        except gossip.GossipError:
            continue
        return True
    return False


async def _acked(node: gossip.Node | Bare, names: Sequence[str], relays: int = 0) -> set[str]:
    """Whose answer comes to a question that others pass on. It comes straight back, and through
    `relays` others. Bare members ask no questions."""
    if isinstance(node, Bare):
        return set()
    seconds = bounds.QUERY_SECONDS
    queries = [
        node.query("_serf_ping", nodes=some, ack=True, relay_factor=relays, timeout=seconds)
        for some in in_batches(names, node.config.query_size_limit // 2)
    ]
    return set().union(*[await query.acks() for query in queries])
