"""A running node whose members exist only as alive messages. It neither probes nor gossips."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

import gossip
from gossip._core import encode_message
from gossip._serf.tags import encode_tags


@asynccontextmanager
async def node(members: int) -> AsyncIterator[gossip.Node]:
    """Every second member has the tag `role="web"`, and each has an `id` of its own."""
    running = await gossip.Node(
        "a",
        bind="127.0.0.1:0",
        state=True,
        driver="asyncio",
        probe_interval=3600,
        gossip_interval=3600,
        silence_timeout=0,
        max_members=2 * members,
    ).start()
    try:
        for number in range(1, members):
            announce(running, number)
            if number % 100 == 0:
                await settle(running)
        await settle(running)
        yield running
    finally:
        await running.close()


def announce(
    to: gossip.Node, number: int, incarnation: int = 1, more: Mapping[str, str] | None = None
) -> None:
    tags = {"role": "web" if number % 2 else "db", "version": str(incarnation), "id": str(number)}
    body = {
        "Incarnation": incarnation,
        "Node": f"node-{number}".encode(),
        "Addr": (0x7FC00000 + number).to_bytes(4),
        "Port": 9,
        "Meta": encode_tags({**tags, **(more or {})}),
        "Vsn": bytes([1, 5, 5, 2, 5, 5]),
    }
    receive(to, encode_message("alive", body))


def receive(to: gossip.Node, packet: bytes) -> None:
    to._require_open().core.receive([(packet, bytes([127, 192, 0, 0]), 9)], time.monotonic_ns())


async def settle(running: gossip.Node) -> None:
    """Waits until the core's events are published, and the tasks that read them have run."""
    driver = running._require_open()
    driver.pump()
    while driver.core.waiting:
        await asyncio.sleep(0)
    for _ in range(5):
        await asyncio.sleep(0)
