"""`Mesh`: streams, contexts for other libraries, and the twin without asyncio."""

from __future__ import annotations

import asyncio
import inspect
import os
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from urllib import request

import aiohttp
import pytest
import uvicorn
from aiohttp import web as http

import gossip
from gossip._tls import ca_rotation
from gossip._tls.spiffe import ServiceName
from gossip.catalog import Intentions, Services
from gossip.catalog import blocking as catalogue
from gossip.mesh import Mesh, RefusedError, UnreachableError, blocking, caller
from gossip.mesh.endpoints import Route
from tests.mesh.helpers import DB
from tests.support.catalog_nodes import SECONDS_MAX
from tests.support.mesh_pool import (
    KEY,
    agent,
    allow_all,
    call,
    echo,
    exchanged,
    program,
    proxy,
    rule,
    said,
    services,
    url_of,
)
from tests.support.nodes import blocking_node, own_loopback
from tests.support.waiting import until


@asynccontextmanager
async def meshes(*names: str, key: bytes = KEY, **more) -> AsyncIterator[list[Mesh]]:
    async with services("one", key=key) as found:
        made = [await Mesh(found, name, **more).__aenter__() for name in names]
        try:
            yield made
        finally:
            for each in made:
                await each.close()


async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.write(caller(writer).encode() + b": " + await reader.read())


async def denied(mesh: Mesh, source: str = "web") -> None:
    """Adds a rule, and waits until the mesh has it."""
    Intentions(mesh.services.node).set(source, mesh.name, allowed=False)
    await until(lambda: refuses(mesh, source))


def refuses(mesh: Mesh, source: str = "web") -> str:
    return mesh._endpoint.authorizer.rules.denial_reason(
        ServiceName(source, "dc1"), ServiceName(mesh.name, "dc1")
    )


async def test_two_members_call_each_other_and_know_who() -> None:
    question = os.urandom(4 << 20)
    async with (
        services("one", key=KEY) as one,
        services("two", one.node, key=KEY) as two,
        Mesh(one, "Web") as web,
    ):
        async with Mesh(two, "db") as db:
            await db.serve(greet)
            assert await said(web.connect("db"), question) == b"web: " + question
            async with call(web.connect("DB.dc1")) as (_, writer):
                assert caller(writer) == "db"
        assert two.find("db") == []


async def test_a_rule_refuses_new_calls_and_ends_open_ones() -> None:
    ended: asyncio.Future[BaseException] = asyncio.get_running_loop().create_future()

    async def talk(reader, writer) -> None:
        try:
            await echo(reader, writer)
        except OSError as error:
            ended.set_result(error)

    async with meshes("web", "db") as (web, db):
        await db.serve(talk)
        async with call(web.connect("db")) as streams:
            assert await exchanged(streams) == b"x"
            await denied(db)
            with pytest.raises(ConnectionResetError):
                await streams[0].read()
        assert isinstance(await ended, ConnectionAbortedError)
        with pytest.raises(PermissionError, match="web may not call db: the rule `deny web to db`"):
            await web.connect("db")


@pytest.mark.parametrize("is_complete", [True, False])
async def test_a_slow_reader_gets_all_data_that_had_ended_before_a_reset(is_complete) -> None:
    """A proxy resets its half-closed calls when it stops."""
    async with meshes("web", "db") as (web, db):

        async def answer(reader, writer) -> None:
            writer.write(b"one\ntwo\n")
            if is_complete:
                writer.write_eof()
            await reader.readexactly(1)
            writer.transport.abort()

        await db.serve(answer)
        async with call(web.connect("db")) as (reader, writer):
            assert await reader.readline() == b"one\n"
            writer.write(b"x")
            await writer.transport.lost
            if is_complete:
                assert await reader.read() == b"two\n"
            else:
                with pytest.raises(ConnectionResetError):
                    await reader.read()
            with pytest.raises(ConnectionResetError):
                await writer.drain()


async def test_a_new_denial_withholds_unread_data_that_has_ended() -> None:
    readers: asyncio.Queue[asyncio.StreamReader] = asyncio.Queue()

    async def hold(reader, writer) -> None:
        readers.put_nowait(reader)
        await asyncio.Event().wait()

    async with meshes("web", "db") as (web, db):
        await db.serve(hold)
        async with call(web.connect("db")) as (_, writer):
            writer.write(b"unread")
            writer.write_eof()
            reader = await readers.get()
            await until(lambda: reader._eof)
            await denied(db)
            await writer.transport.lost
            with pytest.raises(ConnectionAbortedError, match="may not call"):
                await reader.read()


