"""A check's registration, or a thread, does the slow work, so that no probe blocks the loop."""

import asyncio
import ssl
import subprocess
import sys

import pytest

from gossip.catalog import HTTP, Health
from gossip.catalog.check_cas import https_verification
from tests.support.certificates import certificate

PROGRAM = """
import asyncio, contextlib, ssl, sys
import gossip
from gossip.catalog import GRPC, HTTP, H2Ping, Services

async def main():
    target = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1")
    address = "127.0.0.1:%d" % target.sockets[0].getsockname()[1]
    check = {check}
    async with gossip.Node(bind="127.0.0.1:0", state=True) as node, Services(node) as services:
        await services.register("web", port=80, check=check)
        known = set(sys.modules)
        ssl.SSLContext.load_default_certs = lambda *_: print("CAs")
        with contextlib.suppress(Exception):  # a probe that fails has loaded as much
            await check.look()
        packages = {{name.partition(".")[0] for name in sys.modules.keys() - known}}
        print(*packages - sys.stdlib_module_names, end="")

asyncio.run(main())
"""


@pytest.mark.parametrize(
    ("library", "check"),
    [
        ("aiohttp", "HTTP(f'https://{address}/', verify=False)"),
        ("h2", "GRPC(address, tls=True)"),
        pytest.param("h2", "H2Ping(address)", marks=pytest.mark.slow),
    ],
)
def test_the_first_probe_loads_no_library_and_no_ca(library, check):
    pytest.importorskip(library)
    command = [sys.executable, "-c", PROGRAM.format(check=check)]
    assert subprocess.check_output(command, text=True, timeout=60) == ""


MANY_CHECKS = """
import asyncio, ssl, threading
import aiohttp, gossip
from gossip.catalog import HTTP, Services, check_cas

def note(what):
    print(what, "on the loop" if threading.current_thread() is threading.main_thread() else "aside")

async def main():
    probed = asyncio.Event()
    target = await asyncio.start_server(lambda _, it: (probed.set(), it.close()), "127.0.0.1")
    check = HTTP("https://127.0.0.1:%d/" % target.sockets[0].getsockname()[1], interval=1)
    ssl.SSLContext.load_default_certs = lambda *_: note("load")
    check_cas.ca_file_versions = lambda: note("look") or ()
    async with gossip.Node(bind="127.0.0.1:0", state=True) as node, Services(node) as services:
        for number in range(5):
            await services.register(f"web-{number}", port=80, check=check)
        await probed.wait()

asyncio.run(main())
"""


def test_http_checks_load_the_cas_once_and_in_a_thread():
    pytest.importorskip("aiohttp")
    output = subprocess.check_output([sys.executable, "-c", MANY_CHECKS], text=True, timeout=60)
    assert output.splitlines() == ["look aside", "load aside", "look on the loop"]


LATE_CA = """
import asyncio, os, ssl, sys
import gossip
from gossip.catalog import HTTP, Services

async def answer(reader, writer):
    await reader.readline()
    writer.write(b"HTTP/1.0 204 No Content\\r\\n\\r\\n")

async def main():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(sys.argv[1])
    target = await asyncio.start_server(answer, "127.0.0.1", ssl=context)
    check = HTTP("https://127.0.0.1:%d/" % target.sockets[0].getsockname()[1], server_name="a")
    async with gossip.Node(bind="127.0.0.1:0", state=True) as node, Services(node) as services:
        await services.register("web", port=80, check=check)
        os.environ["SSL_CERT_FILE"] = sys.argv[1]
        print((await check.look())[0], end="")

asyncio.run(main())
"""


def test_https_trusts_a_ca_that_is_installed_between_the_registration_and_the_probe(tmp_path):
    pytest.importorskip("aiohttp")
    (file := tmp_path / "both.pem").write_bytes(certificate("a"))
    command = [sys.executable, "-c", LATE_CA, file]
    assert subprocess.check_output(command, text=True, timeout=60) == "passing"


@pytest.mark.sockets
@pytest.mark.parametrize("scheme", ["https", "http"])
async def test_a_ca_without_key_usage_is_trusted_also_after_a_redirect(
    tmp_path, monkeypatch, request, scheme
):
    def strict_as_since_python_3_13():
        context = create()
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    async def answer(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        status = "200 OK" if writer.get_extra_info("sslcontext") else "302 Found"
        writer.write(f"HTTP/1.0 {status}\r\nLocation: {urls['https']}\r\n\r\n".encode())
        writer.close()

    pytest.importorskip("aiohttp")
    subprocess.run(["sh", "-ec", PLAIN_CA], cwd=tmp_path, check=True, capture_output=True)
    context, create = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.create_default_context
    context.load_cert_chain(tmp_path / "web.pem", tmp_path / "web.key")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    monkeypatch.setattr(ssl, "create_default_context", strict_as_since_python_3_13)
    https_verification.cache_clear()
    request.addfinalizer(https_verification.cache_clear)
    async with (
        await asyncio.start_server(answer, "127.0.0.1", ssl=context) as secure,
        await asyncio.start_server(answer, "127.0.0.1") as plain,
    ):
        servers = {"https": secure, "http": plain}
        urls = {k: f"{k}://127.0.0.1:{v.sockets[0].getsockname()[1]}/" for k, v in servers.items()}
        health, output = await HTTP(urls[scheme]).look()
        assert health is Health.PASSING, output


PLAIN_CA = """
new="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
openssl req -x509 $new -subj /CN=ca -keyout ca.key -out ca.pem
openssl req -x509 $new -subj /CN=web -keyout web.key -out web.pem -CA ca.pem -CAkey ca.key \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:false
"""


@pytest.mark.sockets
async def test_https_uses_a_context_that_is_given_as_verify(tmp_path):
    async def answer(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.0 204 No Content\r\n\r\n")
        writer.close()

    pytest.importorskip("aiohttp")
    (file := tmp_path / "both.pem").write_bytes(certificate("a"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(file)
    async with await asyncio.start_server(answer, "127.0.0.1", ssl=context) as target:
        url = f"https://127.0.0.1:{target.sockets[0].getsockname()[1]}/"
        check = HTTP(url, server_name="a", verify=ssl.create_default_context(cafile=file))
        assert (await check.look())[0] is Health.PASSING
