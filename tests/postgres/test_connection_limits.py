"""A worker that gets no connection says what to do."""

from contextlib import ExitStack, closing

import pytest

from gossip._store.postgres import PostgreSQL
from gossip._store.rows import Unreachable
from tests.support.manual import block
from tests.support.postgres import PASSWORD, PgBouncer, Postgres


def connect_many(url, count):
    with ExitStack() as stack:
        for _ in range(count):
            stack.enter_context(closing(PostgreSQL(url, True)))


def test_each_limit_of_the_server_names_a_pooler():
    with Postgres() as server:
        server.sql(f"CREATE ROLE plain LOGIN PASSWORD '{PASSWORD}'")
        server.sql(f"CREATE ROLE limited LOGIN PASSWORD '{PASSWORD}' CONNECTION LIMIT 1")
        server.sql("ALTER SYSTEM SET max_connections = 6")
        server.stop()
        server.start()
        for role in "limited", "plain", "postgres":
            with pytest.raises(Unreachable, match="a pooler such as PgBouncer"):
                connect_many(server.url_of("postgres", role), 7)


def test_the_limit_of_pgbouncer_names_its_setting(pooler, database):
    with pytest.raises(Unreachable, match="raise max_client_conn"):
        connect_many(pooler.url_of(database), 101)


def test_the_settings_of_the_manual_admit_more_workers_than_the_server(postgres, database):
    with PgBouncer(postgres, block("docs/store.md", "max_client_conn")) as pooler:
        connect_many(pooler.url_of(database), 150)
