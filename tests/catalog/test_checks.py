"""Checks that look by themselves: gRPC, scripts, aliases, and how often they must agree."""

from __future__ import annotations

import asyncio
import os
import random
import socket
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

import h2.config
import h2.connection
import h2.events
import h2.exceptions
import pytest
import uvloop

import gossip
from gossip.catalog import GRPC, HTTP, TCP, TTL, Alias, Health, Script, check_runner
from gossip.catalog.check_probes import probe_udp
from gossip.catalog.check_runner import CheckThreshold
from gossip.catalog.grpc_health import Server, ping_http2, probe_grpc
from gossip.catalog.pid_watch import open_pidfd
from gossip.catalog.script_check import OUTPUT_BYTES, run_script
from tests.support import waiting
from tests.support.catalog_nodes import SECONDS_MAX, services, until

WELL, WARNS, ILL = Health.PASSING, Health.WARNING, Health.CRITICAL


@asynccontextmanager
async def grpc_server(answer: Callable[[bytes], tuple[bytes, str]]) -> AsyncIterator[str]:
    """A server of one method. answer: the request to the message and status that it gets."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connection = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False))
        connection.initiate_connection()
        asked = b""
        with suppress(ConnectionError):
            while data := await reader.read(65536):
                for event in connection.receive_data(data):
                    if isinstance(event, h2.events.DataReceived):
                        asked += event.data
                    if isinstance(event, h2.events.StreamEnded):
                        message, status = answer(asked[5:])
                        connection.send_headers(1, [(":status", "200")])
                        connection.send_data(1, b"\0" + len(message).to_bytes(4, "big") + message)
                        connection.send_headers(1, [("grpc-status", status)], end_stream=True)
                writer.write(connection.data_to_send())
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield "{}:{}".format(*server.sockets[0].getsockname())


async def test_a_grpc_check_believes_the_health_protocol() -> None:
    known = {b"": (b"\x08\x01", "0"), b"\x0a\x02db": (b"\x08\x02", "0")}

    async with grpc_server(lambda asked: known.get(asked, (b"", "5"))) as place:
        server = Server(place, tls=False, verify=True)
        assert await probe_grpc(server, "") == (WELL, f"gRPC {place}: SERVING")
        assert await probe_grpc(server, "db") == (ILL, f"gRPC {place}: NOT_SERVING")
        assert await probe_grpc(server, "x" * 300) == (ILL, f"gRPC {place}: error 5")
        assert (await ping_http2(server))[0] is WELL
        async with services("a") as a:
            await a.register("web", check=GRPC(place, interval=1))
            await until(a, "web", ["a"], passing=True)


async def test_a_server_that_speaks_something_else_is_critical() -> None:
    drawn = random.Random(7)
    sent = [b"", b"HTTP/1.1 400 Bad Request\r\n\r\n", *(drawn.randbytes(80) for _ in range(50))]

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(sent[-1])
        with suppress(ConnectionError):
            await writer.drain()
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        place = "{}:{}".format(*server.sockets[0].getsockname())
        while sent:
            with suppress(h2.exceptions.H2Error, OSError):  # the reason of the check
                assert (await probe_grpc(Server(place, tls=False, verify=True), ""))[0] is ILL
            sent.pop()


@pytest.mark.parametrize(
    ("answer", "said"),
    [
        (b"SSH-2.0-x\r\n\r\n", "SSH-2.0-x"),
        (b"HTTP/1.1 302 Found\r\nLocation: ?token=secret\r\n\r\n", "TooManyRedirects"),
        (b"HTTP/1.1 302 Found\r\nLocation: x://?token=secret\r\n\r\n", "Redirect"),
    ],
)
async def test_the_pool_is_not_told_what_stands_in_a_url_to_check(answer, said) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(answer)
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        place = "{}:{}".format(*server.sockets[0].getsockname())
        status, output = await HTTP(f"http://user:secret@{place}/?token=secret").look()
    assert (status, said in output, "secret" in output) == (ILL, True, False), output


@pytest.mark.parametrize(("status", "health"), [(200, WELL), (503, ILL)])
@pytest.mark.parametrize(
    "response",
    [
        b"HTTP/1.1 %d Text\r\nContent-Length: 2\r\n\r\n" + "äöü".encode(),
        b"HTTP/1.1 %d Text\r\nTransfer-Encoding: chunked\r\n\r\nno chunk",
        b"HTTP/1.1 103 Hints\r\n\r\nHTTP/1.1 %d Text\r\nContent-Length: 1\r\n\r\nlonger",
        b"HTTP/1.1 %d Text\r\nContent-Length: 0\r\n\r\nHTTP/1.1 200 OK\r\n\r\n",
    ],
    ids=["length in characters", "not chunked", "after a hint", "a second response"],
)
async def test_only_the_status_counts_if_the_body_does_not_match_its_head(response, status, health):
    async def serve(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(response % status)
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        found, output = await HTTP("http://{}:{}/".format(*server.sockets[0].getsockname())).look()
    assert (found, f"{status} Text" in output) == (health, True), output


async def test_an_http_check_accepts_an_ipv4_address_in_brackets() -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        url = "http://[{}]:{}/health".format(*server.sockets[0].getsockname())
        status, output = await HTTP(url).look()
    assert status is WELL, output


@pytest.mark.parametrize("loop", [asyncio.new_event_loop, uvloop.new_event_loop])
@pytest.mark.parametrize(
    ("method", "status", "health", "output"),
    [
        ("HEAD", 200, WELL, ""),
        ("HEAD", 429, WARNS, ""),
        ("HEAD", 503, ILL, ""),
        ("GET", 204, WELL, ""),
        ("GET", 200, WELL, "a\n\nb"),
        ("GET", 503, ILL, "a\n\nb"),
    ],
)
def test_an_http_check_ignores_a_body_where_none_is_allowed(
    loop, method, status, health, output
) -> None:
    """Django under uWSGI sends such bodies."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 %d Text\r\nContent-Length: 4\r\n\r\na\n\nb" % status)
        writer.close()

    async def check() -> None:
        async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
            url = "http://{}:{}/health".format(*server.sockets[0].getsockname())
            found = await HTTP(url, method=method).look()
        assert found == (health, f"HTTP {method} {url}: {status} Text Output: {output}")

    with asyncio.Runner(loop_factory=loop) as runner:
        runner.run(check())


