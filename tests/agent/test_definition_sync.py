"""Reloads after changes by hand. There a reload differs from a start."""

import pytest

import gossip
from gossip.catalog import TTL
from tests.agent.catalog_agent import catalog_agent, statuses

pytestmark = pytest.mark.sockets(runs=1)

CHECK = {"id": "c", "ttl": "1h"}
WEB, DB = {"name": "web"}, {"name": "db"}
INNER = {"check": CHECK}


def owners(agent):
    return {id: check.service_id for id, check in agent.catalog.own_checks.items()}


async def test_a_reload_fails_until_all_definitions_are_registered(tmp_path):
    async with catalog_agent(tmp_path) as a:
        await a.catalog.register("web", check=TTL(3600, id="c"))
        with pytest.raises(gossip.StateError, match="service db from the files is not registered"):
            await a.reload(DB | INNER)
        assert owners(a) == {"c": "web"}
        await a.catalog.deregister("web")
        await a.reload(DB | INNER)  # retries db, although its definition is unchanged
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
