"""Follows each row of "Replace a secret" in SECURITY.md.

`tests/interop/manual/test_secrets.py` does so with real agents and Raft. The connections between
members are tested in `tests/virtual/test_key_renewal.py`.
"""

from __future__ import annotations

import asyncio
import ssl
from contextlib import suppress
from datetime import UTC, datetime

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

import gossip
from gossip._tls import ca_rotation
from gossip._tls.ca import CertificateAuthority, to_pem
from gossip._tls.service_contexts import Identity
from gossip._tls.spiffe import ServiceName
from gossip.catalog.intentions import Intention, _MemberStore, records_of
from gossip.mesh.agent_client import AgentClient
from gossip.mesh.errors import AgentError
from gossip.rpc import Client, NoAgentError
from tests.support.catalog_nodes import node
from tests.support.certificates import certificate
from tests.support.mesh_pool import call, exchanged, program, proxy, rule
from tests.support.signing_agents import LEAF, NEXT, POOL, REGISTER, ROOTS, SERVICE, secret
from tests.support.snapshots import command
from tests.support.waiting import until
from tests.support.wan_agents import LOOPBACK, patience  # noqa: F401

from .restartable_agent import RestartableAgent

pytestmark = pytest.mark.sockets(runs=1)

THREE_ROUNDS = (SERVICE, NEXT), (NEXT, SERVICE), (NEXT,)
DENIAL = Intention("web", "db", False)


async def joins(member, key):
    keys = [key, member.keyring.primary]  # sends with the first, and can read the reply
    async with node(f"visitor-{key.hex()[:4]}", key=keys, label=member.config.label) as visitor:
        with suppress(gossip.JoinError):
            await visitor.join(str(member.address))
        return len(visitor.alive()) > 1


async def rotate(agent):
    await agent.node.keys.install(NEXT)
    await agent.node.keys.use(NEXT)
    await agent.node.keys.remove(POOL)


@pytest.mark.parametrize("has_keyring_file", [False, True])
async def test_the_pools_key(tmp_path, has_keyring_file):
    more = {"keyring_file": tmp_path / "ring"} if has_keyring_file else {}
    async with RestartableAgent(tmp_path, key_file=secret(tmp_path, "key", POOL), **more) as a:
        await rotate(a)
        await a.reload()  # with the old file, as under systemd
        assert not await joins(a.node, POOL)
        secret(tmp_path, "key", NEXT)
        async for when in a.now_and_after_reload_and_restart():
            assert not await joins(a.node, POOL), when
        assert await joins(a.node, NEXT)


async def test_the_pools_key_after_a_theft(tmp_path, caplog):
    files = {"key_file": secret(tmp_path, "key", POOL), "keyring_file": tmp_path / "ring"}
    async with RestartableAgent(tmp_path, **files) as a:
        await a.restart()
        assert "key is ignored" not in caplog.text
        secret(tmp_path, "key", NEXT)
        await a.restart()
        assert await joins(a.node, POOL)
        secret(tmp_path, "ring", NEXT)
        await a.restart()
        async for when in a.now_and_after_reload_and_restart():
            assert not await joins(a.node, POOL), when
        assert await joins(a.node, NEXT)
        assert caplog.text.count("key is ignored") == 1


@pytest.mark.sockets
async def test_the_rpc_key(tmp_path):
    def client(key):
        return Client(str(a.address("rpc_addr")), auth_key=key)

    file = secret(tmp_path, "rpc", "old")
    async with RestartableAgent(tmp_path, rpc_addr=LOOPBACK, rpc_auth_file=file) as a:
        async with client("old") as idle, client("old") as listener, client("old") as operator:
            events = await listener.events("user")
            await operator.ask("reload")
            assert await idle.members()
            secret(tmp_path, "rpc", "new")
            await operator.ask("reload")
            for request in events.__anext__, idle.members, operator.members:
                with pytest.raises(NoAgentError):
                    await request()
        async for _ in a.now_and_after_reload_and_restart():
            with pytest.raises(gossip.GossipError, match=r"(?i)key|token"):
                await client("old").connect()
            async with client("new") as current:
                assert await current.members()


def token_files(folder, **tokens):
    """The settings for a full token, a read token and one of `db`. None omits a token."""
    tokens = {"full": "full", "read": "read", "db": "db"} | tokens
    files = {kind: token and secret(folder, kind, token) for kind, token in tokens.items()}
    settings = {
        "http_token_file": files["full"],
        "http_read_token_file": files["read"],
        "http_service_token_file": files["db"] and [f"db={files['db']}"],
    }
    return {name: value for name, value in settings.items() if value}


