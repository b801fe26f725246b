"""Services of running nodes: registered at one, found at all."""

from __future__ import annotations

import asyncio
import os
import socket
import sys
import threading
from contextlib import suppress

import pytest

import gossip
from gossip.catalog import HTTP, PID, TCP, TTL, Health, Services, check_probes, deferred_failures
from gossip.catalog.check_runner import CheckRunner
from tests.support import waiting
from tests.support.catalog_nodes import SECONDS_MAX, node, services, until
from tests.support.nodes import SLOW_ENOUGH


async def test_what_is_registered_at_one_node_is_found_at_all() -> None:
    async with services("a") as a, services("b", a.node) as b:
        await a.register("web", port=80, tags=["v1"], meta={"zone": "1"})
        assert [each.port for each in a.find("web")] == [80]
        [found] = await until(b, "web", ["a"], passing=True)
        assert (found.address, found.port, found.tags) == ("127.0.0.1", 80, ("v1",))
        assert (found.meta, found.status) == ({"zone": "1"}, Health.PASSING)
        await b.register("web", port=81, tags=["v2"])
        await until(a, "web", ["b"], tag="v2")
        await a.deregister("web")
        await until(b, "web", ["b"])
        assert dict(a.node.state) == {}
    assert b.own == {}


async def test_the_standalone_field_does_not_count_against_the_size_of_a_service() -> None:
    async with services("a") as a, services("b", a.node) as b:
        await a.register("web", tags=[""])
        size = len(a.node.state["service/web"].replace(b',"Standalone":true', b""))
        largest = "x" * (65536 - size)
        await a.register("web", tags=[largest])
        await until(b, "web", ["a"], tag=largest)
        with pytest.raises(gossip.ArgumentError, match="at most 65536 bytes"):
            await a.register("web", tags=[largest + "x"])


async def test_a_ttl_check_is_critical_until_the_program_says_it_works_and_when_it_is_silent() -> (
    None
):
    async with services("a") as a, services("b", a.node) as b:
        await a.register("web", check=TTL(3600))
        [found] = await until(b, "web", ["a"])
        assert found.status is Health.CRITICAL
        a.report("web", output="works")
        [found] = await until(b, "web", ["a"], passing=True)
        assert found.checks[1].output == "works"
        await a.register("web", port=1, check=TTL(3600))  # what was found stays
        assert a.find("web", passing=True)
        await a.register("web", check=TTL(0.01))
        await until(b, "web", [], passing=True)
        assert b.find("web")[0].checks[1].output == "TTL expired"


async def test_a_check_becomes_critical_although_there_is_no_room_for_the_reason() -> None:
    async with services("a") as a:
        await a.register("web", check=TTL(3600))
        a.report("web", output="works")
        fill(a.node.state)
        a.report("web", "critical", "x" * 500)
        assert a.find("web")[0].status is Health.CRITICAL


async def test_where_there_is_no_room_for_its_health_a_service_is_hidden(
    monkeypatch, caplog
) -> None:
    monkeypatch.setattr(gossip.catalog.service_records, "REPUBLISH_SECONDS", 0.01)
    async with services("a") as a, services("b", a.node) as b:
        with socket.socket() as server:
            server.bind(("127.0.0.1", 0))  # it refuses until it listens
            place = "127.0.0.1:{1}".format(*server.getsockname())
            check = TCP(place, status="passing", interval=0.01)
            await a.register("web", check=check)
            await a.register("db", check=TTL(3600, status="passing"))
            fill(a.node.state)
            await until(a, "web", [])
            a.report("db")
            assert a.find("db", passing=True)
            for key in [key for key in a.node.state if key.startswith("fill/")]:
                del a.node.state[key]
            [web] = await until(a, "web", ["a"])
            assert web.status is Health.CRITICAL
            server.listen()
            for each in (a, b):
                await until(each, "web", ["a"], passing=True)
    assert caplog.text.count("service web is hidden from all nodes") == 1


async def test_where_there_is_no_room_for_the_health_of_the_node_its_services_are_hidden(
    monkeypatch,
) -> None:
    monkeypatch.setattr(gossip.catalog.service_records, "REPUBLISH_SECONDS", 0.01)
    async with services("a") as a, services("b", a.node) as b:
        await a.add_check(TTL(3600, id="disk", status="passing"))
        await a.register("web")
        await until(b, "web", ["a"], passing=True)
        fill(a.node.state)
        a.report("disk", "critical")
        await until(b, "web", [])
        a.report("disk", "passing")
        await until(b, "web", ["a"], passing=True)