async def test_a_handler_that_fails_is_logged_and_is_an_error_for_its_caller(caplog) -> None:
    async def fail(reader, writer) -> None:
        writer.write(await reader.read())
        raise ZeroDivisionError

    async with meshes("web", "db") as (web, db):
        await db.serve(fail)
        with pytest.raises(ConnectionResetError):
            await said(web.connect("db"))
        await until(lambda: "ZeroDivisionError" in caplog.text)


@pytest.mark.usefixtures("no_retry")
async def test_a_port_is_closed_if_its_service_cannot_be_registered() -> None:
    async with meshes("db") as [db]:
        at = own_loopback(), 5432
        with pytest.raises(gossip.ArgumentError):
            await db.serve(greet, *at, weight=-1)
        assert await db.serve(greet, *at) == at


@pytest.mark.usefixtures("no_retry")
async def test_mistakes_are_named() -> None:
    async with meshes("web") as (web,):
        with pytest.raises(UnreachableError, match="web cannot call db: no instance is passing"):
            await web.connect("db")
        with pytest.raises(gossip.StateError, match="roots of london: give this Mesh http"):
            await web.connect("db.london")
        for name in ("", "a.b.c", "db.", "*", None):
            with pytest.raises(gossip.ArgumentError, match="is not a service"):
                web.client_context(name)
        with pytest.raises(gossip.ArgumentError, match="dot"):
            Mesh(web.services, "web.v2")
        with pytest.raises(gossip.ConfigError, match="token_file"):
            Mesh(web.services, "web", token_file="/nowhere/token")
    with pytest.raises(gossip.StateError):
        await web.connect("db")
    with pytest.raises(gossip.StateError, match="--key-file"):
        async with meshes("web", key=None):
            pass
    async with program() as plain, call(plain) as (_, writer):
        with pytest.raises(gossip.ArgumentError, match="not a call of a Mesh"):
            caller(writer)


@pytest.mark.usefixtures("no_retry")
async def test_both_sides_compare_the_datacentre() -> None:
    """Each side trusts both roots here, as agents do that know each other."""
    async with meshes("web", "db") as (web, db), meshes("web", "db", datacenter="London") as far:
        roots = db._endpoint.identity._roots + far[0]._endpoint.identity._roots
        for each in (web, db, *far):
            each._endpoint.identity._roots, each._endpoint.identity._contexts = roots, {}
        here, there = await db.serve(greet), await far[1].serve(greet)

        async def answer(mesh: Mesh, at: gossip.Address) -> bytes:
            tls = await mesh._endpoint.dial(DB, lambda: [Route(at, DB)])
            tls.write_eof()
            found = await tls.receive(100)
            tls.abort()
            return found

        with pytest.raises(UnreachableError, match=r"for db\.dc1, got one for db\.london"):
            await answer(web, there)
        rules = Intentions(db.services.node)
        rules.set("web", "db", allowed=True)
        await denied(db, "*")
        assert await answer(web, here) == b"web: "
        with pytest.raises(RefusedError, match=r"web\.london may not call db"):
            await answer(far[0], here)
        rules.set("web.london", "db", allowed=True)
        await until(lambda: len(db._endpoint.authorizer.rules.intentions) == 4)
        assert await answer(far[0], here) == b"web.london: "


async def test_a_call_without_a_rule_is_refused_with_the_command_that_allows_it() -> None:
    async with meshes("web", "db") as (web, db):
        await db.serve(greet)
        assert await said(web.connect("db")) == b"web: hi"
        Intentions(db.services.node).remove("*", "*")
        await until(lambda: refuses(db))
        with pytest.raises(RefusedError, match="run `gossip intention create web db`"):
            await web.connect("db")


async def test_a_member_that_has_not_heard_from_its_pool_lets_nobody_in(monkeypatch) -> None:
    monkeypatch.setattr(Services, "ready", False)
    async with meshes("web", "db") as (web, db):
        await db.serve(greet)
        with pytest.raises(RefusedError, match="db does not know the rules now"):
            await web.connect("db")
        monkeypatch.setattr(Services, "ready", True)
        await until(lambda: not refuses(db))


async def test_members_and_proxies_call_each_other_in_the_datacentre_of_the_agents() -> None:
    async with (
        agent(datacenter="Paris") as a,
        program() as local,
        proxy(a, "db", "web", local=local) as db,
        services("one", a.node, key=KEY) as found,
        Mesh(found, "web") as web,
    ):
        await until(lambda: web._endpoint.identity.name.datacenter == "paris")
        await web.serve(greet)
        assert await said(web.connect("db")) == b"hi"
        assert await said(db.upstreams["web"]) == b"db: hi"


