"""Kubeconfigs and certificates that kubectl accepts, at a small HTTPS server."""

import asyncio
import datetime
import json
import ssl
from base64 import b64decode, b64encode
from contextlib import asynccontextmanager

import httpx2
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from gossip.agent.kubernetes import credentials
from gossip.agent.kubernetes.credentials import CredentialsError, check, connect
from tests.support.waiting import SECONDS_MAX, until

pytestmark = pytest.mark.sockets(runs=1)

VERSION = "client.authentication.k8s.io/v1"
CLUSTER = {"certificate-authority": "ca.pem", "tls-server-name": "api"}


def issue(name, issuer=None, *, is_ca=False):
    """Returns a name, a key and a certificate, which has no key usage and no key identifiers."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.UTC)
    signer, signing_key, *_ = issuer or (name, key)
    names = [x509.Name.from_rfc4514_string(f"CN={each}") for each in (signer, name)]
    day = datetime.timedelta(1)
    builder = x509.CertificateBuilder(*names, key.public_key(), 1, now - day, now + day)
    builder = builder.add_extension(x509.BasicConstraints(is_ca, None), True)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), False)
    certificate = builder.sign(signing_key, hashes.SHA256())
    return name, key, certificate.public_bytes(serialization.Encoding.PEM).decode()


def pem_of(key):
    formats = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    return key.private_bytes(*formats, serialization.NoEncryption()).decode()


class Api:
    """Answers with the client's Authorization header and the name in its certificate."""

    def __init__(self, folder):
        self.folder, self.ca = folder, issue("ca", issue("root", is_ca=True), is_ca=True)
        _, key, certificate = issue("api", self.ca)
        (folder / "ca.pem").write_text(self.ca[2])
        (folder / "api.pem").write_text(certificate + pem_of(key))

    async def _answer(self, reader, writer):
        lines = (await reader.readuntil(b"\r\n\r\n")).decode().split("\r\n")
        seen = [line.partition(": ")[2] for line in lines if line.startswith("Authorization")]
        seen += [x[0][1] for x in (writer.get_extra_info("peercert") or {}).get("subject", ())]
        body = json.dumps(seen)
        writer.write(f"HTTP/1.1 200 OK\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        writer.close()

    @asynccontextmanager
    async def _serving(self):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.folder / "api.pem")
        tls.load_verify_locations(cadata=self.ca[2])
        tls.verify_mode, tls.verify_flags = ssl.CERT_OPTIONAL, ssl.VERIFY_X509_PARTIAL_CHAIN
        async with await asyncio.start_server(self._answer, "127.0.0.1", 0, ssl=tls) as server:
            try:
                yield f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            finally:  # the server's side of a failed handshake ends a little later
                await until(lambda: len(asyncio.all_tasks()) == 1)

    async def sees(self, user, **cluster):
        async with self._serving() as url:
            config = {
                "current-context": "c",
                "contexts": [{"name": "c", "context": {"cluster": "c", "user": user and "u"}}],
                "clusters": [{"name": "c", "cluster": {"server": url, **CLUSTER, **cluster}}],
                "users": user and [{"name": "unused", "user": None}, {"name": "u", "user": user}],
            }
            (self.folder / "config").write_text(json.dumps(config))
            check(self.folder / "config")
            client = await connect(self.folder / "config", httpx2.Timeout(SECONDS_MAX))
            async with client:
                return (await client.get("api")).json()

    def plugin(self, script, **fields):
        file = self.folder / "plugin"
        file.write_text(f"#!/bin/sh\n{script}\n")
        file.chmod(0o700)
        return {"exec": {"apiVersion": VERSION, "command": "./plugin", **fields}}


@pytest.fixture
def api(tmp_path, monkeypatch):
    def as_in_python_3_13(*arguments, create=ssl.create_default_context, **more):
        context = create(*arguments, **more)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", as_in_python_3_13)
    return Api(tmp_path)


async def test_a_ca_without_key_usage_is_accepted_and_the_server_is_still_verified(api):
    assert await api.sees({"token": "secret"}) == ["Bearer secret"]
    with pytest.raises(httpx2.ConnectError, match="mismatch"):
        await api.sees({"token": "secret"}, **{"tls-server-name": "other"})
    (api.folder / "ca.pem").write_text(issue("ca", is_ca=True)[2])
    with pytest.raises(httpx2.ConnectError, match="CERTIFICATE_VERIFY_FAILED"):
        await api.sees({"token": "secret"})