async def test_only_a_check_with_a_ttl_takes_reports() -> None:
    async with services("a") as a:
        await a.register("web", check=TCP("127.0.0.1:1", interval=3600))
        await a.register("db")
        await a.maintain("db")
        for id in ("web", "service:web", "_service_maintenance:db"):
            with pytest.raises(gossip.ArgumentError, match="has no TTL"):
                a.report(id)
        over = TTL(3600, id="_service_maintenance:db", status="passing")
        with pytest.raises(gossip.ArgumentError, match="until the maintenance ends"):
            await a.register("db", check=over)
        assert a.find("web", passing=True) == a.find("db", passing=True) == []


async def test_each_check_of_a_service_has_an_id_of_its_own() -> None:
    async with services("a") as a:
        with pytest.raises(gossip.ArgumentError, match="two checks have the id 'up'"):
            await a.register("web", check=[TTL(9, id="up"), TTL(9, id="up")])
        with pytest.raises(gossip.ArgumentError, match="a check must be one from"):
            await a.register("web", check=["127.0.0.1:80"])  # type: ignore[list-item]
        assert (a.own, a.own_checks) == ({}, {})


def fill(state) -> None:
    """Leaves no byte."""
    for size in (60_000, 1000, 1):
        with suppress(gossip.NoRoomError):
            for number in range(300):
                state[f"fill/{size}/{number}"] = b"x" * size
    with suppress(gossip.NoRoomError):
        for size in range(1000):
            state["fill/1/0"] = b"x" * size


@pytest.mark.parametrize("built_for", ["this system", "old Linux"])
async def test_a_service_is_critical_when_its_process_ends(built_for: str, monkeypatch) -> None:
    if built_for == "old Linux":  # as the Pythons of conda-forge
        monkeypatch.delattr(os, "pidfd_open", raising=False)
    wait = "import sys; sys.stdin.read()"
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-c", wait, stdin=asyncio.subprocess.PIPE
    )
    async with services("a") as a:
        await a.register("web", check=PID(process.pid))
        assert a.find("web", passing=True)
        process.kill()
        await until(a, "web", [], passing=True)
        await process.wait()
        with pytest.raises(gossip.ArgumentError, match="cannot be watched"):
            await a.register("other", check=PID(process.pid))
        assert list(a.own) == ["web"]


async def test_a_node_that_is_cut_off_goes_on_with_what_it_knew(monkeypatch) -> None:
    monkeypatch.setattr(deferred_failures, "REJOIN_SECONDS", 0.0)
    async with services("a", **SLOW_ENOUGH) as a:
        b = await node("b", a.node, **SLOW_ENOUGH).start()
        async with Services(b) as at_b:
            await at_b.register("web")
            await until(a, "web", ["b"], passing=True)
            monkeypatch.setattr(gossip.Node, "isolated", True)
            await b.close()
            await waiting.until(lambda: a._tracker.failures.by_name)
            await until(a, "web", ["b"], passing=True)
            a._tracker.failures.handle_event(
                a.look(), gossip.IsolationEnded(7.0)
            )  # and nobody is back
            await until(a, "web", [], passing=True)


async def test_services_of_a_crashed_node_pass_no_longer() -> None:
    async with services("a", **SLOW_ENOUGH) as a:
        b = await node("b", a.node, **SLOW_ENOUGH).start()
        services_b = Services(b)
        await services_b.register("web", port=80)
        await until(a, "web", ["b"], passing=True)
        await b.close()
        await until(a, "web", [], passing=True)
        assert a.find("web")[0].status is Health.CRITICAL
        await services_b.close()