def secret(file: Path, text: str) -> Path:
    file.write_text(text)
    file.chmod(0o600)
    return file


async def test_with_a_service_key_only_the_agent_gives_certificates(tmp_path: Path) -> None:
    token = secret(tmp_path / "db", "token of db")
    own = {
        "service_key_file": secret(tmp_path / "key", gossip.encode_key(os.urandom(32))),
        "http_token_file": secret(tmp_path / "all", "token for all"),
        "http_service_token_file": [f"db={token}"],
    }
    async with (
        agent(**own) as a,
        services("one", a.node, key=KEY) as found,
        Mesh(found, "db", http=url_of(a), token_file=token) as db,
        Mesh(found, "web", http=url_of(a), token_file=own["http_token_file"]) as web,
        meshes("web") as (impostor,),
    ):
        at = await db.serve(greet)
        assert await said(web.connect("db")) == b"web: hi"
        impostor._endpoint.identity._roots = db._endpoint.identity._roots
        impostor._endpoint.identity._contexts = {}
        with pytest.raises(ssl.SSLError, match="unknown ca"):
            await impostor._endpoint._dial_one(Route(at, DB))
        with pytest.raises(gossip.mesh.AgentError, match="refuses agent/connect/ca/leaf/web"):
            await Mesh(found, "web", http=url_of(a), token_file=token).__aenter__()


async def test_a_mesh_turns_to_its_agent_when_agents_get_a_service_key(tmp_path: Path) -> None:
    key = secret(tmp_path / "key", gossip.encode_key(os.urandom(32)))
    async with agent(service_key_file=key) as a, meshes("db") as (db,):
        db._agent.host, db._agent.port = a.context.servers["http"].address
        before = db._endpoint.identity
        await a.node.join(str(db.services.node.address))
        await until(lambda: db._endpoint.identity not in (None, before))
        assert before._roots not in db._endpoint.identity._roots
        await rule(a, "deny")
        await until(lambda: refuses(db))


@asynccontextmanager
async def site(db: Mesh) -> AsyncIterator[str]:
    async def page(request: http.BaseRequest) -> http.Response:
        return http.Response(text=f"hello {caller(request.transport)}")

    runner = http.ServerRunner(http.Server(page))
    await runner.setup()
    await http.TCPSite(runner, "127.0.0.1", 0, ssl_context=db.server_context()).start()
    try:
        yield f"https://127.0.0.1:{runner.addresses[0][1]}/"
    finally:
        await runner.cleanup()


async def got(url: str, context: ssl.SSLContext) -> str:
    async with aiohttp.ClientSession() as session, session.get(url, ssl=context) as answer:
        return await answer.text()


async def test_aiohttp_serves_and_calls_with_the_contexts() -> None:
    async with (
        meshes("web", "db") as (web, db),
        meshes("web", key=os.urandom(32)) as (stranger,),
        site(db) as url,
        aiohttp.ClientSession() as session,
    ):
        context = web.client_context("db")
        async with session.get(url, ssl=context) as answer:
            assert await answer.text() == "hello web"
        with pytest.raises(aiohttp.ClientError, match=r"for bank\.dc1, got one for db\.dc1"):
            await got(url, web.client_context("bank"))
        with pytest.raises(aiohttp.ClientError):
            await got(url, stranger.client_context("db"))
        await denied(db)
        with pytest.raises(aiohttp.ClientError):
            await session.get(url, ssl=context)  # by the connection that is open, then a new one


async def test_uvicorn_serves_and_urllib_calls_with_the_contexts() -> None:
    async def app(scope, receive, send) -> None:
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body", "body": b"hello"})

    def get(context: ssl.SSLContext) -> bytes:
        opener = request.build_opener(
            request.ProxyHandler({}), request.HTTPSHandler(context=context)
        )
        with opener.open(f"https://127.0.0.1:{port}/", timeout=SECONDS_MAX) as answer:
            return answer.read()

    async with meshes("web", "db") as (web, db):
        config = uvicorn.Config(app, port=0, lifespan="off", log_config=None, ws="none")
        config.load()
        config.ssl = db.server_context()
        server = uvicorn.Server(config)
        serving = asyncio.create_task(server.serve())
        try:
            await until(lambda: server.started)
            port = server.servers[0].sockets[0].getsockname()[1]
            assert await asyncio.to_thread(get, web.client_context("db")) == b"hello"
            await denied(db)
            with pytest.raises(OSError):  # noqa: PT011  # a reset or an end, whichever comes first
                await asyncio.to_thread(get, web.client_context("db"))
        finally:
            server.should_exit = True
            await serving


