"""With `data_dir`, a service from a file keeps its maintenance mode and its added checks."""

import json
import logging
import subprocess
from functools import partial

import pytest

from gossip._io import files
from gossip.catalog import PID, TTL, Health
from tests.agent.catalog_agent import catalog_agent, statuses
from tests.support.catalog_nodes import no_room

pytestmark = pytest.mark.sockets(runs=1)

WEB = {"name": "web", "port": 80, "check": {"ttl": "1h", "status": "passing"}}
MAINTENANCE = "_service_maintenance:web"


def with_check(name, id):
    return {"name": name, "check": {"id": id, "ttl": "1h", "status": "passing"}}


@pytest.fixture
def agent(tmp_path):
    return partial(catalog_agent, tmp_path)


async def test_they_outlast_restarts_and_changes_of_the_file_until_they_are_removed(agent):
    async with agent(WEB) as a:
        await a.catalog.maintain("web", reason="disk")
        await a.catalog.add_check(TTL(3600, id="queue"), service_id="web")
        a.catalog.report("queue", Health.WARNING)
    expected = {"service:web": "passing", MAINTENANCE: "critical", "queue": "warning"}
    async with agent({**WEB, "port": 81}) as a:
        assert (statuses(a), a.catalog.own["web"].port) == (expected, 81)
        assert a.catalog.own_checks[MAINTENANCE].notes == "disk"
        # Other nodes show a service only when they have all of these checks.
        assert {*a.catalog.own["web"].check_ids} == {*expected}
        await a.reload({"name": "web"})
    async with agent({"name": "web"}) as a:
        assert statuses(a) == {MAINTENANCE: "critical", "queue": "warning"}
        await a.catalog.maintain("web", enable=False)
        await a.catalog.remove_check("queue")
    async with agent(WEB) as a:
        assert statuses(a) == {"service:web": "passing"}


async def test_they_stay_when_a_file_replaces_a_registration(agent):
    async with agent() as a:
        await a.catalog.register("web", check=TTL(3600, id="replaced"))
        await a.catalog.add_check(TTL(3600, id="queue"), service_id="web")
    for services in [], [WEB], [WEB]:
        async with agent(*services) as a:
            found = statuses(a)
    assert found == {"service:web": "passing", "queue": "critical"}


async def test_they_wait_for_a_service_that_is_blocked_but_not_for_one_that_is_gone(agent):
    async with agent(WEB) as a:
        await a.catalog.maintain("web")
        await a.catalog.add_check(TTL(3600, id="taken"))
    async with agent(with_check("web", "taken")) as a:
        assert not a.catalog.own
        await a.reload(WEB)
        assert MAINTENANCE in statuses(a)
    async with agent():
        pass
    async with agent(WEB) as a:
        assert MAINTENANCE not in statuses(a)


async def test_a_check_that_cannot_come_back_is_critical_or_gets_another_id(agent, caplog):
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        async with agent(WEB) as a:
            for check in TTL(3600, id="own"), TTL(3600, id="of-db"), PID(process.pid, id="pid"):
                await a.catalog.add_check(check, service_id="web")
            await a.catalog.add_check(TTL(3600, id="taken"))
        async with agent(with_check("db", "of-db"), with_check("web", "taken")) as a:
            process.communicate()
            await a.reload(with_check("db", "of-db"), with_check("web", "own"))
            passing = dict.fromkeys(("own", "of-db"), "passing")
            critical = dict.fromkeys(("taken", "pid", "of-db:web"), "critical")
            assert statuses(a) == passing | critical
            assert {a.catalog.own_checks[id].service_id for id in ("pid", "of-db:web")} == {"web"}
        async with agent(with_check("db", "of-db"), WEB) as a:
            assert statuses(a)["of-db:web"] == "critical"
    assert "check of-db now has the id of-db:web" in caplog.text


async def test_maintenance_begins_on_a_full_disk(agent, monkeypatch, caplog):
    async with agent(WEB) as a:
        monkeypatch.setattr(files, "write_all", no_room)
        await a.catalog.maintain("web")
        assert MAINTENANCE in statuses(a)
    [error] = [each.message for each in caplog.records if each.levelno == logging.ERROR]
    assert "No space left" in error


async def test_a_file_without_the_field_added_keeps_its_maintenance(agent, tmp_path):
    async with agent() as a:
        await a.catalog.register("web")
        await a.catalog.maintain("web")
    [file] = (tmp_path / "registrations").iterdir()
    document = json.loads(file.read_text())
    del document["Checks"][0]["Added"]
    file.write_text(json.dumps(document))
    for _ in range(2):
        async with agent(WEB) as a:
            assert MAINTENANCE in statuses(a)
