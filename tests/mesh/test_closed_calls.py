"""What happens to the data and the descriptors of a call that its program has closed."""

from __future__ import annotations

import asyncio
import os
import queue
import socket
import sys
import threading
from contextlib import contextmanager, nullcontext, suppress
from types import SimpleNamespace

import pytest

import gossip
from gossip.catalog.blocking import Services
from gossip.cli import connect
from gossip.mesh import Mesh, blocking, native, outbound_calls, relay
from gossip.mesh.agent_client import AgentClient
from gossip.mesh.outbound_calls import OutboundCalls
from gossip.mesh.proxy import Proxy, ProxyConfig, Upstream
from gossip.sim import World
from tests.mesh.helpers import logged
from tests.support.catalog_nodes import SECONDS_MAX
from tests.support.mesh_pool import KEY, agent, allow_all, program, proxy, services, url_of
from tests.support.nodes import blocking_node, own_loopback
from tests.support.waiting import fault_lasts, until

WARNING = "resets calls whose data has not all arrived"


@pytest.fixture(autouse=True)
def _no_grace(monkeypatch):
    monkeypatch.setattr(native, "CLOSING_SECONDS", 0.01)
    monkeypatch.setattr(connect, "GRACE_SECONDS", 0.01)


@pytest.fixture
def archive(monkeypatch):
    """A service that reads nothing until `may_read` is set, and then reports how much it got."""
    found = SimpleNamespace(may_read=threading.Event(), sizes=queue.Queue())
    monkeypatch.setattr(blocking, "has_had_signal", lambda: False)  # other tests send signals

    def handle(sock):
        found.may_read.wait()
        found.sizes.put(sum(map(len, iter(lambda: sock.recv(1 << 20), b""))))

    with (
        blocking_node("a", state=True, key=KEY) as node,
        Services(allow_all(node)) as found.services,
        blocking.Mesh(found.services, "archive") as mesh,
    ):
        mesh.serve(handle)
        try:
            yield found
        finally:
            found.may_read.set()


@pytest.fixture
def waits(monkeypatch):
    """Is set when a caller waits for the data of its closed calls."""
    event = threading.Event()

    def deliver(calls, owner, may_wait, deliver=OutboundCalls.deliver):
        def note_wait():
            if answer := may_wait():
                event.set()
            return answer

        return deliver(calls, owner, note_wait)

    monkeypatch.setattr(OutboundCalls, "deliver", deliver)
    return event


def fill(sock):
    """Writes until all buffers on the way are full. Returns the number of bytes."""
    size = 0
    sock.settimeout(0.1)
    with suppress(TimeoutError):
        while True:
            size += sock.send(bytes(1 << 20))
    return size


@contextmanager
def forked_child():
    reading, writing = os.pipe()
    if (child := os.fork()) == 0:
        os.close(writing)
        os.read(reading, 1)
        os._exit(0)
    try:
        yield
    finally:
        os.close(writing)
        os.close(reading)
        os.waitpid(child, 0)


# The end of a caller.


@pytest.mark.parametrize("form", ["close", "garbage", "exit"])
@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_a_blocking_mesh_delivers_the_data_of_a_closed_socket(archive, waits, form, caplog):
    archive.may_read = waits
    with suppress(SystemExit), blocking.Mesh(archive.services, "job") as mesh:
        if form == "garbage":
            size = fill(mesh.connect("archive"))
        else:
            with mesh.connect("archive") as sock:
                size = fill(sock)
        if form == "exit":
            sys.exit(0)
    assert waits.is_set()
    assert archive.sizes.get(timeout=SECONDS_MAX) == size
    assert not logged(caplog, WARNING)


