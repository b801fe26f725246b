"""The HTTP adapters over real sockets: what works with the plain client works by service name."""

import asyncio
import gc
import inspect
import multiprocessing
import os
import socket
import ssl
from contextlib import aclosing
from functools import cache, partial
from itertools import cycle

import httpx
import pytest

import gossip
from gossip.catalog import blocking
from gossip.catalog.routing.endpoints import Endpoints
from gossip.contrib.aiohttp import middleware
from gossip.contrib.httpx import Transport
from tests.support import catalog_nodes
from tests.support.certificates import certificate
from tests.support.nodes import SLOW_ENOUGH, blocking_node
from tests.support.routed_clients import ASYNC, BLOCKING, CLIENTS
from tests.support.routed_servers import Site, site_and_client
from tests.support.waiting import fault_lasts, repeat, until

pytestmark = pytest.mark.sockets(runs=1)
each_client = pytest.mark.parametrize("kind", CLIENTS)

REPEAT, NO_REPEAT = {"Gossip-Repeat": "true"}, {"Gossip-Repeat": "false"}
LARGE = 16 << 20  # more than the buffers of a connection hold


@pytest.fixture(autouse=True)
def connect_seconds(monkeypatch):
    """Sets the time for a connection. By default it is long enough for a busy machine."""
    set_to = partial(monkeypatch.setattr, "gossip.contrib._http_routing.CONNECT_SECONDS")
    set_to(20)
    return set_to


@pytest.fixture
def load(monkeypatch):
    """Returns the number of requests that the balancers count as load."""
    services, create = [], Endpoints.__init__
    monkeypatch.setattr(Endpoints, "__init__", lambda it: services.append(it) or create(it))
    return lambda: sum(len(each._in_flight) for each in services)


@each_client
@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
async def test_the_server_sees_the_name_of_the_service_and_no_option(kind, host):
    async with site_and_client(kind, host=host) as (site, client):
        url = "http://web/a%2Fb?c=d%26e"
        options = {"Gossip-Key": "a", "Gossip-Tag": "v2", **REPEAT}
        for _ in range(5):
            reply = await client.request("GET", url, headers=options)
        assert reply == (200, "0 bytes", url)
        assert (site.seen[0].host, site.seen[0].raw_path) == ("web", "/a%2Fb?c=d%26e")
        assert [name for name in site.seen[0].headers if "gossip" in name.lower()] == []
        assert len(set(site.connections)) == 1


@each_client
async def test_a_response_is_streamed_and_is_load_until_it_is_closed(kind, load):
    async with site_and_client(kind) as (site, client):
        async with client.stream("http://web/stream") as read:
            assert (await read(), load()) == (b"first", 1)
        assert load() == 0
        async with client.stream("http://web/stream") as read:
            assert await read() == b"first"
            site.proceed.set()
            assert await read() == b"second"
        await client.request("HEAD", "http://web/")
        assert load() == 0


@pytest.mark.parametrize("kind", ["httpx", "httpx-sync"])
async def test_a_stream_that_breaks_is_no_load_even_if_it_is_never_closed(kind, load):
    """httpx frees the connection then, so programs get by without closing such a response."""
    async with site_and_client(kind) as (site, client), client.stream("http://web/stream") as read:
        await read()
        site.connections[0].abort()
        with pytest.raises(client.no_response):
            await read()
        assert load() == 0


@each_client
async def test_an_upload_arrives_whole_after_a_refused_connection(kind):
    async with site_and_client(kind, instances=1) as (site, client):
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            port = closed.getsockname()[1]
            await site.services.register("web", port=port, weights=(60_000, 1))
            chunks = (bytes(1 << 16) for _ in range(16))
            reply = await client.request("POST", "http://web/", chunks)
        assert reply.text == f"{1 << 20} bytes"
        counters = site.services.node.stats().services["web"]
        assert counters == {"attempts": 2, "repeats": 1, "errors": 1}


@pytest.mark.slow
@each_client
@pytest.mark.filterwarnings("ignore:Sending a large body")
async def test_a_slow_upload_is_not_bound_by_the_time_for_a_connection(kind, connect_seconds):
    connect_seconds(0.5)
    async with site_and_client(kind) as (site, client):
        upload = asyncio.create_task(client.request("POST", "http://web/hang", bytes(LARGE)))
        await until(lambda: site.seen)
        await fault_lasts(0.7)
        site.proceed.set()
        assert ((await upload).status, len(site.seen)) == (200, 1)


@each_client
async def test_a_marked_post_is_repeated_with_its_body_and_a_put_is_not(kind, load):
    async with site_and_client(kind) as (site, client):
        reply = await client.request("POST", "http://web/first-503", b"abc", headers=REPEAT)
        assert (reply.text, len(set(site.ports))) == ("3 bytes", 2)
        for method, runs in ("PUT", 1), ("GET", 2):
            site.seen.clear()
            with pytest.raises(client.no_response):
                await client.request(method, "http://web/reset")
            assert (len(site.seen), load()) == (runs, 0)


