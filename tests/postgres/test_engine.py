"""PostgreSQL passes the suite that SQLite and the model pass, also through a pooler."""

import gc
import re
from contextlib import closing
from itertools import product

import psycopg
import pytest

from gossip._store import limits
from gossip._store.postgres import PostgreSQL
from gossip._store.rows import Get, Row, StoreError, Swap
from tests.support.postgres import OTHERS, PASSWORD, Postgres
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
            plans.append(query(f"EXPLAIN ANALYZE {sql}", *given)) or query(sql, *given)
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


READS = [
    lambda engine: engine.get([Get("/s", b"k")])[0].value,
    lambda engine: engine.scan("/s", b"", True)[0].value,
    lambda engine: engine.scan("/s", b"", False)[0].version,
    lambda engine: engine.spaces("/"),
    lambda engine: engine.count("/s"),
]
ANSWERS = [b"v", b"v", 1, ["/s"], 1]


def assert_each_read_raises(engine, text):
    for read in READS:
        with pytest.raises(StoreError, match=text):
            read(engine)


def test_rows_that_row_level_security_hides_are_not_taken_for_missing(postgres, database):
    role = f"worker_of_{database}"
    postgres.sql(
        f"CREATE ROLE {role} LOGIN PASSWORD '{PASSWORD}'; GRANT CREATE ON SCHEMA public TO {role}",
        database,
    )
    with closing(PostgreSQL(postgres.url_of(database, role), True)) as engine:
        engine.prepare()
        engine.swap([Swap("/s", b"k", 0, 1, b"v")])
        postgres.sql(
            "ALTER TABLE gossip_store ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY", database
        )
        assert_each_read_raises(engine, "row-level security")
        postgres.sql("CREATE POLICY everything ON gossip_store USING (true)", database)
        assert [read(engine) for read in READS] == ANSWERS
        assert engine.get([Get("/s", b"missing")]) == [Row(b"missing")]
        postgres.sql("TRUNCATE gossip_store", database)
        assert_each_read_raises(engine, "was emptied")


def test_a_read_that_a_proxy_sends_to_a_standby_raises(postgres, database):
    with closing(PostgreSQL(postgres.url_of(database), True)) as engine:
        engine.prepare()
        engine.swap([Swap("/s", b"k", 0, 1, b"v")])
    with (
        Postgres(primary=postgres) as standby,
        closing(PostgreSQL(standby.url_of(database), False)) as engine,
    ):  # without `prepare`, whose check the proxy has sent to the primary
        assert standby.sql("SELECT count(*) FROM gossip_store", database) == "2"
        assert_each_read_raises(engine, "standby")


def test_after_the_first_write_a_statement_has_only_the_parts_that_it_needs(postgres, database):
    with closing(PostgreSQL(postgres.url_of(database), True)) as engine:
        engine.prepare()

        def parts_of(*swaps):
            assert all(engine.swap(swaps))
            statement = postgres.sql(f"SELECT query {OTHERS}", database)
            return re.findall("INSERT|UPDATE|DELETE", statement)

        assert parts_of(Swap("/s", b"a", 0, 1, b"")) == ["INSERT", "UPDATE", "DELETE"]
        assert parts_of(Swap("/s", b"b", 0, 1, b"")) == ["INSERT"]
        assert parts_of(Swap("/s", b"a", 1, 2, b"")) == ["UPDATE"]
        both = Swap("/s", b"a", 2, 0, None), Swap("/s", b"b", 1, 2, None)
        assert parts_of(*both) == ["UPDATE", "DELETE"]


def bytes_that_cursors_hold():
    held = 0
    for cursor in [each for each in gc.get_objects() if type(each) is psycopg.Cursor]:
        values = [*((cursor._query and cursor._query.params) or ())]
        if result := cursor.pgresult:
            cells = product(range(result.ntuples), range(result.nfields))
            values += [result.get_value(*cell) for cell in cells]
        held += sum(len(each or b"") for each in values)
    return held


@pytest.mark.parametrize("is_pooled", [False, True])
def test_no_cursor_holds_a_large_value_after_its_request(postgres, pooler, database, is_pooled):
    large = bytes(1 << 20)
    with closing(PostgreSQL((pooler if is_pooled else postgres).url_of(database), True)) as engine:
        engine.prepare()
        gc.collect()
        assert engine.swap([Swap("/s", b"a", 0, 1, large)]) == [True]
        assert bytes_that_cursors_hold() < len(large)
        for gets in [Get("/s", b"a")], [Get("/s", b"a"), Get("/s", b"b")]:
            assert engine.get(gets)[0].value == large
            assert bytes_that_cursors_hold() < len(large)

        postgres.sql("ALTER TABLE gossip_store ADD CHECK (key != 'b')", database)
        with pytest.raises(StoreError, match="check constraint"):
            engine.swap([Swap("/s", b"b", 0, 1, large)])
        gc.collect()  # the traceback
        assert bytes_that_cursors_hold() < len(large)

        assert engine.swap([Swap("/s", b"c", 0, 1, b"small")]) == [True]
        assert bytes_that_cursors_hold() > 0  # so this cursor is kept
