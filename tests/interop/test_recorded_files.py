"""The folders of agents and of Raft, as each release wrote them; see tests/recorded."""

import json
import os
import shutil
import sys
import tempfile
import time
from pathlib import Path

import pytest

from tests.interop.engine.pool import SITE, WITHIN
from tests.interop.lab.releases import site_of
from tests.recorded import agents, library
from tests.recorded.recordings import COMMITS, VERSIONS, has, releases_with, unpack

KINDS = [(it, kind) for kind, data in agents.KINDS.items() for it in releases_with(data)]

sys.path.insert(0, str(SITE))  # where gossip_raft is


@pytest.mark.cell(4)
@pytest.mark.parametrize(("version", "kind"), KINDS)
async def test_an_agent_finds_all_that_its_folders_hold(version, kind):
    with tempfile.TemporaryDirectory() as place:
        async with agents.site_of_agents(version, kind, Path(place)) as site:
            remembers = kind == "plain" and has(version, "remembered members")
            if remembers:  # without seeds, so only the files of `a` lead to them
                await site.start("b")
                await site.start("c", datacenter="dc2")
            shutil.move(unpack(version, f"agent-{kind}", place) / "a", place)
            await agents.check(agent := await site.start("a"), version)
            if remembers:
                await agents.has_neighbors(agent)


@pytest.mark.cell(1)
@pytest.mark.parametrize("version", releases_with("intentions"))
async def test_signed_intentions_come_back_from_their_own_file(version):
    with tempfile.TemporaryDirectory() as place:
        shutil.move(unpack(version, "agent-signed", place) / "a", place)
        Path(place, "a/data/shared.db").unlink()
        async with agents.site_of_agents(version, "signed", Path(place), hosts=70) as site:
            await agents.check_intentions(await site.start("a"))


@pytest.mark.cell(2)
@pytest.mark.parametrize("version", releases_with("keys before raft"))
async def test_a_deleted_key_from_before_raft_does_not_return_in_a_new_group(version):
    with tempfile.TemporaryDirectory() as place:
        shutil.move(unpack(version, "agent-raft", place) / "a", place)
        shutil.rmtree(Path(place, "a/raft"))
        async with agents.site_of_agents(version, "raft", Path(place), hosts=80) as site:
            agent = await site.start("a")
            await agent.says("kv/new", b"x")
            assert (await agent.says("kv/?keys")).json == ["new"]


@pytest.mark.cell(1)
async def test_markers_that_a_rollback_has_left_behind_fail_no_check():
    """Releases up to 0.11.0 do not touch the folder `statuses`, even when a check reports."""
    with tempfile.TemporaryDirectory() as place:
        shutil.move(unpack("0.13.0", "agent-signed", place) / "a", place)
        statuses = Path(place, "a/data/registrations/statuses")
        for path in statuses, *statuses.iterdir():
            os.utime(path, (0, time.time() - 86400))
        async with agents.site_of_agents("0.13.0", "signed", Path(place), hosts=60) as site:
            await agents.check(await site.start("a"), "0.13.0")


@pytest.mark.cell(2)
async def test_an_app_stays_down_through_a_restart_and_a_rollback_of_its_only_witness():
    last = VERSIONS[-1]
    with tempfile.TemporaryDirectory() as place:
        async with agents.site_of_agents(last, "plain", Path(place), hosts=90) as site:
            await agents.lose_an_app(site, agent := await site.start("a"))
            await agent.says("kv/kept", b"x")
            await agent.stop()
            await agent.start(site=site_of(COMMITS[last]))
            assert (await agent.says("kv/kept?raw")).body == b"x"
            assert not [line for line in agent.log if "ERROR" in line or "crashes" in line]
            await agent.stop()
            await agents.check_lost_app(await site.start("a"))


@pytest.mark.cell(3)
@pytest.mark.parametrize(("version", "kind"), [each for each in KINDS if has(each[0], "archive")])
async def test_an_archive_is_restored_whole(version, kind):
    with tempfile.TemporaryDirectory() as place:
        archive = unpack(version, f"agent-{kind}", place) / "a/keys.snap"
        async with agents.site_of_agents(version, kind, Path(place)) as site:
            agent = await site.start("d")
            await agent.says("kv/replaced", b"x")
            await site.command("snapshot", "restore", f"--http-addr={agent.address}", archive)
            await agents.check_shared_data(agent, version)


@pytest.mark.cell(6, seconds=20)
@pytest.mark.parametrize("version", releases_with("raft"))
async def test_three_voters_go_on_from_their_snapshots_and_logs(version):
    with tempfile.TemporaryDirectory() as place:
        folder = unpack(version, "raft", place)
        facts = json.loads((folder / "facts.json").read_text())
        async with library.raft_groups(folder, version) as groups:
            for group in groups:
                entries = await group.map.list(timeout=WITHIN)
                entries = [each for each in entries if not each.key.startswith("once/")]
                assert {each.key: each.value for each in entries} == library.RAFT_KEYS
                assert {each.key: each.version for each in entries} == facts["versions"]
            assert await group.map.set("new", b"") > max(facts["versions"].values())
            async with group.lead("billing", timeout=WITHIN) as lead:
                assert lead.fence > facts["fence"]
            for job in "snapshot", "log":
                assert not await group.once(job, group.map.list), "it has run again"
