"""Sends the rows of a limiter to other members."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from gossip._app.messages import Message, Peer
from gossip._app.ownership.view import View, seed_of
from gossip._io.clock import monotonic_ns
from gossip._io.slices import Pace
from gossip._native.limiter import Limiter


async def send_rows(
    limiter: Limiter,
    view: View,
    message: Message[[bytes], None],
    ranked: Collection[str],
    receivers: Mapping[str, Peer],
) -> list[Peer]:
    """Sends each row to the two of `ranked` that rank first for its key, if they are among the
    `receivers`. Returns the peers that got any."""
    skipped = [*map(seed_of, view.roles.keys() - ranked)]
    peers = {view.roles[name].id: peer for name, peer in receivers.items()}
    used: dict[int, Peer] = {}
    position, pace = 0, Pace()
    while peers:
        position, pages = limiter.export_rows(position, monotonic_ns(), skipped)
        for id in sorted(pages.keys() & peers.keys()):
            used[id] = peers[id]
            message.send(peers[id], pages[id])
            await peers[id].drain()
        if not position:
            break
        if pace.is_over():
            await pace.next_turn()
    return [*used.values()]
