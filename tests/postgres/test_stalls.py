"""A database that stalls or refuses writes: workers must leave its connections to the site."""

import asyncio
from contextlib import asynccontextmanager

import psycopg
import pytest

from gossip._store import limits
from gossip._store.rows import Cancelled, StoreError
from gossip._store.store import Store
from tests.support.postgres import OTHERS, PASSWORD
from tests.support.store_suite import Stores, outcomes
from tests.support.waiting import SECONDS_MAX, until


@pytest.fixture(params=["directly", "through PgBouncer"])
def url(request, postgres, database):
    server = postgres if request.param == "directly" else request.getfixturevalue("pooler")
    return server.url_of(database)


@pytest.fixture
def admin(postgres, database):
    with psycopg.connect(postgres.url_of(database), autocommit=True) as connection:
        yield connection


@pytest.fixture(autouse=True)
def only_the_requests_of_the_test(monkeypatch):
    monkeypatch.setattr(Store, "_probe", lambda self: asyncio.Event().wait())
    monkeypatch.setattr(limits, "STORE_CANCEL_SECONDS", SECONDS_MAX)


def processes(admin, condition="wait_event_type = 'Lock' OR wait_event = 'SyncRep'"):
    return {pid for (pid,) in admin.execute(f"SELECT pid {OTHERS} AND ({condition})")}


async def time_out(store, request):
    """Lets the store's patience end now."""
    queue = store._queue
    queue._timer.cancel()
    queue._stalled = queue.patience
    queue._tick()
    with pytest.raises(StoreError, match="has not answered"):
        await request


@asynccontextmanager
async def absent_standby(postgres, admin):
    def commit_waits():
        """A server process learns of the setting from the checkpointer, a moment later."""
        with psycopg.connect(postgres.url, autocommit=True) as other:
            other.pgconn.send_query(b"COMMENT ON DATABASE postgres IS 'x'")
            state = "SELECT wait_event FROM pg_stat_activity WHERE pid = %s"
            while other.pgconn.consume_input() or other.pgconn.is_busy():
                if admin.execute(state, [other.info.backend_pid]).fetchone() == ("SyncRep",):
                    other.close()
                    return True
            other.close()
        return False

    admin.execute("ALTER SYSTEM SET synchronous_standby_names = absent")
    try:
        admin.execute("SELECT pg_reload_conf()")
        await until(commit_waits)
        yield
    finally:
        admin.execute("ALTER SYSTEM RESET synchronous_standby_names")
        admin.execute("SELECT pg_reload_conf()")


async def test_a_statement_that_waits_for_a_lock_is_cancelled(url, admin, postgres, database):
    async with Stores(url) as connect:
        store = await connect()
        with psycopg.connect(postgres.url_of(database)) as vacuum:
            vacuum.execute("LOCK TABLE gossip_store")
            for _ in "a write", "the first read of a new connection":
                write = store.swap("s", b"k", 0, b"cancelled")
                await until(lambda: processes(admin))
                await time_out(store, write)
                await until(lambda: not processes(admin))
        await store.swap("s", b"k", 0, b"v")


async def test_a_commit_that_waits_for_a_standby_is_cancelled_and_no_read_confirms_it(
    url, admin, postgres
):
    async with Stores(url) as connect:
        store = await connect()
        async with absent_standby(postgres, admin):
            for request in lambda: store.swap("s", b"k", 0, b"v"), lambda: store.get("s", b"k"):
                waiting = request()
                await until(lambda: processes(admin))
                await time_out(store, waiting)
                await until(lambda: not processes(admin))
        assert (await store.get("s", b"k")).value == b"v"


async def test_a_commit_fails_if_an_administrator_ends_its_wait_for_a_standby(url, admin, postgres):
    async with Stores(url) as connect:
        store = await connect()
        async with absent_standby(postgres, admin):
            write = store.swap("s", b"k", 0, b"v")
            [pid] = await until(lambda: processes(admin, "wait_event = 'SyncRep'"))
            admin.execute("SELECT pg_cancel_backend(%s)", [pid])
            assert await outcomes(write) == [Cancelled]


async def test_statements_that_no_request_can_cancel_hold_few_connections(
    url, admin, postgres, database, monkeypatch
):
    monkeypatch.setattr(psycopg.Connection, "cancel_safe", lambda self, timeout: None)
    async with Stores(url) as connect:
        store, counting = await connect(), "query LIKE '%pg_stat_activity%' AND state = 'idle'"
        with psycopg.connect(postgres.url_of(database)) as vacuum:
            vacuum.execute("LOCK TABLE gossip_store")
            for count in range(1, limits.STORE_CONNECTIONS_MAX):
                read = store.get("s", b"k")
                await until(lambda count=count: len(processes(admin)) == count)
                await time_out(store, read)
            read, polls = store.get("s", b"k"), set()
            latest = f"SELECT query_start {OTHERS} AND {counting}"
            await until(lambda: polls.update(admin.execute(latest)) or len(polls) > 2)
            assert len(processes(admin)) == limits.STORE_CONNECTIONS_MAX - 1
        assert (await read).version == 0


async def test_a_role_that_may_not_see_the_activity_reconnects(postgres, database, admin):
    admin.execute(f"CREATE ROLE blind LOGIN PASSWORD '{PASSWORD}'")
    admin.execute("GRANT CREATE ON SCHEMA public TO blind")
    admin.execute("REVOKE SELECT ON pg_stat_activity FROM PUBLIC")
    async with Stores(postgres.url_of(database, "blind")) as connect:
        store = await connect()
        admin.execute(f"SELECT pg_terminate_backend(pid, 60000) {OTHERS}")
        await store.swap("s", b"k", 0, b"v")


async def test_a_start_that_is_cancelled_leaves_no_statement_behind(postgres, database, admin):
    async with Stores(postgres.url_of(database)) as connect:
        await connect()
    with psycopg.connect(postgres.url_of(database)) as vacuum:
        vacuum.execute("LOCK TABLE gossip_store")
        async with Stores(postgres.url_of(database)) as connect:
            opening = asyncio.create_task(connect())
            await until(lambda: processes(admin))
            opening.cancel()
        await until(lambda: not processes(admin))


async def test_a_read_only_database_costs_no_connection_for_each_write(
    postgres, database, admin, monkeypatch
):
    async with Stores(postgres.url_of(database)) as connect:
        await connect()
    admin.execute(f"ALTER DATABASE {database} SET default_transaction_read_only = on")
    monkeypatch.setattr(limits, "STORE_SECONDS", 10 * SECONDS_MAX)
    async with Stores(postgres.url_of(database)) as connect:
        store = await connect()
        before = processes(admin, "true")
        for _ in range(3):
            with pytest.raises(StoreError, match="read-only"):
                await store.swap("s", b"k", 0, b"v")
        await store.get("s", b"k")
        assert processes(admin, "true") <= before

        admin.execute(f"ALTER DATABASE {database} RESET ALL")  # only new connections notice that
        store._runner.session.engine._connected_at -= limits.STORE_SECONDS
        assert await outcomes(store.swap("s", b"k", 0, b"v")) == [StoreError]
        await store.swap("s", b"k", 0, b"v")