async def test_waiting_ends_with_a_change_the_time_or_the_node() -> None:
    async with node("a") as own:
        found = Services(own)
        web = ("service", "web")
        index = found.look().index_of(web)
        assert await found.changed(web, index, timeout=0.001) == index
        assert await found.changed(web, index + 10**9) == index  # of another run
        waiting = asyncio.create_task(found.changed(web, index))
        await asyncio.sleep(0)
        await found.register("db")
        assert not waiting.done()
        await found.register("web")
        assert await asyncio.wait_for(waiting, SECONDS_MAX) > index
        watch = found.watch("web")
        assert len(await anext(watch)) == 1
    async for _ in watch:
        pass  # it ends
    with pytest.raises(gossip.ClosedError):
        found.find("web")
    await found.close()


async def test_wrong_calls_say_why_and_change_nothing() -> None:
    async with services("a") as a:
        await a.register("web", check=TTL(60))
        before = dict(a.node.state)
        for wrong in (
            {"name": ""},
            {"name": "x", "port": "80"},
            {"name": "x", "port": 70000},
            {"name": "x", "tags": "v1"},
            {"name": "x", "tags": [1]},
            {"name": "x", "check": TTL("10s")},  # type: ignore[arg-type]
            {"name": "x", "check": [TTL(60, status="fine")]},  # type: ignore[arg-type]
            {"name": "x", "check": TTL(60, id="service:web")},
            {"name": "x", "meta": {"a": "x" * 70000}, "check": TTL(60)},
        ):
            with pytest.raises(gossip.ArgumentError):
                await a.register(**wrong)  # type: ignore[arg-type]
        for call in (a.deregister("x"), a.remove_check("x"), a.add_check(TTL(1))):
            with pytest.raises(gossip.ArgumentError):
                await call
        with pytest.raises(gossip.ArgumentError, match="no check"):
            a.report("x")
        assert dict(a.node.state) == before
        assert list(a.own) == ["web"]


async def test_only_so_many_checks_look_at_the_same_time() -> None:
    looking, most, done = 0, 0, asyncio.Event()
    reported = []

    class Slow(TCP):
        async def look(self) -> tuple[Health, str]:
            nonlocal looking, most
            looking += 1
            most = max(most, looking)
            if looking == 2:
                done.set()
            await done.wait()
            await asyncio.sleep(0)
            looking -= 1
            return Health.PASSING, self.address

    def run(name: str, places: asyncio.Semaphore) -> CheckRunner:
        def report(_: Health, name: str) -> None:
            reported.append(name)

        running = CheckRunner(Slow(name, interval=0.001), report, lambda: None, places)
        running.start(Health.PASSING)
        return running

    places = asyncio.Semaphore(2)
    checks = [run(name, places) for name in "abcde"]
    await waiting.until(lambda: set(reported) == set("abcde"))
    for check in checks:
        check.stop()
    await asyncio.wait([check.task for check in checks])
    assert most == 2


async def test_a_service_is_looked_at_by_tcp_and_http() -> None:
    pytest.importorskip("aiohttp")
    status = "200 OK"

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if await reader.read(1):  # by TCP nothing comes
            head = f"HTTP/1.1 {status}\r\nContent-Length: 4\r\nConnection: close\r\n\r\nfull"
            writer.write(head.encode())
        writer.close()

    listener = await asyncio.start_server(serve, "127.0.0.1", 0)
    port = listener.sockets[0].getsockname()[1]
    quick = {"interval": 0.05, "timeout": SECONDS_MAX}
    async with services("a") as a:
        page = HTTP(f"http://127.0.0.1:{port}/health", id="page", **quick)
        await a.register("web", check=[page, TCP(f"127.0.0.1:{port}", id="port", **quick)])
        await until(a, "web", ["a"], passing=True)
        for status, health in (("429 Busy", "warning"), ("500 Broken", "critical")):
            async with asyncio.timeout(SECONDS_MAX):
                async for [found] in a.watch("web"):
                    if found.status == health:
                        break
            assert found.checks[1].output.endswith(f"{status} Output: full")
            assert found.checks[2].status is Health.PASSING
        listener.close()
        async with asyncio.timeout(SECONDS_MAX):
            async for [found] in a.watch("web"):
                if found.checks[2].status is Health.CRITICAL:
                    break


