"""With `data_dir`, a check from a file keeps its status across a short restart."""

import logging
import os
import time
from functools import partial
from pathlib import Path

import pytest

from gossip.catalog import persistence, saved_statuses
from tests.agent.catalog_agent import catalog_agent, statuses
from tests.support.catalog_nodes import no_room
from tests.support.waiting import until

pytestmark = pytest.mark.sockets(runs=1)

CHECK = {"id": "c", "ttl": "1h"}
WEB = {"name": "web", "check": CHECK}
DOWNTIME_MAX = 600  # so that a busy machine does not exceed it


@pytest.fixture
def agent(tmp_path, monkeypatch):
    monkeypatch.setattr(persistence, "DOWNTIME_MAX", DOWNTIME_MAX)
    return partial(catalog_agent, tmp_path)


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "registrations/statuses"


async def pass_and_stop(agent):
    async with agent(WEB) as a:
        a.catalog.report("c")


async def status_at_start(agent, service=WEB):
    async with agent(service) as a:
        return statuses(a).get("c")


async def test_inner_separate_and_node_checks_keep_their_last_status(agent):
    checks = [
        CHECK | {"id": "separate", "service_id": "web", "status": "passing"},
        CHECK | {"id": "node"},
        CHECK | {"id": "failed"},
    ]
    expected = {"c": "passing", "separate": "critical", "node": "warning", "failed": "critical"}
    async with agent(WEB, checks=checks) as a:
        for id, status in expected.items():
            a.catalog.report(id)
            a.catalog.report(id, status)
    for _ in range(2):
        async with agent(WEB | {"tags": ["new"]}, checks=checks) as a:
            assert statuses(a) == expected


@pytest.mark.parametrize("change", [{"check": CHECK | {"ttl": "2h"}}, {"name": "db"}])
async def test_a_changed_check_inherits_nothing_even_if_the_change_is_undone(agent, change):
    await pass_and_stop(agent)
    assert await status_at_start(agent, WEB | change) == "critical"
    assert await status_at_start(agent) == "critical"


async def test_the_status_of_a_removed_check_is_deleted(agent):
    async with agent(WEB) as a:
        a.catalog.report("c")
        await a.reload()
    assert await status_at_start(agent) == "critical"


@pytest.mark.parametrize("seconds", [DOWNTIME_MAX, -2 * DOWNTIME_MAX])
async def test_a_long_downtime_or_a_clock_step_restores_nothing(agent, folder, seconds):
    await pass_and_stop(agent)
    os.utime(folder, (0, time.time() - seconds))
    assert [await status_at_start(agent) for _ in range(2)] == ["critical"] * 2


async def test_the_time_since_the_last_change_is_no_downtime(agent, folder):
    async with agent(WEB) as a:
        a.catalog.report("c")
        await a.flush()
        os.utime(folder, (0, 0))
        await until(lambda: folder.stat().st_mtime)
    assert await status_at_start(agent) == "passing"


async def test_even_a_quick_reboot_restores_nothing(agent, tmp_path, monkeypatch):
    await pass_and_stop(agent)
    (tmp_path / "boot_id").write_text("another")
    monkeypatch.setattr(saved_statuses, "BOOT_ID", tmp_path / "boot_id")
    assert await status_at_start(agent) == "critical"


@pytest.mark.parametrize(
    ("init_command", "children", "status"),
    [
        ("/dev/null", "7 ", "critical"),
        ("/proc/self/cmdline", "6 7 ", "critical"),
        ("/proc/self/cmdline", "7 ", "passing"),
    ],
)
async def test_a_restarted_container_restores_statuses_only_if_it_is_the_agents_own(
    agent, tmp_path, monkeypatch, init_command, children, status
):
    (tmp_path / "children").write_text(children)
    monkeypatch.setattr(persistence, "INIT_CHILDREN", tmp_path / "children")
    monkeypatch.setattr(persistence, "INIT_COMMAND", Path(init_command))
    await pass_and_stop(agent)
    monkeypatch.setattr(persistence, "_process_start_time", {1: "later"}.get)
    assert await status_at_start(agent) == status


async def test_neither_definition_nor_output_is_saved(agent, folder):
    async with agent(WEB | {"check": CHECK | {"notes": "s3cret"}}) as a:
        a.catalog.report("c", output="s3cret")
    [file] = filter(Path.is_file, folder.parent.rglob("*"))
    assert "s3cret" not in file.name + file.read_text()


async def test_a_failed_write_is_logged_and_leaves_no_outdated_status(agent, monkeypatch, caplog):
    async with agent(WEB) as a:
        a.catalog.report("c")
        monkeypatch.setattr(Path, "touch", no_room)
        a.catalog.report("c", "warning")
        assert statuses(a) == {"c": "warning"}
    assert await status_at_start(agent) == "critical"
    [error] = [each.message for each in caplog.records if each.levelno == logging.ERROR]
    assert "No space left" in error
