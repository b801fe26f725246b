"""A reload takes access away or fails, and a slip gives no secret away."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

import gossip
from gossip._util.token_pair import split_tokens
from gossip.agent.config.merge_sources import load_settings
from gossip.catalog.mesh_policy import policies
from gossip.rpc import Client
from gossip.rpc.auth_key import read_token_file
from gossip.servers.http import Server
from tests.support.catalog_nodes import services
from tests.support.signing_agents import NEXT, POOL, SERVICE, secret
from tests.support.users import NAMELESS, NOBODY, needs_root

from .restartable_agent import RestartableAgent

pytestmark = pytest.mark.sockets(runs=1)

LONG = "a-token-of-twenty-four-c"


async def reload_fails(a):
    await a._agent.reload()
    return not a.context.reloaded


@pytest.mark.parametrize(
    ("flags", "is_served"),
    [
        ({"key": POOL, "rpc_auth": ""}, False),
        ({"http_token_file": "token", "rpc_auth": None}, False),
        ({"key": POOL, "rpc_auth": "", "rpc_auth_file": "rpc.key"}, True),
        ({"key": POOL, "rpc_addr": "127.0.0.1:7373"}, True),
        ({"rpc_auth": ""}, True),
    ],
)
def test_an_empty_rpc_key_counts_as_not_given(flags, is_served):
    assert bool(load_settings(flags, environment={}).agent.rpc_addr) == is_served


async def test_a_reload_brings_back_no_key_that_the_pool_has_removed(tmp_path, caplog):
    async with RestartableAgent(tmp_path, key_file=secret(tmp_path, "key", POOL, NEXT, NEXT)) as a:
        a.node.keyring.remove(NEXT)
        await a.reload()  # the file has not changed
        secret(tmp_path, "key", POOL, NEXT, SERVICE)
        assert [await reload_fails(a) for _ in range(2)] == [True, True]
        assert a.node.keyring.keys == (POOL, SERVICE)
        assert "has a key that the pool has removed" in caplog.text
        a.node.keyring.add(NEXT)
        await a.reload()


async def test_a_reload_fails_while_a_key_that_the_file_has_lost_still_works(tmp_path, caplog):
    async with RestartableAgent(tmp_path, key_file=secret(tmp_path, "key", POOL)) as a:
        secret(tmp_path, "key", NEXT)
        assert await reload_fails(a)
        assert (a.node.keyring.keys, "still works" in caplog.text) == ((POOL, NEXT), True)
        a.node.keyring.use(NEXT)
        a.node.keyring.remove(POOL)
        await a.reload()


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


@pytest.mark.parametrize("content", [None, ""])
async def test_a_token_file_that_cannot_be_used_holds_up_no_other_change(tmp_path, caplog, content):
    full, read, db = (secret(tmp_path, name, name) for name in ("full", "read", "db"))
    kept = {"http_token_file": full, "http_service_token_file": [f"db={db}"]}
    async with RestartableAgent(tmp_path, http_read_token_file=read, **kept) as a:
        db.unlink() if content is None else db.write_text(content)
        secret(tmp_path, "full", "new")
        a.configure(**kept)
        for _ in range(2):
            assert await reload_fails(a)
            statuses = [await a.status(each) for each in ("read", "full", "new", "db")]
            assert statuses == [403, 403, 200, 200]
        assert "stays valid until you remove the setting" in caplog.text
        a.configure(http_token_file=full)
        await a.reload()
        assert await a.status("db") == 403


async def test_an_agent_stays_closed_if_its_only_token_gives_way_to_a_missing_file(tmp_path):
    async with RestartableAgent(tmp_path, http_token_file=secret(tmp_path, "old", "old")) as a:
        a.configure(http_read_token_file=tmp_path / "later")
        for _ in range(2):
            assert await reload_fails(a)
            assert (await a.status("old"), await a.status("")) == (403, 403)


async def test_a_reload_applies_the_first_token_and_removes_the_last(tmp_path):
    keyed = {"key_file": secret(tmp_path, "key", POOL)}
    async with RestartableAgent(tmp_path, **keyed) as a:
        a.configure(http_token_file=secret(tmp_path, "full", "full"), **keyed)
        await a.reload()
        assert (await a.status(""), await a.status("full", "operator/keyring")) == (403, 200)
        a.configure(**keyed)
        await a.reload()
        assert (await a.status(""), await a.status("full", "operator/keyring")) == (200, 403)


async def test_beyond_loopback_a_reload_keeps_a_token_that_others_cannot_guess(tmp_path, caplog):
    served = {"http_plaintext": True, "data_dir": "off"}
    full = secret(tmp_path, "full", LONG)
    a = RestartableAgent(tmp_path, http_token_file=full, **served)
    a._flags["http"] = "0.0.0.0:0"
    async with a:
        secret(tmp_path, "full", "<no value>")
        assert await reload_fails(a)
        assert f"the token in {full} has fewer than 16 characters" in caplog.text
        a.configure(**served)
        assert await reload_fails(a)
        assert [await a.status(each) for each in (LONG, "<no value>", "")] == [200, 403, 403]


@pytest.mark.parametrize(
    ("tokens", "named"),
    [
        ({"token": "null"}, "the full token"),
        ({"token": LONG, "read_token": "null"}, "the read token"),
        ({"token": LONG, "service_tokens": {"db": "null"}}, "the token of db"),
    ],
)
async def test_a_short_token_is_refused_only_beyond_loopback(tokens, named):
    async with services("a") as found:
        Server(found, "127.0.0.1:0", **tokens)
        with pytest.raises(gossip.ArgumentError, match=f"{named} has fewer than 16"):
            Server(found, "0.0.0.0:0", plaintext=True, **tokens)


async def test_a_reload_replaces_the_rpc_key_also_under_another_setting(tmp_path):
    rpc = {"rpc_addr": "127.0.0.1:0"}
    async with RestartableAgent(tmp_path, rpc_auth="first", **rpc) as a:
        for settings, key in (
            ({"rpc_auth": "second"}, "second"),
            ({"rpc_auth_file": secret(tmp_path, "rpc.key", "third")}, "third"),
        ):
            a.configure(**settings, **rpc)
            await a.reload()
            async with Client(str(a.address("rpc_addr")), auth_key=key) as client:
                assert await client.members()


@needs_root
async def test_a_reload_changes_the_users_and_their_services(tmp_path):
    async def gets_certificate(user):
        return (await a.ask("agent/connect/ca/leaf/db", user=user)).status == 200

    keyed = {"key_file": secret(tmp_path, "key", POOL)}
    async with RestartableAgent(tmp_path, **keyed) as a:
        for settings, admitted in (
            ({"http_users": [str(NOBODY)]}, [True, False]),
            ({"http_users": [str(NOBODY)], "identity": [f"db={NAMELESS}"]}, [False, True]),
            ({}, [False, False]),
        ):
            a.configure(**settings, **keyed)
            await a.reload()
            assert [await gets_certificate(NOBODY), await gets_certificate(NAMELESS)] == admitted
            assert policies(a.node)["a"].identity == ("identity" in settings)
            assert a.context.calls.users == ({"db": NAMELESS} if "identity" in settings else None)


@pytest.mark.parametrize("full", [(NEXT,), (SERVICE, NEXT)])
async def test_a_read_token_that_is_a_full_token_fails_the_start(tmp_path, full):
    files = secret(tmp_path, "full", *full), secret(tmp_path, "read", NEXT)
    with pytest.raises(gossip.GossipError, match="the read token must not be the full token"):
        await RestartableAgent(
            tmp_path, http_token_file=files[0], http_read_token_file=files[1]
        ).__aenter__()


@pytest.mark.slow
def test_keygen_keeps_others_from_a_new_file_but_not_from_one_that_it_extends(tmp_path):
    keygen = f"{sys.executable} -m gossip keygen"
    script = f"umask 022; {keygen} > new; printf {LONG * 2} > old; (echo; {keygen}) >> old"
    subprocess.run(script, shell=True, cwd=tmp_path, check=True)
    assert [(tmp_path / each).stat().st_mode & 0o777 for each in ("new", "old")] == [0o640, 0o644]
    assert len(split_tokens(read_token_file(tmp_path / "old", "file"))) == 2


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
