"""A command warns if its words may mean something else than their author thinks."""

import json
from contextlib import asynccontextmanager

import pytest

from gossip.catalog.kv import encode_entry
from tests.support.http_client import server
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
        yield lambda words: command("kv", *words.split(), "--rpc-addr", address)


@pytest.mark.parametrize("stored", ["app/a", "other"])
async def test_a_leading_slash_warns_only_if_it_makes_the_command_miss_a_key(stored):
    async with kv_command(stored) as kv:
        for words in (
            *("export /app/", "put /app/a new", "list /app/", "delete /app/a"),
            *("delete --recurse /app/", "get /app/a"),
        ):
            done = await kv(words)
            assert done.exit_code == words.startswith("get"), words
            assert ("WARNING" in done.stderr) == (stored == "app/a"), words
        await kv("delete --recurse /")
        assert (await kv(f"get {stored}")).stdout == "old"


@pytest.mark.parametrize(
    ("stored", "exported", "warns", "code"),
    [
        (["a"], [], True, 1),
        (["a", "/b"], ["/b"], True, 0),
        (["/b"], ["/b"], False, 0),
        ([], [], False, 0),
    ],
)
async def test_the_export_of_a_slash_fails_if_it_misses_all_keys(stored, exported, warns, code):
    async with kv_command(*stored) as kv:
        done = await kv("export /")
        assert [row["key"] for row in json.loads(done.stdout)] == exported
        assert (done.stderr.startswith("WARNING"), done.exit_code) == (warns, code)


async def test_a_value_that_names_a_file_is_stored_as_text_with_a_warning(tmp_path):
    (tmp_path / "file").touch()
    async with kv_command() as kv:
        for name, warns in ("file", True), ("missing", False), (".", False):
            value = f"@{tmp_path / name}"
            assert ("to store that file" in (await kv(f"put a {value}")).stderr) == warns
            assert (await kv("get a")).stdout == value


async def test_an_intention_with_both_actions_gets_the_last_and_a_warning():
    async with server("a") as a:
        words = "intention", "create", "web", "db", "--replace", "--http", a.address
        for last, warns in ("allow", True), ("deny", False):
            done = await command(*words, "--deny", f"--{last}")
            assert (done.stdout, "WARNING" in done.stderr) == (f"{last} web to db\n", warns)
