"""200 user events a second for ten seconds in a mixed pool of eight, from us and from an agent.

The real agent loses many of its own at that rate: how many is printed, not judged.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable

import pytest

from tests.interop.lab.rpc import Rpc
from tests.interop.lab.serf_pool import SerfPool
from tests.interop.lab.timings import LAN, SCHEDULING

RATE, SECONDS = 200, 10
COUNT = RATE * SECONDS
PAYLOAD = bytes(64)
SHARE_MIN = 0.999


async def at_a_steady_rate(send: Callable[[int], Awaitable[None]]) -> float:
    """Calls `send` for each number when its time has come; gives the most it was late, in s."""
    loop = asyncio.get_running_loop()
    began, late = loop.time(), 0.0
    for number in range(COUNT):
        due = asyncio.Event()
        timer = loop.call_at(began + number / RATE, due.set)
        await due.wait()
        timer.cancel()
        late = max(late, loop.time() - began - number / RATE)
        await send(number)
    return late


async def all_told(pool: SerfPool, name: str, patience: float) -> list[Counter[bytes]]:
    """How often each event came to each of ours, once all have come or it has taken too long."""
    for one in pool.ours:
        try:
            async with asyncio.timeout(patience):
                while len(one.events(name)) < COUNT:
                    await one.news()
        except TimeoutError:
            continue  # counted below
    return [Counter(event.payload for event in one.events(name)) for one in pool.ours]


def report(sender: str, counts: list[Counter[bytes]]) -> float:
    shares = [len(count) / COUNT for count in counts]
    told = ", ".join(f"{share:.2%}" for share in shares)
    print(f"{COUNT} events of {sender} at {RATE}/s: our nodes heard {told}")
    return min(shares)


def payload_of(number: int) -> bytes:
    return number.to_bytes(2, "big") + PAYLOAD[2:]


async def of_ours(pool: SerfPool, name: str) -> tuple[float, float]:
    """Sends events. Returns the lowest share that a node received, and the sender's delay."""

    async def send(number: int) -> None:
        pool.ours[0].node.send_event(name, payload_of(number), coalesce=False)

    late = await at_a_steady_rate(send)
    counts = await all_told(pool, name, 3 * SCHEDULING)
    assert all(count.most_common(1)[0][1] == 1 for count in counts), "an event came twice"
    return report("ours", counts), late


@pytest.mark.timed
@pytest.mark.cell(8, seconds=60)
async def test_our_events_reach_all_of_ours_once_at_200_a_second() -> None:
    """Serf forgets an event 512 events later, after 2.6 s at this rate: a machine that stands still
    for so long loses some whatever the sender does."""
    async with SerfPool(bytes(range(32)), event_buffer=4 * COUNT) as pool:
        await pool.all_see("alive", pool.names, LAN.spread_within(8))
        share, late = await of_ours(pool, "ours")
        assert share >= SHARE_MIN, f"events were lost; the sender was late by {late} s"

        async with Rpc(pool.go[0]) as rpc:

            async def theirs(number: int) -> None:
                body = {"Name": "theirs", "Payload": payload_of(number), "Coalesce": False}
                await rpc.call("event", body)

            await at_a_steady_rate(theirs)
        counts = await all_told(pool, "theirs", SCHEDULING)
        report("a real agent", counts)
        assert all(count.most_common(1)[0][1] == 1 for count in counts), "an event came twice"