async def test_a_token_file_is_relative_to_the_kubeconfig(api):
    (api.folder / "token").write_text("secret\n")
    assert await api.sees({"tokenFile": "token", "token": ""}) == ["Bearer secret"]


async def test_a_context_needs_no_user(api):
    assert await api.sees(None) == []


async def test_requests_go_through_the_proxy_of_the_cluster(api):
    asked = asyncio.get_running_loop().create_future()

    async def refuse(reader, writer):
        asked.set_result(await reader.readuntil(b"\r\n\r\n"))
        writer.write(b"HTTP/1.1 403 Forbidden\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(refuse, "127.0.0.1", 0) as proxy:
        url = f"http://127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
        with pytest.raises(httpx2.ProxyError):
            await api.sees(None, **{"proxy-url": url})
    assert asked.result().startswith(b"CONNECT 127.0.0.1:")


async def test_a_plugin_gets_its_arguments_variables_and_the_cluster(api):
    user = api.plugin(
        """printf %s "$KUBERNETES_EXEC_INFO" > "$0.json"
        printf '{"status": {"token": "%s"}}' "$1$END" """,
        args=["sec"],
        env=[{"name": "END", "value": "ret"}],
        provideClusterInfo=True,
    )
    extension = {"name": "client.authentication.k8s.io/exec", "extension": {"audience": "a"}}
    assert await api.sees(user, extensions=[extension]) == ["Bearer secret"]
    request = json.loads((api.folder / "plugin.json").read_text())
    cluster = request["spec"]["cluster"]
    assert (request["apiVersion"], request["spec"]["interactive"]) == (VERSION, False)
    assert b64decode(cluster["certificate-authority-data"]).decode() == api.ca[2]
    assert cluster["config"] == {"audience": "a"}


async def test_a_plugin_may_print_a_certificate(api):
    _, key, certificate = issue("agent", api.ca)
    status = {"clientCertificateData": certificate, "clientKeyData": pem_of(key)}
    user = api.plugin('printf %s "$1"', args=[json.dumps({"status": status})])
    assert await api.sees(user) == ["agent"]


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("echo log in first >&2; exit 3", "exited with 3: log in first"),
        ("echo secret", "printed no token or certificate"),
        ("exec yes", "printed more than 1048576 bytes"),
        ("exec sleep 100", "took more than 0.01 s"),
    ],
)
async def test_a_plugin_that_fails_is_named(api, monkeypatch, script, reason):
    if "took" in reason:
        monkeypatch.setattr(credentials, "PLUGIN_SECONDS", 0.01)
    with pytest.raises(CredentialsError, match=f"/plugin {reason}$"):
        await api.sees(api.plugin(script))


def test_a_kubeconfig_that_cannot_be_used_is_named_but_not_quoted(tmp_path):
    file = tmp_path / "config"
    with pytest.raises(CredentialsError, match=f"{file} not found"):
        check(file)
    file.write_text("token: secret: [")
    with pytest.raises(CredentialsError, match=r"mapping values are not allowed here$"):
        check(file)
    file.write_text("clusters: []")
    with pytest.raises(CredentialsError, match="'contexts' is missing"):
        check(file)


def test_the_digest_of_a_ca_is_the_same_in_a_file_and_in_a_kubeconfig(tmp_path):
    def digest(field, value):
        config = {
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "c"}}],
            "clusters": [{"name": "c", "cluster": {"server": "https://127.0.0.1", field: value}}],
        }
        (tmp_path / "config").write_text(json.dumps(config))
        return credentials.ca_digest(tmp_path / "config")

    own, other = (issue("ca", is_ca=True)[2].encode() for _ in range(2))
    (tmp_path / "ca.pem").write_bytes(own)
    from_file = digest("certificate-authority", "ca.pem")
    assert digest("certificate-authority-data", b64encode(own.strip()).decode()) == from_file
    assert digest("certificate-authority-data", b64encode(other).decode()) != from_file
