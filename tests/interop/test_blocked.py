"""What a real member does first when its sends are no longer blocked, Lifeguard's anomaly.

tests/sim/test_engine.py has the same of a simulated one.
"""

from __future__ import annotations

import asyncio
import json

import pytest

from bench.reports.false_positives import BINARY

PING, ASK, SUSPECT = 0, 1, 3


@pytest.mark.timed  # counts what Go sends within 100 ms
@pytest.mark.cell(1, seconds=13)
async def test_a_blocked_member_ends_its_rounds_and_asks_others_before_it_suspects() -> None:
    process = await asyncio.create_subprocess_exec(
        str(BINARY), "-wake", "-nodes", "16", "-quiet", "10s", "-block", "3s", "-gap", "100ms",
        stdout=asyncio.subprocess.PIPE,
    )  # fmt: skip
    async with asyncio.timeout(60):
        told, _ = await process.communicate()
    wake = json.loads(told)
    sent = [tuple(packet) for packet in wake["sent"]]
    # Go runs the probe and the gossip side by side: which of them leaves first is its scheduler's.
    probes = [packet for packet in sent if packet[0] in (PING, ASK)]
    gossip = [packet for packet in sent if packet[0] not in (PING, ASK)]
    accused = next(at for at, packet in enumerate(sent) if SUSPECT in packet)
    assert sum(packet in probes for packet in sent[:accused]) == 4
    # The tick that was missed is kept: the next ping leaves at once. Three nacks were missed.
    assert [probe[0] for probe in probes] == [PING, ASK, ASK, ASK, PING]
    # The round it was in, of three packets, and the one it missed as far as there is news left:
    # that is sent eight times, and five of them may be with a probe.
    assert len(gossip) >= 3
    assert wake["health"] >= 2