@pytest.mark.parametrize("reason", ["exception", "exit code", "signal", "timeout"])
def test_a_blocking_mesh_that_must_hurry_warns_instead(archive, waits, reason, monkeypatch, caplog):
    with suppress(ValueError, SystemExit), blocking.Mesh(archive.services, "job") as mesh:
        with mesh.connect("archive") as sock:
            fill(sock)
        if reason == "exception":
            raise ValueError
        if reason == "exit code":
            sys.exit(1)
        if reason == "signal":
            monkeypatch.setattr(blocking, "has_had_signal", lambda: True)
        else:
            mesh.close(timeout=SECONDS_MAX)
    assert not waits.is_set()
    assert logged(caplog, WARNING) == 1


def test_a_blocking_mesh_closes_and_raises_if_an_upload_stalls(archive, monkeypatch):
    monkeypatch.setattr(outbound_calls, "STALL_SECONDS", 0)
    with (
        pytest.raises(gossip.TimeoutExpired, match=f"job {WARNING}"),
        blocking.Mesh(archive.services, "job") as mesh,
        mesh.connect("archive") as sock,
    ):
        fill(sock)
    assert not mesh._async._connections
    assert mesh._async._endpoint.authorizer.rules.intentions is None


@pytest.mark.parametrize("has_data", [False, True])
def test_an_open_socket_delays_no_end_but_its_lost_data_is_logged(archive, waits, has_data, caplog):
    with blocking.Mesh(archive.services, "job") as mesh:
        sock = mesh.connect("archive")
        if has_data:
            fill(sock)
        else:
            [call] = mesh._async._outbound
            asyncio.run(until(lambda: not call.undelivered_bytes()))  # those of the handshake
    sock.close()
    assert not waits.is_set()
    assert logged(caplog, WARNING) == has_data


async def test_an_asyncio_mesh_warns_of_a_writer_that_it_could_not_flush(caplog):
    async with services("one", key=KEY) as found, Mesh(found, "archive") as archive:
        await archive.serve(lambda *_: asyncio.Event().wait())
        async with Mesh(found, "job") as mesh:
            _, writer = await mesh.connect("archive")
            while not writer.transport.get_write_buffer_size() > 1 << 22:
                writer.write(bytes(1 << 20))
            writer.close()
    assert logged(caplog, WARNING) == 1


@pytest.mark.parametrize(
    ("moves_until", "may_wait_until", "seconds", "end"),
    [(50, 999, 50, ""), (20, 999, 30, "error"), (999, 999, 120, "error"), (999, 5, 5, "warning")],
    ids=["delivered", "stalled", "too slow", "signal"],
)
def test_the_wait_lasts_while_data_moves(moves_until, may_wait_until, seconds, end, caplog):
    async def story(world):
        began, size = world.now, 50 if moves_until == 50 else 999

        def undelivered_bytes():
            return size - min(int(world.now - began), moves_until)

        calls = OutboundCalls([Call(undelivered_bytes)])
        with pytest.raises(gossip.TimeoutExpired) if end == "error" else nullcontext():
            await calls.deliver("job", lambda: world.now - began < may_wait_until)
        return world.now - began

    class Call:
        source = None

        def __init__(self, undelivered_bytes):
            self.undelivered_bytes = undelivered_bytes

        def is_closed(self):
            return True

    assert World().play(story) == pytest.approx(seconds, abs=0.5)
    assert logged(caplog, WARNING) == (end == "warning")


UPLOAD = """
import os, signal, socket, sys
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
sock, size = socket.create_connection((sys.argv[1], 5432), 20), 0
sock.sendall(b"?"), sock.recv(1), sock.settimeout(0.2)
try:
    while True:
        size += sock.send(bytes(1 << 20))
except TimeoutError:
    open(sys.argv[2], "w").write(str(size))
if sys.argv[3] == "signal":
    os.kill(os.getppid(), signal.SIGTERM)
    signal.pause()
sys.exit(sys.argv[3] == "failure")
"""


