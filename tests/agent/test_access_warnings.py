"""Settings that leave access open get a warning, but fail no start and no reload."""

from __future__ import annotations

import os

import pytest

from gossip.agent.config.merge_sources import load_settings
from tests.support.signing_agents import NEXT, POOL, SERVICE, secret

from .restartable_agent import RestartableAgent

pytestmark = pytest.mark.sockets(runs=1)

RESTART = "restart the agent to apply the changes to: http_"


@pytest.mark.parametrize(
    ("flags", "warns"),
    [
        ({"key": POOL, "rpc_auth": ""}, True),
        ({"http_token_file": "token", "rpc_auth": None}, True),
        ({"key": POOL, "rpc_auth": "", "rpc_auth_file": "rpc.key"}, False),
        ({"key": POOL, "rpc_addr": "127.0.0.1:7373"}, False),
        ({"rpc_auth": ""}, False),
    ],
)
def test_an_empty_rpc_key_beside_other_secrets(flags, warns):
    settings = load_settings(flags, environment={})
    assert settings.agent.rpc_addr
    assert ("RPC key is empty" in str(settings.warnings)) == warns


async def test_a_reload_adds_all_keys_of_an_edited_file_and_removes_none(tmp_path, caplog):
    async with RestartableAgent(tmp_path, key_file=secret(tmp_path, "key", POOL, NEXT, NEXT)) as a:
        a.node.keyring.remove(NEXT)
        await a.reload()
        assert a.node.keyring.keys == (POOL,)
        secret(tmp_path, "key", POOL, NEXT, SERVICE)
        await a.reload()
        assert a.node.keyring.keys == (POOL, NEXT, SERVICE)
        a.node.keyring.remove(SERVICE)
        await a.reload()
        for keys, warns in ((POOL, NEXT), False), ((POOL,), True):
            secret(tmp_path, "key", *keys)
            await a.reload()
            assert (a.node.keyring.keys, "still works" in caplog.text) == ((POOL, NEXT), warns)


@pytest.mark.parametrize(
    "initial", [{"key": ""}, {"key_file": "deleted.key"}, {"key_file": "~deleted-user/key"}]
)
async def test_a_keyring_file_needs_no_initial_key(tmp_path, caplog, initial):
    async with RestartableAgent(tmp_path, keyring_file=secret(tmp_path, "ring", POOL), **initial):
        assert "key is ignored" not in caplog.text


async def test_a_start_with_a_keyring_file_does_not_read_a_pipe_for_the_initial_key(tmp_path):
    """A pipe whose writer has delivered the key at the first start would block each later start."""
    reading, writing = os.pipe()
    os.write(writing, b"unread")
    os.close(writing)
    ring = secret(tmp_path, "ring", POOL)
    with os.fdopen(reading, "rb") as pipe:
        async with RestartableAgent(tmp_path, keyring_file=ring, key_file=f"/dev/fd/{reading}"):
            assert pipe.read() == b"unread"


@pytest.mark.parametrize("content", [None, "", "full"])
async def test_a_token_file_that_cannot_be_used_yet_fails_no_reload(tmp_path, caplog, content):
    full = secret(tmp_path, "full", "old")
    async with RestartableAgent(tmp_path, http_token_file=full) as a:
        if content is not None:
            secret(tmp_path, "db", content)
        secret(tmp_path, "full", "full")
        a.configure(http_token_file=full, http_service_token_file=[f"db={tmp_path}/db"])
        await a.reload()
        await a.reload()
        assert (await a.status("old"), await a.status("full")) == (403, 200)
        secret(tmp_path, "db", "db")
        await a.reload()
        assert (await a.status("db"), caplog.text.count(RESTART)) == (200, 2)


async def test_only_a_restart_turns_tokens_on_or_off(tmp_path, caplog):
    on = {"http_token_file": secret(tmp_path, "full", "full")}
    async with RestartableAgent(tmp_path) as a:
        for settings, before, after in (on, 200, 403), ({}, 403, 200):
            caplog.clear()
            a.configure(**settings)
            await a.reload()
            assert (await a.status(""), RESTART in caplog.text) == (before, True)
            await a.restart()
            assert await a.status("") == after


@pytest.mark.parametrize("token", ["full", "other"])
async def test_a_read_token_that_equals_the_full_token(tmp_path, caplog, token):
    full, reading = secret(tmp_path, "full", "full"), secret(tmp_path, "read", token)
    async with RestartableAgent(tmp_path, http_token_file=full, http_read_token_file=reading):
        assert ("read token equals" in caplog.text) == (token == "full")


async def test_a_read_token_that_is_one_of_the_full_tokens(tmp_path, caplog):
    full, reading = secret(tmp_path, "full", SERVICE, NEXT), secret(tmp_path, "read", NEXT)
    async with RestartableAgent(tmp_path, http_token_file=full, http_read_token_file=reading):
        assert "read token equals" in caplog.text


@pytest.mark.parametrize(
    ("in_file", "flags", "environment", "kept"),
    [
        ("key_file", {}, {}, {"key_file": "of-file"}),
        ("keyring_file", {}, {}, {"keyring_file": "of-file"}),
        ("key_file", {"plaintext": "false"}, {}, {"key_file": "of-file"}),
        ("key_file", {}, {"GOSSIP_KEYRING_FILE": "variable"}, {"keyring_file": "variable"}),
        ("key_file", {"plaintext": True}, {}, {}),
        ("keyring_file", {"key_file": "option"}, {}, {"key_file": "option"}),
        ("keyring_file", {}, {"GOSSIP_KEY_FILE": "which-the-library-reads"}, {}),
    ],
)
def test_an_empty_keyring_option_drops_a_files_key_only_for_another(
    tmp_path, in_file, flags, environment, kept
):
    file = secret(tmp_path, "agent.toml", f'{in_file} = "of-file"')
    values = load_settings({"keyring_file": "", **flags}, [str(file)], (), environment).values
    assert {name: values[name] for name in ("key_file", "keyring_file") if values.get(name)} == kept
