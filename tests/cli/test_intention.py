"""`gossip intention` at an agent whose disk fails."""

import asyncio

import pytest
from click.testing import CliRunner

import gossip
from gossip.catalog.intention_store import SIGNED
from gossip.cli.main import main
from tests.support.signing_agents import SERVICE, agent, secret

pytestmark = pytest.mark.sockets(runs=1)


async def fail(node):
    raise gossip.StateError("the disk is full")


async def create(at, *words):
    argv = ["intention", "create", *words, "--http", str(at.context.servers["http"].address)]
    return await asyncio.to_thread(CliRunner().invoke, main, argv)


async def test_a_repeated_denial_fails_while_it_cannot_be_saved(monkeypatch):
    monkeypatch.setattr("gossip._internal.save_shared_records", fail)
    async with agent("a") as a:
        for _ in range(2):
            result = await create(a, "--deny", "web", "db")
            assert (result.exit_code, "the disk is full" in result.output) == (1, True)


@pytest.mark.parametrize("source", ["web", "default/web", " Web "])
async def test_a_repeated_allow_fails_until_it_is_saved(source, monkeypatch):
    async with agent("a") as a:
        with monkeypatch.context() as disk:
            disk.setattr("gossip._internal.save_shared_records", fail)
            for _ in range(2):
                result = await create(a, source, "db")
                assert (result.exit_code, "the disk is full" in result.output) == (1, True)
        assert (await create(a, source, "db")).exit_code == 0
        assert len((await a.ask("connect/intentions")).json) == 1


async def test_a_repeated_allow_leaves_the_signed_list_unchanged(tmp_path):
    """A new version would win over a denial that has not arrived yet."""
    async with agent("a", service_key_file=secret(tmp_path, "key", SERVICE)) as a:
        assert (await create(a, "web", "db")).exit_code == 0
        before = a.node.state.shared[SIGNED]
        assert (await create(a, "web", "db")).exit_code == 0
        assert a.node.state.shared[SIGNED] == before


async def test_an_allow_that_exists_needs_neither_write_access_nor_a_data_folder(tmp_path):
    reader, writer = (secret(tmp_path, name, name * 8) for name in ("reader", "writer"))
    async with agent("a", http_token_file=writer, http_read_token_file=reader) as a:
        assert (await create(a, "web", "db", "--token-file", str(writer))).exit_code == 0
        a.context.lacks_data_dir = True
        for token in reader, writer:
            result = await create(a, "web", "db", "--token-file", str(token))
            assert (result.exit_code, result.output) == (0, "allow web to db\n")
        assert not a.context.refused_writes()


async def test_an_allow_whose_name_is_not_utf_8_can_be_repeated():
    async with agent("a") as a:
        first, second = [await create(a, "w\udcffb", "db") for _ in range(2)]
        assert (second.exit_code, second.stderr) == (first.exit_code, "")