@pytest.mark.parametrize("new", ["new", None])
@pytest.mark.parametrize(("old", "kept"), [("full", "db"), ("read", "full"), ("db", "full")])
async def test_a_token(tmp_path, old, kept, new):
    async with RestartableAgent(tmp_path, **token_files(tmp_path)) as a:
        index = (await a.ask("health/service/db", X_Consul_Token=old)).index
        path = f"health/service/db?index={index}"
        watches = asyncio.gather(a.status(old, path), a.status(kept, path))
        await until(lambda: len(a.context.servers["http"].api._waits) == 2)
        a.configure(**token_files(tmp_path, **{old: new}))
        await a.reload()
        assert (await a.ask(REGISTER, {"Name": "db"}, X_Consul_Token=kept)).status == 200
        assert await watches == [403, 200]
        async for when in a.now_and_after_reload_and_restart():
            assert (await a.status(old), await a.status(new or kept)) == (403, 200), when


@pytest.mark.parametrize("kind", ["full", "read", "db"])
async def test_a_token_in_three_rounds(tmp_path, kind):
    old, new = map(gossip.encode_key, (SERVICE, NEXT))
    async with RestartableAgent(tmp_path, **token_files(tmp_path, **{kind: old})) as a:
        client = AgentClient(str(a.address("http")), tmp_path / kind)
        for tokens, of_old in zip(THREE_ROUNDS, (200, 200, 403), strict=True):
            secret(tmp_path, kind, *tokens)
            await a.reload()
            assert (await a.status(old), await a.status(new)) == (of_old, 200)
            assert (await a.status(new, "operator/keyring") == 403) == (kind != "full")
            await asyncio.gather(*(client.request("agent/self") for _ in range(3)))
        secret(tmp_path, kind, "unknown")
        await client.request("agent/self")  # it reads the file only after a refusal
        async for when in a.now_and_after_reload_and_restart():
            assert await a.status(old) == 403, when


async def test_our_clients_send_the_first_token_of_a_pair(tmp_path):
    """In the first round, other agents do not know the second token yet."""
    async with RestartableAgent(tmp_path, http_token_file=secret(tmp_path, "full", SERVICE)) as a:
        address, pair = str(a.address("http")), secret(tmp_path, "pair", SERVICE, NEXT)
        await AgentClient(address, pair).request("agent/self")
        for words in ("snapshot", "save", tmp_path / "snap"), ("intention", "list"):
            words = *words, "--http", address
            assert (await command(*words)).exit_code == 1
            assert (await command(*words, "--token-file", pair)).exit_code == 0
            variables = {"GOSSIP_HTTP_TOKEN": pair.read_text()}
            assert (await command(*words, env=variables)).exit_code == 0
        store = _MemberStore(a.node, f"http://{address}", pair)
        [record] = records_of([DENIAL]).items()
        pair.write_text(text := pair.read_text(), "utf-8-sig")
        await asyncio.to_thread(store._write_via_agent, *record)
        pair.write_text(text, "utf-16")
        with pytest.raises(gossip.StateError, match="pair is not UTF-8; save the file as UTF-8"):
            await asyncio.to_thread(store._write_via_agent, *record)
        pair.write_text("x" * (2 << 20))
        with pytest.raises(gossip.StateError, match="far too large"):
            await asyncio.to_thread(store._write_via_agent, *record)
        with pytest.raises(AgentError, match="not known"):
            await AgentClient(address, secret(tmp_path, "pair", NEXT, SERVICE)).request(
                "agent/self"
            )


@pytest.mark.parametrize(
    ("lines", "error"),
    [
        (("# a heading", NEXT), "must hold one line, the secret, or two tokens"),
        ((NEXT, SERVICE), "must not be one of the other tokens"),
    ],
)
async def test_a_line_that_would_open_access_fails_the_reload(tmp_path, caplog, lines, error):
    async with RestartableAgent(tmp_path, **token_files(tmp_path, db=SERVICE)) as a:
        secret(tmp_path, "full", *lines)
        await a._agent.reload()
        assert error in caplog.text
        tokens = "full", "# a heading", *map(gossip.encode_key, (NEXT, SERVICE))
        assert [await a.status(each, "catalog/nodes") for each in tokens] == [200, 403, 403, 403]


