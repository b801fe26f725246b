"""Reloads with faulty files, or after changes by hand. There a reload differs from a start."""

import pytest

from gossip.catalog import TTL
from tests.agent.catalog_agent import catalog_agent, statuses

pytestmark = pytest.mark.sockets(runs=1)

CHECK = {"id": "c", "ttl": "1h"}
WEB, DB = {"name": "web"}, {"name": "db"}
INNER = {"check": CHECK}


def owners(agent):
    return {id: check.service_id for id, check in agent.catalog.own_checks.items()}


async def test_a_check_moves_only_when_its_new_service_exists(tmp_path, caplog):
    async with catalog_agent(tmp_path, WEB, checks=[CHECK | {"service_id": "web"}]) as a:
        moved = [CHECK | {"service_id": "db"}]
        await a.reload(WEB | {"port": 80}, checks=moved)
        assert owners(a) == {"c": "web"}
        assert "the check c from the files is not registered" in caplog.text
        await a.catalog.register("db")
        await a.reload(WEB, checks=moved)
        assert owners(a) == {"c": "db"}


async def test_a_copy_of_a_check_does_not_take_it_from_its_service(tmp_path):
    async with catalog_agent(tmp_path, DB, WEB | INNER) as a:
        await a.reload(DB | INNER, WEB | INNER)
        assert owners(a) == {"c": "web"}
        await a.reload(DB | INNER, WEB)  # retries db, although its definition is unchanged
        assert owners(a) == {"c": "db"}


async def test_unchanged_files_do_not_undo_changes_by_hand(tmp_path):
    async with catalog_agent(tmp_path, DB, WEB | INNER) as a:
        await a.catalog.remove_check("c")
        await a.catalog.add_check(TTL(3600, id="c"), service_id="db")
        await a.reload(DB, WEB | INNER)
        assert owners(a) == {"c": "db"}
        await a.catalog.remove_check("c")
        await a.reload(DB, WEB | INNER)
        assert owners(a) == {}


@pytest.mark.parametrize(("owner", "status"), [("db", "critical"), ("web", "passing")])
async def test_a_file_takes_over_a_registered_service_and_its_check(tmp_path, owner, status):
    async with catalog_agent(tmp_path) as a:
        await a.catalog.register("web", check=TTL(3600, id="c", status="passing"))
        await a.reload(DB, WEB, checks=[CHECK | {"service_id": owner}])
        assert (owners(a), statuses(a)) == ({"c": owner}, {"c": status})


async def test_a_registration_that_takes_over_a_check_of_a_file_is_saved_with_it(tmp_path):
    async with catalog_agent(tmp_path, WEB, checks=[CHECK | {"service_id": "web"}]) as a:
        await a.catalog.register("web", check=TTL(3600, id="c"))
        a.catalog.report("c", "warning")
    async with catalog_agent(tmp_path) as a:
        assert owners(a) == {"c": "web"}
