"""The proxy of `gossip connect`, between programs that know nothing of TLS."""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
from collections import Counter
from contextlib import AsyncExitStack, nullcontext, suppress
from functools import partial

import pytest

import gossip
from gossip._io.socket_owner import SocketOwner
from gossip._io.tasks import cancel_and_wait
from gossip._io.tcp_state import reset_on_close
from gossip._tls import ca_rotation
from gossip._tls.spiffe import ServiceName
from gossip.mesh import (
    AgentError,
    UnreachableError,
    agent_credentials,
    endpoints,
    os_checks,
    registration,
    sockets,
)
from gossip.mesh.agent_client import AgentClient as Client
from gossip.mesh.endpoints import Endpoint, Instances, weighted_order
from gossip.mesh.os_checks import AllowedUsers, exposed_address
from gossip.mesh.proxy import Proxy, ProxyConfig
from tests.support.mesh_pool import (
    agent,
    call,
    echo,
    exchanged,
    named,
    program,
    proxy,
    rule,
    said,
    started,
    url_of,
)
from tests.support.nodes import SERF, own_loopback
from tests.support.signing_agents import secret
from tests.support.waiting import until

from .helpers import DB, as_instance, logged, refusal

SIGNATURE = b"\r\n\r\n\x00\r\nQUIT\n"


async def test_a_local_port_is_a_service_of_another_machine_and_no_call_stays_behind() -> None:
    data = os.urandom(8 << 20)
    async with (
        agent("a") as a,
        agent("b", a) as b,
        program() as local,
        proxy(b, "db", local=local) as db,
        proxy(a, "WEB", "DB") as web,
    ):
        assert await said(web.upstreams["DB"], data) == data
        async with call(web.upstreams["DB"]) as streams:
            assert await exchanged(streams) == b"x"
            assert len(web.listeners.tasks) >= 1 <= len(db.listeners.tasks)
        await until(lambda: not web.listeners.tasks and not db.listeners.tasks)


async def test_a_program_that_breaks_off_is_an_error_for_its_caller() -> None:
    async def crash(reader, writer) -> None:
        if await reader.read(1):
            reset_on_close(writer.get_extra_info("socket"))

    async with (
        agent() as a,
        program(crash) as local,
        proxy(a, "db", local=local),
        proxy(a, "web", "db") as web,
        call(web.upstreams["db"]) as streams,
    ):
        with pytest.raises(ConnectionResetError):
            await exchanged(streams)


async def test_an_answer_whose_proxy_stops_is_reset_although_other_instances_remain() -> None:
    async with (
        agent() as a,
        program() as local,
        proxy(a, "db", local=local) as first,
        proxy(a, "web", "db") as web,
        call(web.upstreams["db"]) as streams,
    ):
        assert await exchanged(streams) == b"x"
        async with agent("b", a) as b, proxy(b, "db", local=local), proxy(a, "db", local=local):
            await first.listeners.close()
            with pytest.raises(ConnectionResetError):
                await streams[0].read()
            assert await said(web.upstreams["db"]) == b"hi"


async def test_a_caller_that_does_not_read_holds_the_program_back() -> None:
    full = asyncio.Event()

    async def flood(reader, writer) -> None:
        if await reader.read(1):
            for _ in range(4096):  # 256 MB
                writer.write(bytes(1 << 16))
                try:
                    await asyncio.wait_for(writer.drain(), 0.3)
                except TimeoutError:
                    full.set()
                    return

    async with (
        agent() as a,
        program(flood) as local,
        proxy(a, "db", local=local),
        proxy(a, "web", "db") as web,
        call(web.upstreams["db"]) as (_, writer),
    ):
        writer.write(b"x")
        await full.wait()


async def test_who_has_no_certificate_does_not_reach_the_program(caplog) -> None:
    heard = []

    async def listen(reader, _) -> None:
        heard.append(await reader.read(10))

    stranger = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    stranger.check_hostname, stranger.verify_mode = False, ssl.CERT_NONE
    async with agent() as a, program(listen) as local, proxy(a, "db", local=local) as db:
        for tls in (None, stranger, stranger):
            with suppress(OSError):
                async with call(asyncio.open_connection(*db.address, ssl=tls)) as (reader, writer):
                    writer.write(b"hello\r\n")
                    await reader.read()
    assert not any(heard)
    assert logged(caplog, "peer did not return a certificate") == 1


