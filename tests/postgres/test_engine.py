"""PostgreSQL passes the suite that SQLite and the model pass, also through a pooler."""

import re
from contextlib import closing

import pytest

from gossip._store import limits
from gossip._store.postgres import PostgreSQL
from tests.support.store_suite import CHECKS, check_delete_all_beside_writes, run_check


@pytest.mark.parametrize("check", CHECKS)
async def test_directly(check, postgres, database):
    await run_check(check, postgres.url_of(database))


@pytest.mark.parametrize("check", CHECKS)
async def test_through_pgbouncer(check, pooler, database):
    await run_check(check, pooler.url_of(database))


@pytest.mark.parametrize("is_pooled", [False, True])
def test_a_page_reads_only_its_rows_in_a_table_without_statistics(
    postgres, pooler, database, is_pooled
):
    """So it is after `gossip store copy`, and after a dump was loaded."""
    with closing(PostgreSQL((pooler if is_pooled else postgres).url_of(database), True)) as engine:
        engine.prepare()
        postgres.sql(
            "ALTER TABLE gossip_store SET (autovacuum_enabled = off); INSERT INTO gossip_store "
            "SELECT '/s', md5(n::text)::bytea, 1, 0, 0, '' FROM generate_series(1, 60000) AS n",
            database,
        )
        query, plans = engine._query, []
        engine._query = lambda sql, *given: (
            plans.append(query(f"EXPLAIN ANALYZE {sql}", *given)) or []
        )
        for space in "/r", "/s":
            for values in False, True:
                engine.scan(space, b"8", values)
    counts = re.findall(r"(?:actual \S+ rows=|Removed by [\w ]+: )(\d+)", str(plans))
    assert max(map(int, counts)) == limits.SCAN_KEYS


@pytest.mark.parametrize("is_pooled", [False, True])
def test_deleting_a_space_also_deletes_the_rows_that_change_meanwhile(
    postgres, pooler, database, is_pooled
):
    with closing(PostgreSQL((pooler if is_pooled else postgres).url_of(database), True)) as engine:
        engine.prepare()
        check_delete_all_beside_writes(engine)
