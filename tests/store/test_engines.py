"""SQLite and the model pass the suite that PostgreSQL passes."""

from contextlib import closing

import pytest

import gossip.sim
from gossip._store.sqlite import SQLite
from tests.support.store_suite import CHECKS, check_delete_all_beside_writes, run_check


@pytest.mark.parametrize("check", CHECKS)
async def test_sqlite(check, tmp_path):
    await run_check(check, tmp_path / "a folder ?#%41")


@pytest.mark.parametrize("check", CHECKS)
def test_the_model(check):
    gossip.sim.World(1).play(lambda _: run_check(check, "/var/lib/site"))


def test_deleting_a_space_also_deletes_the_rows_that_change_meanwhile(tmp_path):
    with closing(SQLite(str(tmp_path), True)) as engine:
        check_delete_all_beside_writes(engine)