async def test_deny_ends_open_calls_and_both_sides_log_the_rule_once(caplog, monkeypatch) -> None:
    monkeypatch.setattr(agent_credentials, "REPORT_SECONDS", 3600)
    async with (
        agent() as a,
        program() as local,
        proxy(a, "db", local=local) as db,
        proxy(a, "web", "db") as web,
        proxy(a, "shop", "db") as shop,
        call(web.upstreams["db"]) as denied,
        call(shop.upstreams["db"]) as other,
    ):
        assert await exchanged(denied) == await exchanged(other) == b"x"
        await rule(a, "deny")
        with pytest.raises(ConnectionResetError):
            await denied[0].read()
        for _ in range(3):
            with pytest.raises(ConnectionResetError):
                await said(web.upstreams["db"])
        assert logged(caplog, "web may not call db: the rule `deny web to db`") == 2
        assert db.endpoint.authorizer.counts[ServiceName("web", "dc1"), False] == 3
        assert await exchanged(other) == b"x"
        await rule(a, "allow")
        await until(lambda: not refusal(db))
        assert await said(web.upstreams["db"]) == b"hi"


async def test_a_proxy_needs_a_rule_for_each_caller() -> None:
    async with agent(allows_all=False) as a, program() as local, proxy(a, "db", local=local) as db:
        assert "run `gossip intention create web db`" in refusal(db)
        await rule(a, "allow", "web")
        await until(lambda: not refusal(db))
        assert refusal(db, "other")


@pytest.mark.slow
async def test_denials_and_calls_outlive_an_agent_that_has_lost_its_rules(caplog) -> None:
    http = f"{own_loopback()}:8500"
    async with AsyncExitStack() as stack:
        async with agent(http=http) as a:
            await rule(a, "deny", "*")
            await rule(a, "allow", "web")
            db = await stack.enter_async_context(
                proxy(a, "db", local=await stack.enter_async_context(program()))
            )
            web = await stack.enter_async_context(proxy(a, "web", "db"))
            streams = await stack.enter_async_context(call(web.upstreams["db"]))
        assert await said(web.upstreams["db"]) == b"hi"
        async with agent(http=http, allows_all=False) as a:
            await until(lambda: logged(caplog, "rules are older than those of db"))
            assert "deny * to db" in refusal(db, "evil")
            assert await said(web.upstreams["db"]) == b"hi"
            assert await exchanged(streams) == b"x"

            async def registered_again():
                return (await a.ask("health/connect/db?passing")).json

            await until(registered_again, every=0.02)
            await rule(a, "allow", "*")
            await until(lambda: not refusal(db, "evil"))


async def test_a_proxy_follows_the_rules_after_its_token_was_replaced(tmp_path) -> None:
    full, own = secret(tmp_path, "full", "full"), secret(tmp_path, "db", "old")
    async with (
        agent(http_token_file=full, http_service_token_file=[f"db={own}"]) as a,
        program() as local,
        started(Proxy(Client(url_of(a), own), ProxyConfig("db", local=local))) as db,
    ):
        secret(tmp_path, "db", "new")
        a.context.servers["http"].set_tokens("full", "", {"db": "new"})
        for source in "web", "job":  # the first can come by a question from before
            path = f"connect/intentions/exact?source={source}&destination=db&token=full"
            await a.ask(path, {"Action": "deny"})
            await until(partial(refusal, db, source))


@pytest.mark.slow
async def test_no_call_fails_while_the_key_is_replaced(monkeypatch) -> None:
    monkeypatch.setattr(ca_rotation, "ROOT_PROPAGATION_SECONDS", 1.0)
    monkeypatch.setattr(ca_rotation, "REMOVED_KEY_GRACE_SECONDS", 2.5)
    async with (
        agent() as a,
        program() as local,
        proxy(a, "db", local=local) as db,
        proxy(a, "web", "db") as web,
        call(web.upstreams["db"]) as streams,
    ):
        [old], new, root = a.node.keyring.keys, gossip.generate_key(), db.endpoint.identity._roots
        await a.node.keys.install(new)
        await a.node.keys.use(new)
        await a.node.keys.remove(old)

        async def old_root_is_gone():
            assert await said(web.upstreams["db"]) == b"hi"
            return root not in db.endpoint.identity._roots + web.endpoint.identity._roots

        await until(old_root_is_gone, every=0.01)
        assert await said(web.upstreams["db"]) == b"hi"
        assert await exchanged(streams) == b"x"