async def test_a_check_that_an_old_aiohttp_cannot_run_names_the_version(monkeypatch) -> None:
    monkeypatch.setattr("aiohttp.TCPConnector", lambda: None)  # it lacks an argument
    monkeypatch.setattr("importlib.metadata.version", lambda _: "3.11.18")
    async with services("a") as a:
        await a.register("web", check=HTTP("http://127.0.0.1:1/", interval=1))
        await waiting.until(lambda: "needs aiohttp 3.12" in a.own_checks["service:web"].output)


async def test_a_udp_check_fails_where_datagrams_are_refused() -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as heard:
        heard.bind(("127.0.0.1", 0))
        place = "{}:{}".format(*heard.getsockname())
        assert await probe_udp(place, 0.01) == (WELL, f"UDP {place}: not refused")
    assert await probe_udp(place, SECONDS_MAX) == (ILL, f"UDP {place}: Connection refused")


async def test_a_script_says_how_a_service_is_by_its_exit_code(monkeypatch) -> None:
    monkeypatch.setenv("GOSSIP_KEY", "secret")
    script = 'echo "$1 $GOSSIP_KEY"; echo more >&2; exit $2'
    for code, status in ((0, WELL), (1, WARNS), (2, ILL)):
        found = await run_script(["/bin/sh", "-c", script, "-", "$(id)", str(code)])
        assert found == (status, "$(id) \nmore")
    status, output = await run_script(["/bin/sh", "-c", "head -c 1000000 /dev/zero | tr '\\0' x"])
    assert (status, output) == (WELL, "x" * OUTPUT_BYTES)
    with pytest.raises(FileNotFoundError):
        await run_script(["/nowhere/check"])


def test_on_uvloop_a_script_has_pipes_and_no_other_descriptors() -> None:
    with open(os.devnull) as inherited:
        os.set_inheritable(inherited.fileno(), True)
        script = f"echo said >/dev/stderr && test ! -e /dev/fd/{inherited.fileno()}"
        assert uvloop.run(run_script(["/bin/sh", "-c", script])) == (WELL, "said")