async def test_names_of_checks_are_looked_up_on_threads_of_their_own(monkeypatch) -> None:
    looked, real = set(), socket.getaddrinfo

    def look(host, *rest, **more):
        if host == "localhost":
            looked.add(threading.current_thread().name)
        return real(host, *rest, **more)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 204 OK\r\nConnection: close\r\n\r\n")
        writer.close()

    monkeypatch.setattr(socket, "getaddrinfo", look)
    async with await asyncio.start_server(serve, "127.0.0.1", 0) as listener:
        port = listener.sockets[0].getsockname()[1]
        for check in (TCP(f"localhost:{port}"), HTTP(f"http://localhost:{port}/")):
            looked.clear()
            assert (await check.look())[0] is Health.PASSING
            assert "lookups of checks" in looked


async def test_no_check_calls_an_address_that_is_refused(monkeypatch) -> None:
    """Which ones are is no matter here: this machine's own stands for them."""
    monkeypatch.setattr(check_probes, "is_metadata_address", lambda address: address == "127.0.0.1")
    called = []
    listener = await asyncio.start_server(lambda *_: called.append(1), "127.0.0.1", 0)
    port = listener.sockets[0].getsockname()[1]
    status, output = await check_probes.probe_tcp(f"127.0.0.1:{port}")
    assert (status, "do not call" in output) == (Health.CRITICAL, True)
    with pytest.raises(OSError, match="do not call"):
        await HTTP(f"http://127.0.0.1:{port}/").look()
    listener.close()
    assert not called


async def looked_at(path: str, answer: bytes) -> tuple[bytes, Health, str]:
    """The head of the request for a page, and what is made of the answer."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        asked.set_result(await reader.readuntil(b"\r\n\r\n"))
        writer.write(b"HTTP/1.1 " + answer)
        writer.close()

    asked = asyncio.get_running_loop().create_future()
    async with await asyncio.start_server(serve, "127.0.0.1", 0) as listener:
        place = str(gossip.Address(*listener.sockets[0].getsockname()))
        status, output = await HTTP(f"http://me:secret@{place}{path}").look()
        return await asked, status, output.replace(place, "HERE")


async def test_what_a_page_is_asked_with_is_not_told_to_the_pool() -> None:
    answer = b"200 OK\r\nContent-Length: 4\r\n\r\nfine"
    asked, status, output = await looked_at("/up?token=abc", answer)
    assert asked.startswith(b"GET /up?token=abc ")
    assert (status, output) == (Health.PASSING, "HTTP GET http://HERE/up: 200 OK Output: fine")


async def test_the_page_of_a_check_is_asked_for_as_it_was_written() -> None:
    for written, sent in (
        ("/a%2Fb;c%3B?q=a%2Fb&r=%3B+1#top", b"/a%2Fb;c%3B?q=a%2Fb&r=%3B+1"),
        ("", b"/"),
        ("/\u00e4 b", b"/%C3%A4%20b"),
    ):
        asked, _, _ = await looked_at(written, b"204 OK\r\n\r\n")
        assert asked.startswith(b"GET " + sent + b" HTTP/1.1\r\n")
        assert b"\r\nUser-Agent: Consul Health Check\r\n" in asked


async def test_only_the_status_of_a_page_counts() -> None:
    for odd in (b"Content-Encoding: gzip", b"Content-Encoding: br", b"X-Long: " + b"x" * 9000):
        _, status, output = await looked_at("/", b"200 OK\r\n" + odd + b"\r\n\r\nno gzip")
        assert (status, output) == (Health.PASSING, "HTTP GET http://HERE/: 200 OK Output: no gzip")
    _, status, _ = await looked_at("/", b"200 OK\r\nContent-Length: 9\r\n\r\nhalf")
    assert status is Health.PASSING


def test_addresses_where_clouds_keep_credentials_are_those_that_no_check_calls():
    """Nothing is called here: the function only judges the text."""
    refused = ["169.254.1.2", "::ffff:169.254.1.2", "fe80::1", "fe80::1%lo", "fd00:ec2::254"]
    assert all(map(check_probes.is_metadata_address, refused))
    assert not any(
        map(check_probes.is_metadata_address, ["127.0.0.1", "::1", "192.0.2.1", "::ffff:192.0.2.1"])
    )


async def test_the_first_look_after_a_join_finds_what_others_have() -> None:
    async with services("a") as a:
        await a.register("web", port=80)
        async with node("b", a.node) as own, Services(own) as b:
            assert (b.ready, [each.node for each in b.find("web")]) == (True, ["a"])