@pytest.mark.slow
@pytest.mark.usefixtures("no_retry")
async def test_a_call_passes_instances_that_are_gone_silent_wrong_or_down(monkeypatch) -> None:
    monkeypatch.setattr(registration, "REPORT_SECONDS", 3600)
    heard = []

    async def silent(reader, _) -> None:
        while data := await reader.read(1 << 16):
            heard.append(data)

    async with AsyncExitStack() as stack, agent() as a:
        enter = stack.enter_async_context
        async with program(echo, gossip.Address(own_loopback(), 5432)) as gone:
            await enter(proxy(a, "db", local=gone, weight=65535))
        bank = await enter(proxy(a, "bank", local=await enter(program(named(b"bank")))))
        for address in (gone, await enter(program(silent)), bank.address):
            await as_instance(a, address, 65535)
        await enter(proxy(a, "db", local=await enter(program())))
        web = await enter(proxy(a, "web", "db"))
        for _ in range(2):
            assert await said(web.upstreams["db"], b"secret") == b"secret"
        await until(lambda: heard)
        await stack.aclose()
    assert b"secret" not in b"".join(heard)


@pytest.mark.usefixtures("no_retry")
async def test_no_other_service_answers_in_the_place_of_the_one_that_is_called(caplog) -> None:
    async with agent() as a, program() as local, proxy(a, "bank", local=local) as bank:
        await as_instance(a, bank.address)
        async with proxy(a, "web", "db") as web:
            with pytest.raises(ConnectionResetError):
                await said(web.upstreams["db"])
    text = "web cannot call db: expected a certificate for db.dc1, got one for bank.dc1"
    assert logged(caplog, text) == 1


async def test_a_call_waits_for_an_instance_and_the_proxy_reports_its_program() -> None:
    local = gossip.Address(own_loopback(), 5432)
    async with agent() as a, proxy(a, "web", "db") as web:
        async with proxy(a, "db", local=local):
            [entry] = (await a.ask("health/connect/db")).json
            assert "does not accept connections" in entry["Checks"][-1]["Output"]
            assert entry["Checks"][-1]["Status"] == "critical"
            waiting = asyncio.create_task(said(web.upstreams["db"]))
            async with program(echo, local):
                assert await waiting == b"hi"
        assert (await a.ask("health/connect/db")).json == []


async def test_calls_are_spread_by_weight() -> None:
    async with (
        agent() as a,
        program(named(b"light")) as light,
        program(named(b"heavy")) as heavy,
        proxy(a, "db", local=light),
        proxy(a, "db", local=heavy, weight=9),
        proxy(a, "web", "db") as web,
    ):
        assert sorted(each.weight for each in web._upstreams.instances[DB].healthy) == [1, 9]
        assert all(each.distance < 0.001 for each in web._upstreams.instances[DB].healthy)
        seen = set()
        while seen != {b"light", b"heavy"}:
            seen.add(await said(web.upstreams["db"], b""))


def test_near_instances_come_first_and_far_ones_follow() -> None:
    light, heavy, far = (gossip.Address("127.0.0.1", port) for port in (1, 2, 3))
    known = [Endpoint(far, 100, 0.08), Endpoint(light, 1, 0.001), Endpoint(heavy, 3, 0.0)]
    orders = Counter(tuple(weighted_order(known)) for _ in range(2000))
    assert orders.keys() == {(light, heavy, far), (heavy, light, far)}
    assert 1350 < orders[heavy, light, far] < 1650


def test_an_instance_without_its_agent_is_the_last_resort_for_a_while(monkeypatch) -> None:
    def entry(port: int, failing: str = "") -> Endpoint:
        service = {"Address": "", "Port": port, "Weights": {"Passing": 1}}
        checks = [{"CheckID": failing, "Status": "critical" if failing else "passing"}]
        return Endpoint.from_entry(
            {"Node": {"Address": "127.0.0.1"}, "Service": service, "Checks": checks}
        )

    instances = Instances()
    instances.update(map(entry, (1, 2, 3, 4)))
    instances.update([entry(2, "serfHealth"), entry(3, "_service_maintenance:db"), entry(4)])
    assert [each.port for each in instances] == [4, 1, 2]
    later = endpoints.monotonic() + endpoints.STALE_SECONDS + 1
    monkeypatch.setattr(endpoints, "monotonic", lambda: later)
    assert [each.port for each in instances] == [4]