@pytest.mark.sockets
async def test_the_https_certificate(tmp_path):
    def connect(trusted):
        tls = ssl.create_default_context(cadata=trusted.partition("-----BEGIN PRIVATE")[0])
        return call(asyncio.open_connection(*a.address("http"), ssl=tls, server_hostname="a"))

    # Clients prefer the type of the old key, so a server that still has that key would use it.
    old = certificate().decode()
    new = certificate(key=rsa.generate_private_key(65537, 2048)).decode()
    async with RestartableAgent(tmp_path, http_cert_file=secret(tmp_path, "pem", old)) as a:
        async with connect(old) as (reader, writer):
            secret(tmp_path, "pem", new)
            await a.reload()
            writer.write(b"GET /ready HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert b" 200 " in await reader.readline()
        async for _ in a.now_and_after_reload_and_restart():
            async with connect(new):
                pass


async def certificate_of_web(agent):
    leaf = (await agent.ask(LEAF + "web")).json
    return leaf["CertPEM"], leaf["PrivateKeyPEM"]


async def connect_to_db(agent, leaf):
    roots = "".join(each["RootCert"] for each in (await agent.ask(ROOTS)).json["Roots"])
    tls = Identity(ServiceName("web", "dc1"), *leaf, roots).context(server=False)
    [db] = (await agent.ask("health/connect/db")).json
    return await asyncio.open_connection("127.0.0.1", db["Service"]["Port"], ssl=tls)


async def can_call(agent, leaf):
    with suppress(OSError):
        async with call(connect_to_db(agent, leaf)) as streams:
            return await exchanged(streams) == b"x"
    return False


async def ends_new_calls_only(agent, replace):
    """Checks that `replace` makes a certificate useless, except for a call that is open."""
    await rule(agent, "allow")

    async def only_the_new_one_works():
        new = await certificate_of_web(agent)
        return await can_call(agent, new) and not await can_call(agent, old)

    old = await certificate_of_web(agent)
    async with program() as local:
        async with proxy(agent, "db", local=local), call(connect_to_db(agent, old)) as streams:
            assert await exchanged(streams) == b"x"
            await replace()
            await until(only_the_new_one_works, every=0.1)
            assert await exchanged(streams) == b"x"
        async for when in agent.now_and_after_reload_and_restart():
            await rule(agent, "allow")  # the agent has no data_dir
            async with proxy(agent, "db", local=local):
                assert await only_the_new_one_works(), when


async def test_the_service_key(tmp_path, monkeypatch):
    async def replace():
        for keys in THREE_ROUNDS:
            secret(tmp_path, "service", *keys)
            await a.reload()

    monkeypatch.setattr(ca_rotation, "REMOVED_KEY_GRACE_SECONDS", 0)
    file = secret(tmp_path, "service", SERVICE)
    async with RestartableAgent(tmp_path, service_key_file=file) as a:
        await ends_new_calls_only(a, replace)


async def test_a_certificate_that_the_pools_key_has_signed(tmp_path, monkeypatch):
    async def replace():
        await rotate(a)
        secret(tmp_path, "key", NEXT)

    monkeypatch.setattr(ca_rotation, "REMOVED_KEY_GRACE_SECONDS", 0)
    async with RestartableAgent(tmp_path, key_file=secret(tmp_path, "key", POOL)) as a:
        await ends_new_calls_only(a, replace)


async def test_a_certificate_of_another_authority(tmp_path):
    def issue(key):
        authority, files = CertificateAuthority(key, "dc1"), []
        for name in "web", "db":
            leaf = authority.issue(name, datetime.now(UTC))
            files.append(f"{name}={secret(tmp_path, name, leaf.certificate, leaf.private)}")
        roots = secret(tmp_path, "roots", to_pem(authority.root))
        return {"service_roots_file": roots, "service_cert_file": files}

    async def replace():
        old = await certificate_of_web(a)
        issue(SERVICE)
        await a.reload()
        assert await certificate_of_web(a) != old
        assert await can_call(a, old)  # its root is still trusted
        issue(NEXT)
        await a.reload()

    async with RestartableAgent(tmp_path, **issue(SERVICE)) as a:
        await ends_new_calls_only(a, replace)


async def test_the_gateways_key(tmp_path):
    file = secret(tmp_path, "wan", SERVICE)
    async with RestartableAgent(tmp_path, wan=LOOPBACK, wan_key_file=file) as a:
        for keys in THREE_ROUNDS:
            secret(tmp_path, "wan", *keys)
            await a.reload()
            assert SERVICE in a.context.forwarder.node.keyring
            await a.restart()
        async for when in a.now_and_after_reload_and_restart():
            assert not await joins(a.context.forwarder.node, SERVICE), when
        assert await joins(a.context.forwarder.node, NEXT)
