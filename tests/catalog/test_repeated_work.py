"""Checks and writes do not repeat work whose result cannot have changed."""

from __future__ import annotations

import asyncio
import ssl
import subprocess
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace

import h2.config
import h2.connection
import pytest

from gossip._serf.tags import encode_tags
from gossip.catalog import Health, alias_check, kv
from gossip.catalog.grpc_health import Server, ping_http2
from gossip.catalog.records import CHECK, SERVICE
from tests.support.call_counts import python_calls
from tests.support.certificates import certificate
from tests.support.waiting import until

from .rows import catalog, check, member, service


@pytest.fixture
def loads(monkeypatch, tmp_path):
    """Lists each load of the system's CAs, which are `ca.pem` and the folder `cas`."""
    (tmp_path / "cas").mkdir()
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    monkeypatch.setenv("SSL_CERT_DIR", f"{tmp_path / 'missing'}:{tmp_path / 'cas'}")
    loaded, create = [], ssl.create_default_context
    monkeypatch.setattr(ssl, "create_default_context", lambda: loaded.append(1) or create())
    return loaded


@asynccontextmanager
async def tls_server(folder):
    """Yields a function that says whether a check passes. The certificate is in `server.pem`."""

    async def serve(reader, writer):
        connection = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False))
        connection.initiate_connection()
        with suppress(OSError):
            while data := await reader.read(65536):
                connection.receive_data(data)
                writer.write(connection.data_to_send())
        writer.close()

    async def passes(verify=True):
        try:
            return (await ping_http2(Server(address, True, verify, "a")))[0] is Health.PASSING
        except ssl.SSLCertVerificationError:
            return False

    tasks = len(asyncio.all_tasks())
    (folder / "server.pem").write_bytes(certificate("a"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "server.pem")
    async with await asyncio.start_server(serve, "127.0.0.1", 0, ssl=context) as server:
        address = "{}:{}".format(*server.sockets[0].getsockname())
        yield passes
        await until(lambda: len(asyncio.all_tasks()) == tasks)  # all connections have ended


async def test_probes_with_tls_load_the_cas_once(loads, tmp_path):
    async with tls_server(tmp_path) as passes:
        (tmp_path / "ca.pem").write_bytes((tmp_path / "server.pem").read_bytes())
        assert await passes()
        assert await passes(verify=False)
        loads.clear()
        assert all([await passes(verify) for verify in [True, False] * 3])
    assert not loads


@pytest.mark.parametrize("place", ["file", "folder"])
async def test_a_probe_follows_a_changed_ca_beside_one_that_skips_verification(
    place, loads, tmp_path
):
    async with tls_server(tmp_path) as passes:
        trusted = (tmp_path / "server.pem").read_bytes()
        file = tmp_path / ("ca.pem" if place == "file" else "linked.pem")
        if place == "folder":
            command = ["openssl", "x509", "-hash", "-noout"]
            hashed = subprocess.check_output(command, input=trusted).decode().strip()
            (tmp_path / "cas" / f"{hashed}.0").symlink_to(file)
        for content in None, trusted, certificate("another"), trusted, None:
            if content:
                file.write_bytes(content)
            else:
                file.unlink(missing_ok=True)
            assert await passes(verify=False)
            assert await passes() == (content == trusted)


def with_services(count):
    found = catalog("a")
    for name in map(str, range(count)):
        found.learn(SERVICE, service("a", name))
        found.learn(CHECK, check("a", f"of-{name}", Health.PASSING, of=name))
    return found


def test_an_alias_costs_the_same_beside_many_other_checks():
    def calls(count):
        found = with_services(count)
        with python_calls() as called:
            alias_check._target_health(found, "a", "0")
        return len(called)

    assert calls(100) == calls(2)


def test_an_alias_follows_its_service_and_its_node_but_no_other_service():
    found = with_services(2)

    def health(target):
        return alias_check._target_health(found, "a", target)

    found.learn(CHECK, check("a", "of-1", Health.CRITICAL, of="1"))
    assert health("1") == (Health.CRITICAL, "of-1: ")
    assert health("0") == health("") == (Health.PASSING, "All checks pass")
    for id in "z-disk", "_node_maintenance":
        found.learn(CHECK, check("a", id, Health.CRITICAL))
    assert health("0") == health("") == (Health.CRITICAL, "_node_maintenance: ; z-disk: ")
    assert health("1") == (Health.CRITICAL, "_node_maintenance: ; of-1: ; z-disk: ")


def test_a_write_decodes_only_the_tags_that_may_name_a_raft_group():
    members = [member(str(number), meta=encode_tags({"zone": "1"})) for number in range(20)]
    members.append(member("alike", meta=encode_tags({"note": kv.GROUP_TAG})))
    node = SimpleNamespace(members=lambda: members)
    with python_calls() as called:
        assert not kv.uses_raft(node)
    assert called.count("internal_tags") == 1
    members.append(member("voter", meta=encode_tags({kv.GROUP_TAG: f"1 {'a1' * 8} -"})))
    assert kv.uses_raft(node)
