"""A worker does not start on a copy of the database that the other workers use."""

import asyncio
import subprocess
from contextlib import asynccontextmanager

import pytest

import gossip
from gossip._app import limits
from gossip._app.peers.other_stores import OtherStores
from tests.interop.lab.postgres import POSTGRES
from tests.support.nodes import serf_node
from tests.support.postgres import PASSWORD, Postgres
from tests.support.waiting import SECONDS_MAX, until


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    monkeypatch.setattr(limits, "CONNECT_SECONDS", SECONDS_MAX)


@asynccontextmanager
async def worker(name, url, *seeds):
    async with serf_node(name, *seeds, store=url) as node, gossip.App("site").run(node):
        yield node


async def assert_refused(url, beside):
    with pytest.raises(gossip.ConfigError, match="old has another store"):
        async with worker("new", url, beside):
            pass


async def test_a_restored_dump_is_refused(postgres, database):
    copy = postgres.url_of(postgres.new_database())
    async with worker("old", postgres.url_of(database)) as old:
        dump = subprocess.check_output([POSTGRES / "pg_dump", postgres.url_of(database)])
        subprocess.run([POSTGRES / "psql", "-Xq", copy], input=dump, check=True)
        await assert_refused(copy, old)


async def test_a_promoted_standby_is_refused_only_while_workers_use_the_old_primary():
    with Postgres() as primary:
        async with worker("first", primary.url):
            pass
        with Postgres(primary=primary) as standby:
            both = primary.url.removesuffix("/postgres")
            async with worker("old", f"{both},127.0.0.1:{standby.port}/postgres") as old:
                await asyncio.to_thread(standby.sql, "SELECT pg_promote()")
                await assert_refused(standby.url, old)
                await asyncio.to_thread(primary.stop)
                async with worker("after-failover", standby.url, old) as new:
                    assert new.problems() == ()


async def test_other_ways_to_the_same_database_are_accepted(postgres, pooler, database):
    async with worker("direct", postgres.url_of(database)) as first:
        postgres.sql(
            f"CREATE ROLE plain LOGIN PASSWORD '{PASSWORD}'; "
            "GRANT SELECT, INSERT, UPDATE, DELETE ON gossip_store TO plain",
            database,
        )
        async with (
            worker("pooled", pooler.url_of(database), first) as pooled,
            worker("plain", postgres.url_of(database, "plain"), first) as plain,
        ):
            tokens = "SELECT count(*) FROM gossip_store WHERE key LIKE 'token%'"
            await until(lambda: postgres.sql(tokens, database) == "0")
            assert first.problems() == pooled.problems() == plain.problems() == ()


async def test_a_member_that_does_not_announce_tokens_gets_none(postgres, database, monkeypatch):
    asked = []

    async def on_token(self, peer: object, token: bytes) -> bool:
        return not asked.append(peer)

    monkeypatch.setattr(OtherStores, "_on_token", on_token)
    monkeypatch.setattr(OtherStores, "status", lambda self: {"store": self._app.store.id})
    url = postgres.url_of(database)
    async with worker("a", url) as first, worker("b", url, first):
        assert asked == []