async def test_a_script_that_takes_too_long_ends_with_all_that_it_started() -> None:
    reading, writing = os.pipe()
    script = f"sleep 1000 & echo $! > /proc/{os.getpid()}/fd/{writing}; wait"
    running = asyncio.create_task(run_script(["/bin/sh", "-c", script]))
    child = open_pidfd(int(await asyncio.to_thread(os.read, reading, 100)))
    running.cancel()  # as a timeout does
    ended, loop = asyncio.Event(), asyncio.get_running_loop()
    loop.add_reader(child, ended.set)
    async with asyncio.timeout(SECONDS_MAX):
        await ended.wait()
    loop.remove_reader(child)
    for each in (reading, writing, child):
        os.close(each)
    with pytest.raises(asyncio.CancelledError):
        await running


async def test_an_alias_is_as_healthy_as_what_it_stands_for() -> None:
    async with services("a") as a, services("b", a.node) as b:
        await b.register("db", id="db-1", check=TTL(3600, status="passing"))
        await until(a, "db", ["b"], passing=True)
        await a.register("web", check=Alias("db-1", node="b"))
        await until(b, "web", ["a"], passing=True)
        b.report("db-1", "critical", "full")
        await until(b, "web", [], passing=True)
        assert "full" in b.find("web")[0].checks[-1].output
        await b.deregister("db-1")
        await waiting.until(
            lambda: "there is no service db-1" in a.own_checks["service:web"].output
        )


def test_the_status_changes_when_enough_looks_agree() -> None:
    kind = TCP(
        "127.0.0.1:1",
        success_before_passing=2,
        failures_before_warning=2,
        failures_before_critical=3,
    )
    streak = CheckThreshold(kind, ILL)
    seen = []
    for found in (WELL, ILL, WELL, WELL, ILL, ILL, ILL, WELL, WELL):
        streak.record(found)
        seen.append(streak.status)
    assert seen == [ILL, ILL, ILL, WELL, WELL, WARNS, ILL, ILL, WELL]
    at_once = CheckThreshold(TCP("127.0.0.1:1"), ILL)
    assert at_once.record(WELL)
    assert at_once.record(ILL)


@pytest.mark.parametrize(
    ("check", "said"),
    [
        (Script("/bin/true"), "a script must be a list"),
        (Script([]), "a script must be a list"),
        (Script(["a\0"]), "a script must be a list"),
        (Script(["x" * 70000]), "65536"),
        (GRPC("127.0.0.1"), "host:port"),
        (Alias(), "an alias needs"),
        (TCP("127.0.0.1:1", failures_before_critical=-1), "whole numbers"),
    ],
)
async def test_a_check_that_cannot_be_run_is_refused(check, said) -> None:
    async with services("a") as a:
        with pytest.raises(gossip.ArgumentError, match=said):
            await a.register("web", check=check)
        assert a.own == {}


async def test_a_late_event_loop_makes_no_service_critical(monkeypatch) -> None:
    async def look(_check: TCP) -> tuple[Health, str]:
        """The answer comes while the loop stands still, for longer than a look may take."""
        loop = asyncio.get_running_loop()
        ours, theirs = socket.socketpair()
        with ours, theirs:
            ours.setblocking(False)
            loop.call_soon(theirs.send, b"fine")
            loop.call_soon(threading.Event().wait, 0.1)
            return Health.PASSING, (await loop.sock_recv(ours, 9)).decode()

    monkeypatch.setattr(TCP, "look", look)
    monkeypatch.setattr(check_runner, "FIRST_RUN_SECONDS", 0.0)
    async with services("a") as a:
        await a.register("web", check=TCP("127.0.0.1:1", timeout=0.01))
        await until(a, "web", ["a"], passing=True)


async def test_a_service_is_removed_when_it_was_critical_for_long_enough(monkeypatch) -> None:
    """However often it says so again; only another status begins its time anew."""
    time, reaped = -1000.0, []  # before the limit of the test, also if the machine has just started
    loop = asyncio.get_running_loop()
    monkeypatch.setattr(loop, "time", lambda: time)
    kind = TTL(3600, deregister_after=100)
    check = check_runner.CheckRunner(kind, print, lambda: reaped.append(time), asyncio.Semaphore())
    check.start(ILL)
    for seconds, status in ((90, ILL), (9, WARNS), (1, ILL), (90, ILL), (9, ILL), (1, ILL)):
        time += seconds
        await asyncio.sleep(0)
        assert not reaped
        check.update_reap_timer(status)
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert reaped == [-800.0]
    check.stop()