async def test_a_context_outlives_the_key_that_it_began_with(monkeypatch) -> None:
    monkeypatch.setattr(ca_rotation, "ROOT_PROPAGATION_SECONDS", 0.0)
    monkeypatch.setattr(ca_rotation, "REMOVED_KEY_GRACE_SECONDS", 0.0)
    async with meshes("web", "db") as (web, db), site(db) as url:
        context, root, new = web.client_context("db"), db._endpoint.identity._roots, os.urandom(32)
        keys = db.services.node.keys
        await keys.install(new)
        await keys.use(new)
        await keys.remove(KEY)
        await until(
            lambda: root not in db._endpoint.identity._roots + web._endpoint.identity._roots
        )
        assert await got(url, context) == "hello web"


async def test_a_context_follows_the_datacenter_of_an_agent_that_joins_later() -> None:
    async with meshes("web", "db") as (web, db), site(db) as url:
        local, named = web.client_context("db"), web.client_context("db.dc1")
        assert await got(url, local) == await got(url, named) == "hello web"
        async with agent("a", db.services, datacenter="london"):
            for mesh in web, db:
                await until(lambda m=mesh: m._endpoint.identity.name.datacenter == "london")
            assert await got(url, local) == "hello web"
            with pytest.raises(aiohttp.ClientError, match=r"for db\.dc1, got one for db\.london"):
                await got(url, named)


@pytest.mark.parametrize("at_once", [True, False])
async def test_sockets_are_checked_also_where_nobody_asks_for_the_handshake(at_once: bool) -> None:
    def serve(listener: ssl.SSLSocket) -> str:
        with listener.accept()[0] as sock:
            sock.sendall(sock.recv(2))
            return caller(sock)

    def ask(context: ssl.SSLContext, at) -> bytes:
        with context.wrap_socket(socket.socket(), do_handshake_on_connect=at_once) as sock:
            sock.connect(at)
            sock.sendall(b"hi")
            return sock.recv(2)

    async with meshes("web", "db") as (web, db):
        plain = socket.create_server(("127.0.0.1", 0))
        with db.server_context().wrap_socket(plain, True, at_once) as listener:
            listener.settimeout(SECONDS_MAX)

            async def both(name: str) -> list:
                return await asyncio.gather(
                    asyncio.to_thread(serve, listener),
                    asyncio.to_thread(ask, web.client_context(name), listener.getsockname()),
                    return_exceptions=True,
                )

            assert await both("db") == ["web", b"hi"]
            assert "expected a certificate for bank" in str((await both("bank"))[1])
            await denied(db)
            served, answer = await both("db")
            assert "web may not call db" in str(served)
            assert answer != b"hi"


def test_programs_without_asyncio_call_and_are_called() -> None:
    def talk(sock: socket.socket) -> None:
        with sock.makefile("rb") as file:
            sock.sendall(caller(sock).encode() + b": " + file.read())

    question = os.urandom(1 << 20)
    with (
        blocking_node("a", state=True, key=KEY) as node,
        catalogue.Services(allow_all(node)) as found,
        blocking.Mesh(found, "db") as db,
        blocking.Mesh(found, "web") as web,
    ):
        db.serve(talk)
        with web.connect("db") as sock, sock.makefile("rb") as file:
            sock.sendall(question)
            sock.shutdown(socket.SHUT_WR)
            assert file.read() == b"web: " + question
        with web.connect("db") as sock:
            Intentions(node).set("web", "db", allowed=False)
            assert sock.recv(1) == b""
        with pytest.raises(RefusedError):
            web.connect("db")
        assert isinstance(web.client_context("db"), ssl.SSLContext)


def test_a_blocking_mesh_can_be_closed_after_its_node() -> None:
    with (
        blocking_node("a", state=True, key=KEY) as node,
        catalogue.Services(node) as found,
        blocking.Mesh(found, "web"),
    ):
        node.close()


def test_the_twin_takes_the_same_arguments() -> None:
    for name in ("__init__", *(each for each in vars(Mesh) if not each.startswith("_"))):
        twins = [getattr(each, name) for each in (Mesh, blocking.Mesh)]
        if callable(twins[0]):
            own, other = (
                [(each.name, each.kind, each.default) for each in found.parameters.values()]
                for found in map(inspect.signature, twins)
            )
            assert own == [each for each in other if each[0] != "timeout"]