@each_client
@pytest.mark.parametrize("path", ["relative", "absolute"])
async def test_a_redirect_stays_in_the_service_and_keeps_key_and_body(kind, path):
    async with site_and_client(kind, instances=4) as (site, client):
        headers = {"Gossip-Key": "a", "Authorization": "secret"}
        reply = await client.request("POST", f"http://web/{path}", b"abc", headers=headers)
        assert reply == (200, "3 bytes", "http://web/end")
        assert site.seen[1].cookies == {"from": path}
        assert site.seen[1].headers["Authorization"] == "secret"
        assert len(set(site.ports)) == 1


@each_client
async def test_a_service_gets_no_credentials_of_the_proxy_in_the_environment(kind, monkeypatch):
    monkeypatch.setenv("http_proxy", "http://user:secret@127.0.0.1:1")
    monkeypatch.setenv("no_proxy", "")
    options = {"trust_env": True} if kind == "aiohttp" else {}  # the default of the others
    async with site_and_client(kind, **options) as (site, client):
        assert (await client.request("GET", "http://web/relative")).status == 200
        assert [each.headers.get("Proxy-Authorization") for each in site.seen] == [None, None]


async def test_the_options_hold_when_an_outer_middleware_of_aiohttp_sends_again():
    async def send_twice(request, send):
        (await send(request)).close()
        request.url = request.url.with_path("/reset")
        return await send(request)

    async with site_and_client("aiohttp") as (site, client):
        options = {"middlewares": [send_twice, middleware(site.services)]}
        with pytest.raises(client.no_response):
            await client.request("GET", "http://web/", headers=NO_REPEAT, **options)
        assert [each.path for each in site.seen] == ["/", "/reset"]


def tls_for(name, folder):
    (path := folder / "server.pem").write_bytes(certificate(name))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(path)
    return {"tls": context, "ca_file": path}


@each_client
async def test_https_verifies_the_name_of_the_service(kind, tmp_path):
    async with site_and_client(kind, instances=1, **tls_for("web", tmp_path)) as (site, client):
        assert (await client.request("POST", "https://web/", b"abc")).text == "3 bytes"
        await site.services.register("other", address="127.0.0.1", port=site.ports[0])
        with pytest.raises(client.unavailable, match="mismatch"):  # beside the open connection
            await client.request("GET", "https://other/")
        assert len(site.seen) == 1


@pytest.mark.slow
@each_client
@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("size", [1, LARGE])
@pytest.mark.filterwarnings("ignore:Sending a large body")
async def test_patience_ends_the_wait_for_a_response_or_an_upload(kind, scheme, size, tmp_path):
    tls = tls_for("web", tmp_path) if scheme == "https" else {}
    async with site_and_client(kind, patience=0.5, **tls) as (site, client):
        stuck, other = (each.port for each in site.services.own.values())
        await site.services.register("web", id=str(stuck), port=stuck, weights=(60_000, 1))
        url = f"{scheme}://web/hang/{stuck}"
        reply = await client.request("POST", url, bytes(size), headers=REPEAT)
        assert (reply.text, other in site.ports) == (f"{size} bytes", True)
        assert site.services.node.stats().services["web"]["repeats"] == 1


@each_client
async def test_the_read_timeout_of_the_caller_ends_the_request(kind, load):
    async with site_and_client(kind) as (site, client):
        with pytest.raises(client.timed_out):
            await client.request("GET", "http://web/hang", timeout=0.12)
        assert len(site.seen) <= 1
        assert load() == 0


@pytest.mark.slow
@each_client
async def test_a_post_ends_when_the_member_has_failed(kind, monkeypatch):
    monkeypatch.setattr("gossip.catalog.routing.failed_members.RESTART_SECONDS", 0.1)
    async with (
        catalog_nodes.services("a", **SLOW_ENOUGH) as ours,
        catalog_nodes.services("b", ours.node, **SLOW_ENOUGH) as theirs,
        (site := Site(theirs)).instance(),
        aclosing(CLIENTS[kind](ours)) as client,
    ):
        await catalog_nodes.until(ours, "web", ["b"])
        request = asyncio.create_task(client.request("POST", "http://web/hang"))
        await until(lambda: site.seen)
        await theirs.node.close()
        with pytest.raises(client.no_response, match="has failed; the request may have run"):
            await request


@pytest.mark.parametrize("kind", ASYNC)
async def test_a_cancelled_request_closes_its_connection_and_is_no_error(kind, load):
    async with site_and_client(kind) as (site, client):
        request = asyncio.create_task(client.request("GET", "http://web/hang"))
        await until(lambda: site.seen)
        request.cancel()
        await until(site.connections[0].is_closing)
        await asyncio.wait([request])
        assert (request.cancelled(), load()) == (True, 0)
        assert site.services.node.stats().services["web"]["errors"] == 0


