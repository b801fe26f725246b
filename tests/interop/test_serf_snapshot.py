"""Snapshots change sides: a real agent comes back through ours, and we through the agent's."""

from __future__ import annotations

import contextlib
import tempfile
from pathlib import Path

import pytest

import gossip
from gossip._serf.snapshot import FailedMember, Snapshot, SnapshotContents, replay
from gossip.members import Address
from tests.interop.lab.addresses import Network
from tests.interop.lab.serf import SerfAgent
from tests.interop.lab.serf_pool import SerfPool, until
from tests.interop.lab.timings import LAN

SPREAD = LAN.spread_within(9)


@pytest.mark.cell(7, seconds=40)
async def test_either_side_comes_back_through_the_other_s_snapshot() -> None:
    async with SerfPool(bytes(16)) as pool:
        path = pool.folder / "snapshot"
        ours = await pool.add("py-9", 1, snapshot_path=path)
        await ours.node.join(pool.debian[0].address)
        ltime = ours.node.send_event("remembered")
        await pool.all_see("alive", {*pool.names, "py-9"}, SPREAD)
        await ours.sees(SPREAD, dict.fromkeys({*pool.names, "py-9"}, "alive"))
        await ours.saw(gossip.UserEvent, SPREAD, name="remembered")
        await ours.close()
        found = replay(path.read_bytes(), rejoin_after_leave=False)
        assert set(found.alive) == {*pool.names, "py-9"}
        assert (found.event_clock, found.skipped) == (ltime, 0)

        agent = await pool.add_agent("go-9", 2, f"-snapshot={path}")
        everybody = {*pool.names, "go-9"}

        async def rejoined() -> bool | None:
            members = await agent.members()
            alive = {name for name, each in members.items() if each["status"] == "alive"}
            return everybody <= alive or None

        await until("the agent is back through our snapshot", SPREAD, rejoined)
        await agent.run("event", "-coalesce=false", "later")
        for one in pool.ours:
            later = (await one.saw(gossip.UserEvent, SPREAD, name="later")).ltime
            assert later > ltime  # its clock stood in our file

        async def written() -> bool | None:
            # Serf flushes only when it appends a line, and at most twice a second.
            await agent.run("query", "-timeout=100ms", "append-a-line")
            return replay(path.read_bytes(), rejoin_after_leave=False).event_clock == later or None

        await until("the agent has written what it heard", SPREAD, written)
        agent.kill()
        await agent.ended(SPREAD)

        again = await pool.add("py-8", 3, snapshot_path=path)
        await again.sees(SPREAD, dict.fromkeys(pool.names, "alive"))
        assert again.node.send_event("last") > later
        for one in pool.ours:
            await one.saw(gossip.UserEvent, SPREAD, name="last")
        assert not again.events("later")


@pytest.mark.cell(1)
async def test_an_agent_reads_what_we_write_of_failures_and_behind_a_leave() -> None:
    """Members that failed are a comment to it; the clocks behind the leave count."""
    with contextlib.closing(Network()) as network, tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "snapshot"
        snapshot = Snapshot(SnapshotContents(), 0, rejoin_after_leave=False)
        snapshot.joined("gone", Address("127.0.0.1", 9))
        snapshot.failed("gone", FailedMember(Address("127.0.0.1", 9), 1_800_000_000))
        snapshot.seen("event-clock", 70)
        snapshot.leave()
        write = snapshot.next_write(0, at_once=True)
        assert write is not None
        path.write_bytes(write.data)
        async with SerfAgent("go", network.host(1), f"-snapshot={path}") as agent:

            async def written() -> bool | None:
                await agent.run("event", "-coalesce=false", "next")  # it writes with the next line
                return replay(path.read_bytes(), rejoin_after_leave=False).event_clock > 70 or None

            await until("the agent goes on from our event clock", SPREAD, written)
            assert not agent.has_logged("snapshot line")
            assert not agent.has_logged("gone")