@pytest.mark.parametrize("header", [b"PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\n", SIGNATURE + b"\x21"])
async def test_a_caller_cannot_introduce_itself_to_the_program(header: bytes, caplog) -> None:
    async with (
        agent() as a,
        program() as local,
        proxy(a, "db", local=local),
        proxy(a, "web", "db") as web,
        call(web.upstreams["db"]) as (reader, writer),
    ):
        writer.write(header[:3])  # a part of it passes, as it may begin anything
        assert await reader.readexactly(3) == header[:3]
        writer.write(header[3:])
        with pytest.raises(ConnectionResetError):
            await reader.read(1)
        assert await said(web.upstreams["db"], b"PROPFIND" + header) == b"PROPFIND" + header
    assert logged(caplog, "a call of web.dc1 ends: it begins with a header") == 1


async def test_the_proxy_protocol_tells_the_program_who_calls() -> None:
    async with (
        agent() as a,
        program() as local,
        proxy(a, "db", local=local, proxy_protocol=True) as db,
        proxy(a, "web", "db") as web,
    ):
        heard = await said(web.upstreams["db"])
    uri = b"spiffe://dc1.consul/ns/default/dc/dc1/svc/web"
    assert heard[:24] == SIGNATURE + b"\x21\x11\x00" + bytes([15 + len(uri), *[127, 0, 0, 1] * 2])
    assert heard[26:] == db.address.port.to_bytes(2) + b"\xe0\x00" + bytes([len(uri)]) + uri + b"hi"


@pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="the system has no IPv6")
async def test_a_proxy_at_the_ipv6_wildcard_leaves_ipv4_to_a_forwarder(caplog) -> None:
    with socket.socket(socket.AF_INET6) as probe:
        probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        probe.bind(("::", 0))  # a port that is free in both families
        listen = gossip.Address("::", probe.getsockname()[1])
    async with agent() as a, program() as local, proxy(a, "db", local=local, listen=listen) as db:
        socket.create_server(tuple(db.address)).close()
        socket.create_connection(("::1", listen.port)).close()
    assert logged(caplog, f"callers dial 127.0.0.1:{listen.port}") == 1


async def test_a_proxy_that_listens_where_callers_dial_asks_for_no_forwarder(caplog) -> None:
    async with agent() as a, program() as local, proxy(a, "db", local=local):
        assert not logged(caplog, "callers dial")


async def test_the_log_says_when_a_program_does_not_understand_the_proxy_protocol(caplog) -> None:
    async with (
        agent() as a,
        program(lambda reader, _: reader.read(1)) as local,
        proxy(a, "db", local=local, proxy_protocol=True),
        proxy(a, "web", "db") as web,
    ):
        assert await said(web.upstreams["db"], b"") == b""
        await until(lambda: logged(caplog, "db closed a call without an answer"))


@pytest.mark.parametrize(
    ("user", "named_ones", "may"),
    [(0, (), True), (4711, (), False), (4711, ("4711",), True), (None, (), False)],
)
async def test_only_some_users_may_use_a_local_port(user, named_ones, may, monkeypatch) -> None:
    owner = None if user is None else SocketOwner(user, 1)
    monkeypatch.setattr(os_checks, "find_socket_owner", lambda *_: owner)
    async with (
        agent() as a,
        program() as local,
        proxy(a, "db", local=local),
        proxy(a, "web", "db", users=AllowedUsers(named_ones)) as web,
    ):
        with nullcontext() if may else pytest.raises(ConnectionResetError):
            assert await said(web.upstreams["db"]) == b"hi"


def test_a_caller_that_has_closed_its_socket_is_not_taken_for_root() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = socket.create_connection(listener.getsockname())
        with listener.accept()[0] as accepted:
            assert AllowedUsers().denial_reason(accepted) == ""
            client.close()
            assert "unknown" in AllowedUsers().denial_reason(accepted)
            assert AllowedUsers(["*"]).denial_reason(accepted) == ""
    with pytest.raises(gossip.ConfigError, match="no user 'nobody-at-all'"):
        AllowedUsers(["nobody-at-all"])


async def test_calls_are_taken_at_the_address_of_the_agent(monkeypatch) -> None:
    monkeypatch.setitem(SERF, "bind", f"{own_loopback(1)}:0")
    async with agent() as a, program() as local:
        async with proxy(a, "db", local=local) as db:
            assert db.address.host == own_loopback(1)
        monkeypatch.setattr(registration, "is_local", lambda _: False)  # as in a pod
        async with proxy(a, "db", local=local) as db:
            assert db.address.host == "127.0.0.1"


