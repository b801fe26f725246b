"""Who may send commands: without a key, root and the server's user."""

import asyncio
import errno
import pwd
import socket
from functools import partial

import pytest

import gossip
from gossip.rpc import Client, Server
from tests.support.nodes import serf_node
from tests.support.users import NOBODY, connection_of, lookups_failing, needs_root

pytestmark = pytest.mark.sockets(runs=1)


async def members(server, key=""):
    async with Client(f"127.0.0.1:{server.address.port}", auth_key=key) as client:
        return len(await client.members())


@needs_root
async def test_another_user_needs_the_key(monkeypatch, caplog):
    def as_nobody(open_connection, *address, **options):
        return open_connection(sock=connection_of(NOBODY, server.address))

    refusal = f"the user {pwd.getpwuid(NOBODY).pw_name} may not send commands"
    async with serf_node("a") as a, Server(a, "127.0.0.1:0") as server:
        assert await members(server) == 1
        monkeypatch.setattr(asyncio, "open_connection", partial(as_nobody, asyncio.open_connection))
        for key in "", "any":
            with pytest.raises(gossip.RequestError, match=f"{refusal}.*--rpc-auth-file"):
                await members(server, key)
        assert caplog.text.count(refusal) == 1
        assert [each.code for each in a.problems()] == ["user"]
        server.replace_key("key")
        assert (await members(server, "key"), a.problems()) == (1, ())


@needs_root
async def test_a_probe_of_the_port_is_no_problem(caplog):
    async with serf_node("a") as a, Server(a, "127.0.0.1:0") as server:
        socket.create_connection(server.address).close()  # so it has no user at the accept
        with connection_of(NOBODY, server.address):
            assert await members(server) == 1
        assert (a.problems(), "may not send" in caplog.text) == ((), False)


async def test_where_netlink_is_forbidden_only_a_server_with_a_key_starts():
    async with serf_node("a") as a:
        with lookups_failing(errno.EAFNOSUPPORT):
            with pytest.raises(gossip.ConfigError, match=r"AF_NETLINK.*rpc_auth_file"):
                await Server(a, "127.0.0.1:0").start()
            async with Server(a, "127.0.0.1:0", auth_key="key") as server:
                assert await members(server, "key") == 1


async def test_a_client_without_a_known_user_is_told_the_causes_and_not_to_use_sudo(monkeypatch):
    monkeypatch.setattr("gossip._io.local_users.find_socket_owner", lambda _: None)
    async with serf_node("a") as a, Server(a, "127.0.0.1:0") as server:
        with pytest.raises(gossip.RequestError, match=r"MASQUERADE.*--rpc-auth-file") as refusal:
            await members(server)
    assert "sudo" not in str(refusal.value)


async def test_a_removed_key_stops_commands_until_there_is_one_again():
    async with serf_node("a") as a, Server(a, "127.0.0.1:0", auth_key="old") as server:
        server.replace_key("")
        server.replace_key("")
        for key in "", "old":
            with pytest.raises(gossip.RequestError, match="was removed, so restart"):
                await members(server, key)
        server.replace_key("new")
        assert await members(server, "new") == 1


async def test_other_machines_cannot_guess_the_key():
    async with serf_node("a") as a:
        with pytest.raises(gossip.ArgumentError, match="key of the RPC has fewer than 16"):
            Server(a, "0.0.0.0:0", auth_key="x" * 15)
        async with Server(a, "0.0.0.0:0", auth_key="x" * 16) as server:
            with pytest.raises(gossip.ArgumentError, match="gossip keygen"):
                server.replace_key("<no value>")
            assert await members(server, "x" * 16) == 1
