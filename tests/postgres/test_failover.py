"""Workers follow a failover through a list of hosts, also with a PgBouncer in front of each."""

import asyncio
import socket
from contextlib import closing, suppress

import pytest

from gossip._store import limits, postgres_hosts
from gossip._store.postgres import PostgreSQL
from gossip._store.rows import StoreError, Unreachable
from tests.support.postgres import OTHERS, PASSWORD, PgBouncer, Postgres
from tests.support.store_suite import Stores
from tests.support.waiting import until

SECONDS = 60


def url_of(*ports):
    hosts = ",".join(f"127.0.0.1:{each}" for each in ports)
    return f"postgresql://postgres:{PASSWORD}@{hosts}/postgres"


async def wait_for_copy(standby, primary):
    query = f"SELECT pg_last_wal_replay_lsn() >= '{primary.sql('SELECT pg_current_wal_lsn()')}'"
    await until(lambda: standby.sql(query) == "t", every=0.05)


def crash(old, new):
    old.crash()
    new.sql("SELECT pg_promote()")


def switch_over(old, new):
    old.stop()
    new.sql("SELECT pg_promote()")
    (old.folder / "data/standby.signal").touch()
    old.start()


async def read_when_possible(store):
    async def read():
        with suppress(StoreError):
            return await store.get("s", b"k")

    return (await until(read, SECONDS, every=0.2)).value


@pytest.mark.parametrize("change", [crash, switch_over])
async def test_a_worker_that_only_reads_finds_the_new_primary_behind_a_pooler(change, monkeypatch):
    monkeypatch.setattr(postgres_hosts, "CONNECT_SECONDS", 3)
    with (
        Postgres() as old,
        Postgres(primary=old) as new,
        PgBouncer(old) as first,
        PgBouncer(new) as second,
    ):
        # From now on, this pooler greets its clients as a standby.
        PostgreSQL(url_of(second.port), False).close()
        async with Stores(url_of(first.port, second.port)) as connect:
            store = await connect()
            store._queue.patience = limits.STORE_SECONDS
            await store.swap("s", b"k", 0, b"v")
            await wait_for_copy(new, old)
            await asyncio.to_thread(change, old, new)

            assert await read_when_possible(store) == b"v"
            await (await connect(node="later")).swap("s", b"after", 0, b"v")
        assert new.sql("SELECT count(*) FROM gossip_store WHERE key = 'after'") == "1"


def test_a_host_that_refuses_the_password_does_not_end_the_search(postgres, monkeypatch):
    monkeypatch.setattr(postgres_hosts, "CONNECT_SECONDS", 3)
    with Postgres() as old, PgBouncer(old) as pooler, Postgres() as other:
        other.sql("ALTER ROLE postgres PASSWORD 'another'")
        PostgreSQL(url_of(pooler.port), False).close()  # from now on, it greets as a primary
        old.crash()
        with closing(PostgreSQL(url_of(pooler.port, other.port, postgres.port), False)) as found:
            assert found._db.info.port == postgres.port
        with pytest.raises(StoreError, match="authentication failed"):
            PostgreSQL(url_of(pooler.port, other.port), False)


def test_a_list_in_the_variables_may_begin_with_a_standby(postgres, monkeypatch):
    with Postgres(primary=postgres) as standby:
        monkeypatch.setenv("PGHOST", "127.0.0.1,127.0.0.1")
        monkeypatch.setenv("PGPORT", f"{standby.port},{postgres.port}")
        with closing(PostgreSQL(f"postgresql://postgres:{PASSWORD}@/postgres", False)):
            assert standby.sql(f"SELECT count(*) {OTHERS}") == "0"


def test_a_list_without_a_writable_primary_is_unreachable(postgres, database):
    postgres.sql(f"ALTER DATABASE {database} SET default_transaction_read_only = on")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = url_of(closed.getsockname()[1], postgres.port).removesuffix("postgres") + database
        with pytest.raises(Unreachable):
            PostgreSQL(url, False)
