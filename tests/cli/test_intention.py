"""`gossip intention` at an agent whose disk fails."""

import asyncio

import pytest
from click.testing import CliRunner

import gossip
from gossip.cli.main import main
from tests.support.signing_agents import agent

pytestmark = pytest.mark.sockets(runs=1)


async def test_a_repeated_denial_fails_while_it_cannot_be_saved(monkeypatch):
    async def fail(node):
        raise gossip.StateError("the disk is full")

    monkeypatch.setattr("gossip._internal.save_shared_records", fail)
    async with agent("a") as a:
        address = str(a.context.servers["http"].address)
        argv = ["intention", "create", "--deny", "web", "db", "--http", address]
        for _ in range(2):
            result = await asyncio.to_thread(CliRunner().invoke, main, argv)
            assert (result.exit_code, "the disk is full" in result.output) == (1, True)
