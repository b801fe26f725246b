"""Only the first restart after a report begins a TTL afresh."""

import asyncio
import logging
import os
import time
from functools import partial
from pathlib import Path

import pytest

from gossip.agent.component import Context
from gossip.catalog import TTL, persistence, saved_statuses
from tests.agent.catalog_agent import catalog_agent, statuses
from tests.support.catalog_nodes import no_room

pytestmark = pytest.mark.sockets(runs=1)

HOUR = 3600
DOWNTIME_MAX = 600  # so that a busy machine does not exceed it
OVERDUE = HOUR + DOWNTIME_MAX
WEB = {"name": "web", "check": {"id": "file", "ttl": "1h"}}
SAVED = "service", "added", "node"
ALL = "file", *SAVED


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "registrations/statuses"


@pytest.fixture
def agent(tmp_path, monkeypatch):
    monkeypatch.setattr(persistence, "DOWNTIME_MAX", DOWNTIME_MAX)
    return partial(catalog_agent, tmp_path)


async def pass_all_and_stop(agent):
    async with agent(WEB) as a:
        await a.catalog.register("db", check=TTL(HOUR, id="service"))
        await a.catalog.add_check(TTL(HOUR, id="added"), service_id="web")
        await a.catalog.add_check(TTL(HOUR, id="node"))
        for id in ALL:
            a.catalog.report(id)


def backdate(paths, seconds):
    for path in paths:
        os.utime(path, (0, path.stat().st_mtime - seconds))


def markers(folder):
    return list(folder.glob("*.unreported"))


async def critical_checks(agent):
    await asyncio.sleep(0)  # an overdue check expires in the loop's next iteration
    await asyncio.sleep(0)
    return {id for id, status in statuses(agent).items() if status == "critical"}


async def critical_at_start(agent, service=WEB):
    async with agent(service) as a:
        return await critical_checks(a)


async def test_restarts_do_not_extend_the_ttl_of_a_check_without_reports(agent, folder):
    await pass_all_and_stop(agent)
    assert not await critical_at_start(agent)
    for _ in range(2):
        backdate(markers(folder), OVERDUE / 2 - 100)
        assert not await critical_at_start(agent)
    backdate(markers(folder), 200)
    assert await critical_at_start(agent) == {*ALL}
    assert await critical_at_start(agent) == {*ALL}
    assert not markers(folder)


async def test_a_report_or_a_registration_lets_the_next_restart_begin_afresh(agent, folder):
    await pass_all_and_stop(agent)
    async with agent(WEB) as a:
        await a.flush()
        backdate(markers(folder), OVERDUE)
        a.catalog.report("file")
        a.catalog.report("added", "warning")
        await a.catalog.register("db", check=TTL(HOUR, id="service"))
    assert await critical_at_start(agent) == {"node"}


async def test_a_check_that_was_removed_leaves_no_marker(agent, folder):
    await pass_all_and_stop(agent)
    async with agent(WEB) as a:
        await a.catalog.deregister("db")
        await a.catalog.remove_check("node")
        await a.reload()
        assert not markers(folder)


@pytest.mark.parametrize("cause", ["reboot", "long downtime"])
async def test_a_marker_outlasts_all_that_the_status_outlasts(agent, folder, monkeypatch, cause):
    await pass_all_and_stop(agent)
    initially_passing = WEB | {"check": WEB["check"] | {"status": "passing"}}
    assert not await critical_at_start(agent, initially_passing)
    backdate(markers(folder), OVERDUE)
    if cause == "reboot":
        monkeypatch.setattr(saved_statuses, "BOOT_ID", Path("/dev/null"))
    else:
        backdate([folder, folder.parent], 2 * DOWNTIME_MAX)
    assert await critical_at_start(agent, initially_passing) == {*SAVED}


async def test_the_ttl_of_a_service_that_is_registered_late_is_not_extended(
    agent, folder, monkeypatch
):
    """The agent registers the instances of Kubernetes after its start."""
    await pass_all_and_stop(agent)
    monkeypatch.setattr(Context, "discard_unclaimed_checks", lambda _: None)
    for expected in [], ["added"]:
        async with agent() as a:
            await a.reload(WEB | {"check": {"id": "new", "ttl": "1h", "status": "passing"}})
            assert await critical_checks(a) - {"service", "node"} == {*expected}
        backdate(markers(folder), OVERDUE)


async def test_markers_do_not_count_after_a_release_that_ignores_them(agent, folder):
    await pass_all_and_stop(agent)
    assert not await critical_at_start(agent)
    backdate([*markers(folder), folder], OVERDUE)
    assert await critical_at_start(agent) == {"file"}


async def test_a_clock_that_was_set_back_delays_no_expiry(agent, folder):
    await pass_all_and_stop(agent)
    assert not await critical_at_start(agent)
    backdate(markers(folder), -100 * HOUR)
    assert not await critical_at_start(agent)
    assert max(each.stat().st_mtime for each in markers(folder)) < time.time() + 1


async def test_a_marker_that_cannot_be_written_is_logged_and_fails_no_check(
    agent, monkeypatch, caplog
):
    await pass_all_and_stop(agent)
    monkeypatch.setattr(Path, "touch", no_room)
    assert not await critical_at_start(agent)
    errors = [each.message for each in caplog.records if each.levelno == logging.ERROR]
    assert "No space left" in errors[0]