@pytest.mark.slow
@pytest.mark.parametrize("end", ["success", "failure", "signal"])
async def test_a_proxy_delivers_the_data_of_a_program_that_has_succeeded(
    end, waits, tmp_path, caplog
):
    sizes = asyncio.Queue()

    async def read_late(reader, writer):
        if await reader.read(1):  # the proxy's checks send nothing
            writer.write(b"!")
            await until(waits.is_set)
            sizes.put_nowait(len(await reader.read()))

    async with agent() as a, program(read_late) as local, proxy(a, "db", local=local):
        upstream = Upstream("db", local._replace(host=own_loopback(), port=5432))
        server = Proxy(AgentClient(url_of(a)), ProxyConfig("job", [upstream]))
        argv = sys.executable, "-c", UPLOAD, own_loopback(), str(tmp_path / "size"), end
        assert await connect._run(server, argv, SECONDS_MAX) == (end == "failure")
        assert waits.is_set() == (end == "success")
        if end == "success":
            assert await sizes.get() == int((tmp_path / "size").read_text())
    assert logged(caplog, WARNING) == (end == "signal")


@pytest.mark.slow
async def test_a_proxy_fails_if_the_upload_of_its_program_stalls(tmp_path, monkeypatch):
    monkeypatch.setattr(outbound_calls, "STALL_SECONDS", 0)
    has_failed = asyncio.Event()

    async def stop_reading(reader, writer):
        if await reader.read(1):
            writer.write(b"!")
            await has_failed.wait()

    async with agent() as a, program(stop_reading) as local, proxy(a, "db", local=local):
        upstream = Upstream("db", local._replace(host=own_loopback(), port=5432))
        server = Proxy(AgentClient(url_of(a)), ProxyConfig("job", [upstream]))
        argv = sys.executable, "-c", UPLOAD, own_loopback(), str(tmp_path / "size"), "success"
        try:
            with pytest.raises(gossip.TimeoutExpired, match=WARNING):
                await connect._run(server, argv, SECONDS_MAX)
        finally:
            has_failed.set()


# A running caller.


@pytest.fixture
def _quick_polls(monkeypatch):
    monkeypatch.setattr(relay, "HALF_CLOSED", SimpleNamespace(interval=0.01))
    monkeypatch.setattr(relay, "tcp", SimpleNamespace(tune=lambda *_: None))
    monkeypatch.setattr("gossip._tls.transport.LINGER_SECONDS", 0.01)


@pytest.mark.usefixtures("_quick_polls")
def test_a_closed_call_to_a_hung_service_frees_its_descriptors(archive):
    with blocking.Mesh(archive.services, "job") as mesh:
        with mesh.connect("archive") as sock:
            sock.sendall(b"hello")
            [call] = mesh._async._outbound
        asyncio.run(until(lambda: call.source.fileno() < 0 and call.tls.lost.done()))
        archive.may_read.set()
        assert archive.sizes.get(timeout=SECONDS_MAX) == 5


@pytest.mark.usefixtures("_quick_polls")
@pytest.mark.parametrize("form", ["half-closed", "undelivered"])
def test_a_call_stays_while_it_awaits_an_answer_or_has_data(archive, form, monkeypatch):
    if form == "undelivered":
        monkeypatch.setattr(blocking, "has_had_signal", lambda: True)  # so the end does not wait
        monkeypatch.setattr(relay.tcp_state, "unacknowledged_bytes", lambda _: 1)
    with blocking.Mesh(archive.services, "job") as mesh, mesh.connect("archive") as sock:
        [call] = mesh._async._outbound
        sock.shutdown(socket.SHUT_WR if form == "half-closed" else socket.SHUT_RDWR)
        asyncio.run(fault_lasts(0.2))
        assert not call.tls.is_closing()


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_does_not_hide_the_end_of_a_call(archive):
    with blocking.Mesh(archive.services, "job") as mesh, mesh.connect("archive") as sock:
        sock.settimeout(SECONDS_MAX)
        with forked_child():
            mesh.close()
            assert sock.recv(1) == b""
