"""A command fails if its words may mean something else than their author thinks."""

import json
from contextlib import asynccontextmanager

import pytest

from gossip.catalog.kv import encode_entry
from tests.support.http_client import ask, server
from tests.support.signing_agents import agent
from tests.support.snapshots import command

pytestmark = pytest.mark.sockets(runs=1)


@asynccontextmanager
async def kv_command(*keys):
    """Yields a function that runs `gossip kv` at an agent with these keys."""
    async with agent("a", rpc_addr="127.0.0.1:0") as a:
        for key in keys:
            a.node.state.shared[f"kv/{key}"] = encode_entry(b"old", 0)
        address = a.context.servers["rpc_addr"].address
        yield lambda words, **given: command("kv", *words.split(), "--rpc-addr", address, **given)


WITH_SLASH = (
    *("put /app/a new", "get /app/a", "export /app/", "export /", "list /app/", "delete /app/a"),
    *("delete --recurse /app/", "delete --recurse /"),
)


async def test_a_key_that_matches_only_without_its_leading_slash_is_refused():
    async with kv_command("app/a") as kv:
        for words in WITH_SLASH:
            done = await kv(words)
            assert (done.exit_code, done.stdout) == (1, ""), words
            assert "a leading slash counts" in done.stderr
        assert json.loads((await kv("export")).stdout) == [
            {"key": "app/a", "flags": 0, "value": "b2xk"}
        ]


async def test_a_script_that_always_writes_the_slash_works():
    async with kv_command("other") as kv:
        for words in WITH_SLASH[:-1]:
            assert (await kv(words)).exit_code == 0, words


async def test_a_value_that_looks_like_a_file_is_refused_unless_it_is_piped():
    async with kv_command("a") as kv:
        done = await kv("put a @daily")
        assert (done.exit_code, "- < daily" in done.stderr) == (2, True)
        assert (await kv("get a")).stdout == "old"
        await kv("put a -", input="@daily")
        assert (await kv("get a")).stdout == "@daily"


async def test_an_intention_with_both_actions_is_refused():
    async with server("a") as a:
        words = "intention", "create", "web", "db", "--deny", "--allow", "--http", a.address
        assert (await command(*words)).exit_code == 2
        assert (await ask(a.address, "connect/intentions")).json == []