@each_client
async def test_bad_input_is_refused_with_the_reason(kind):
    async with site_and_client(kind) as (site, client):
        with pytest.raises(client.unavailable, match="has registered a service 'wbe'"):
            await client.request("GET", "http://wbe/")
        with pytest.raises(client.unavailable, match="with the tag 'v3'"):
            await client.request("GET", "http://web/", headers={"Gossip-Tag": "v3"})
        with pytest.raises(client.bad_url, match="write web, not web:8000"):
            await client.request("GET", "http://web:8000/")
        with pytest.raises(client.bad_url, match="If that is an ordinary host"):
            await client.request("GET", "http://127.0.0.1:8000/")
        with pytest.raises(gossip.ArgumentError, match="must be true or false"):
            await client.request("GET", "http://web/", headers={"Gossip-Repeat": "maybe"})
        await site.services.node.close()
        with pytest.raises(gossip.ClosedError):
            await client.request("GET", "http://web/")
        assert site.seen == []


@pytest.mark.parametrize("kind", ["httpx", "httpx-sync"])
async def test_httpx_takes_the_options_as_extensions_too(kind):
    async with site_and_client(kind, instances=4) as (site, client):
        await client.request("POST", "http://web/first-503", extensions={"repeat": True})
        assert len(site.seen) == 2
        for _ in range(4):
            await client.request("GET", "http://web/", extensions={"key": "a"})
            await client.request("GET", "http://web/", headers={"Gossip-Key": "a"})
        assert len(set(site.ports[2:])) == 1
        with pytest.raises(gossip.WrongTypeError):
            await client.request("GET", "http://web/", extensions={"key": 1})


@pytest.mark.parametrize("kind", [each for each in CLIENTS if each != "aiohttp"])
async def test_the_connections_to_a_former_instance_are_closed(kind):
    async with site_and_client(kind, instances=1) as (site, client):
        await client.request("GET", "http://web/")
        await site.services.deregister(str(site.ports[0]))
        async with site.instance():
            await client.request("GET", "http://web/")
            await until(site.connections[0].is_closing)


@pytest.mark.parametrize("kind", [each for each in CLIENTS if each != "aiohttp"])
async def test_the_connections_to_a_former_service_are_closed(kind):
    async with site_and_client(kind, instances=1) as (site, client):
        await client.request("GET", "http://web/")
        await site.services.deregister(str(site.ports[0]))
        await site.services.register("next", address="127.0.0.1", port=site.ports[0])
        await client.request("GET", "http://next/")
        await until(site.connections[0].is_closing)


@pytest.mark.slow
@pytest.mark.parametrize("kind", BLOCKING)
async def test_threads_share_a_client_while_instances_come_and_go(kind, load):
    async with site_and_client(kind, instances=3) as (site, client):
        replies = asyncio.gather(*(client.request("POST", "http://web/", b"a") for _ in range(100)))
        first, toggles = next(iter(site.services.own)), cycle([True, False])
        toggle = lambda: site.services.maintain(first, enable=next(toggles))  # noqa: E731
        replies = await repeat(toggle, until=replies, every=0.005)
        assert {each.text for each in replies} == {"1 bytes"}
        assert (len(site.seen), load()) == (100, 0)
        assert site.services.node.stats().services["web"]["attempts"] == 100


@pytest.mark.slow
@pytest.mark.parametrize("kind", BLOCKING)
async def test_a_forked_child_uses_the_client_with_its_own_node_and_connections(kind):
    async with catalog_nodes.services("a") as theirs, (site := Site(theirs)).instance():
        seeds = [str(theirs.node.address)]

        @cache
        def services_of(pid):
            node = blocking_node(f"caller-{pid}", seeds=seeds, state=True).start()
            services = blocking.Services(node)
            next(filter(None, services.__enter__().watch("web")))
            return services

        def request_in_parent_and_child():
            get = partial(client.send, "GET", "http://web/")
            get()
            child = multiprocessing.get_context("fork").Process(
                target=lambda: get() and os._exit(0)
            )
            child.start()
            child.join()
            get()
            services_of(os.getpid()).node.close()
            return child.exitcode

        async with aclosing(BLOCKING[kind](lambda: services_of(os.getpid()))) as client:
            assert await asyncio.to_thread(request_in_parent_and_child) == 0
        before, in_child, after = site.connections
        assert before is after is not in_child


async def test_a_response_that_is_never_closed_is_load_only_until_it_is_collected(load):
    async with site_and_client("httpx") as (_, client):
        await client.client.send(client.client.build_request("GET", "http://web/"), stream=True)
        gc.collect()
        assert load() == 0


def test_the_transport_has_the_defaults_of_httpx():
    ours = inspect.signature(Transport).parameters
    plain = inspect.signature(httpx.HTTPTransport).parameters
    for name in "verify", "http1", "http2", "local_address", "socket_options":
        assert ours[name].default == plain[name].default, name