async def test_a_program_that_listens_beyond_loopback_is_warned_of(caplog) -> None:
    with socket.create_server(("127.0.0.1", 0)) as guarded, socket.create_server(("", 0)) as open_:
        assert exposed_address(gossip.Address(*guarded.getsockname())) is None
        port = open_.getsockname()[1]
        async with agent() as a, proxy(a, "db", local=gossip.Address("127.0.0.1", port)):
            [entry] = (await a.ask("health/connect/db")).json
    assert entry["Service"]["Meta"] == {"exposed": f"0.0.0.0:{port}"}
    assert logged(caplog, f"db listens at 0.0.0.0:{port}, where no rule guards it") == 1


async def test_a_forbidden_user_who_writes_and_closes_gets_nothing_through(caplog) -> None:
    heard, nobody = [], AllowedUsers()
    nobody._uids = {0} - {os.geteuid()}  # the kernel shows a closed socket as root's

    async def listen(reader, _) -> None:
        heard.append(await reader.read())

    async with (
        agent() as a,
        program(listen) as local,
        proxy(a, "db", local=local) as db,
        proxy(a, "web", "db", users=nobody) as web,
    ):
        with socket.create_connection(web.upstreams["db"]) as sock:  # before the loop accepts it
            sock.sendall(b"drop table")
        await until(lambda: logged(caplog, "its user is unknown") and not web.listeners.tasks)
        assert not db.endpoint.authorizer.counts
    assert not any(heard)


async def test_a_proxy_is_out_of_use_while_its_service_is_critical() -> None:
    async with (
        agent() as a,
        program() as local,
        proxy(a, "db", local=local),
        proxy(a, "web", "db") as web,
    ):
        instances = web._upstreams.instances[DB]
        check = {"TTL": "1h", "Status": "passing"}
        await a.ask("agent/service/register", {"Name": "db", "Port": local.port, "Check": check})
        other = {"Name": "db", "ID": "other", "Port": 1, "Check": {"TTL": "1h"}}
        await a.ask("agent/service/register", other)
        for down, back in (
            ("service/maintenance/db?enable=true", "service/maintenance/db?enable=false"),
            ("check/fail/service:db", "check/warn/service:db"),
        ):
            await a.ask(f"agent/{down}", b"")
            await until(lambda: not any(instances))
            await a.ask(f"agent/{back}", b"")
            assert await said(web.upstreams["db"]) == b"hi"


async def test_a_warning_only_changes_the_weight() -> None:
    async with agent() as a, program() as local, proxy(a, "db", local=local, weight=9):
        await a.ask("agent/check/register", {"Name": "disk", "TTL": "1h", "Status": "warning"})
        async with proxy(a, "web", "db") as web:
            assert [each.weight for each in web._upstreams.instances[DB].healthy] == [1]
            assert await said(web.upstreams["db"]) == b"hi"


@pytest.mark.slow
@pytest.mark.usefixtures("no_retry")
async def test_programs_that_wait_for_each_other_start_and_others_keep_waiting() -> None:
    down = gossip.Address(own_loopback(), 1)
    async with (
        agent() as a,
        proxy(a, "one", "two", local=down) as one,
        proxy(a, "two", "three", local=down) as two,
        proxy(a, "three", "one", local=down) as three,
        proxy(a, "web", "one", local=down) as web,
    ):
        waits = [asyncio.create_task(x.wait_for_upstreams(60)) for x in (one, two, three)]
        done, _ = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        assert done.pop().exception() is None
        with pytest.raises(UnreachableError):
            await web.wait_for_upstreams(0)
        await cancel_and_wait(*waits)


async def test_calls_take_at_most_half_of_the_open_files(monkeypatch, caplog) -> None:
    async with (
        agent() as a,
        program() as local,
        proxy(a, "db", local=local),
        proxy(a, "web", "db") as web,
        call(web.upstreams["db"]) as streams,
    ):
        assert await exchanged(streams) == b"x"
        monkeypatch.setattr(sockets, "files_max", lambda: 7)
        with pytest.raises(ConnectionResetError):
            await said(web.upstreams["db"], b"")
        assert await exchanged(streams) == b"x"
    assert logged(caplog, "the proxy of web takes no more calls") == 1


async def test_the_agent_hears_who_has_called(monkeypatch) -> None:
    monkeypatch.setattr(agent_credentials, "REPORT_SECONDS", 0.01)
    async with (
        agent() as a,
        program() as local,
        proxy(a, "db", local=local),
        proxy(a, "web", "db") as web,
    ):
        await said(web.upstreams["db"])
        await until(lambda: a.context.calls.counts == {("web.dc1", "db", True): 1})


async def test_a_pool_without_a_key_says_what_to_give() -> None:
    async with agent(key=None) as a:
        with pytest.raises(AgentError, match="--key-file"):
            async with proxy(a, "web", "db"):
                pass
