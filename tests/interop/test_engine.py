"""The Raft engine beside real nodes, which are killed, stopped and replaced: short forms.

`python -m tests.interop.engine` runs the long ones, and measures. Here it counts what was
acknowledged, not how fast.
"""

import os
import shutil

import pytest

from tests.interop.engine import crashes, leads, membership, troubles
from tests.interop.engine.pool import pool

REQUIRED = os.environ.get("GOSSIP_REQUIRE_PEERS", "0") not in ("", "0")


@pytest.mark.cell(6, seconds=30)
async def test_no_acknowledged_write_is_lost_or_applied_twice_when_leaders_are_killed():
    await crashes.leaders_killed(3, 2)


@pytest.mark.cell(6, seconds=20)
async def test_all_have_the_same_map_after_all_were_killed_at_once():
    await crashes.all_killed(1)


@pytest.mark.cell(6, seconds=20)
async def test_nothing_is_lost_when_members_are_killed_at_their_snapshots():
    await crashes.killed_at_snapshots(1)


@pytest.mark.cell(6)
@pytest.mark.skipif(shutil.which("strace") is None and not REQUIRED, reason="needs strace")
async def test_a_write_is_on_the_disks_of_a_majority_before_it_is_acknowledged():
    await crashes.synced(5)


@pytest.mark.cell(6, seconds=20)
async def test_who_leads_is_followed_when_it_is_stopped_and_its_fence_is_refused():
    await leads.leader_stopped(0.0)


@pytest.mark.cell(6, seconds=30)
async def test_a_leader_that_is_cut_off_loses_the_lead_and_writes_nothing():
    await leads.leader_cut_off(0.0)


@pytest.mark.cell(6)
async def test_a_leader_whose_interpreter_is_held_for_a_moment_leads_on():
    await leads.interpreter_held(1.0)


@pytest.mark.cell(6, seconds=20)
async def test_a_leader_with_a_full_disk_is_followed_and_catches_up_when_there_is_space():
    if not (REQUIRED or troubles.can_mount()):
        pytest.skip("a disk of its own needs the right to mount one")
    await troubles.disk_full()


@pytest.mark.cell(6, seconds=20)
async def test_a_lead_is_lost_with_the_engine_which_is_started_again():
    await crashes.engine_killed(1)


@pytest.mark.cell(4, seconds=10)
async def test_two_of_three_servers_say_why_there_is_no_group():
    async with pool(2) as ctl:
        status = await ctl.members["ctl-1"].status(lambda s: "ctl-2" in s["missing"])
        assert status["missing"] == "2 of 3 servers are there: ctl-1, ctl-2"
        stranger = await ctl.start(3, key=bytes(32).hex(), retry_join=3600.0)
        status = await stranger.status(lambda s: s["missing"])
        assert status["missing"] == "1 of 3 servers are there: ctl-3"


@pytest.mark.cell(4, seconds=10)
async def test_four_servers_found_one_group_whoever_sees_whom():
    await membership.founded_once(range(3))


@pytest.mark.cell(2)
async def test_engines_without_the_key_are_refused_and_named():
    await membership.strangers()


@pytest.mark.cell(8, seconds=40)
async def test_a_voter_that_is_gone_for_good_is_replaced_by_a_spare():
    await membership.voter_replaced()


@pytest.mark.cell(6, seconds=20)
async def test_a_member_is_who_its_folder_says_at_any_address():
    await membership.back_elsewhere()


@pytest.mark.cell(6, seconds=30)
async def test_an_empty_folder_under_an_old_name_is_a_new_member():
    await membership.back_without_folder()


@pytest.mark.cell(6, seconds=20)
async def test_keys_are_changed_twice_while_engines_talk():
    async with pool(3) as ctl:
        first, version = ctl.members["ctl-1"], 0
        leader = (await first.status(lambda status: status["leader"]))["leader"]
        for key in (b"a" * 32, b"b" * 32):
            await first.call("rotate", value=key.hex())
            version = await first.call("set", key="kept", value="it", if_version=version)
        old = next(n for n in ctl.members if n not in ("ctl-1", leader))
        await ctl.members.pop(old).crash()  # one that comes back needs new connections
        back = await ctl.start(int(old[-1]), key=(b"b" * 32).hex())
        assert await back.call("get", key="kept") == ["it", version]
