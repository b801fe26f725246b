"""FastAPI's `rate_limit` in virtual time: the keys of requests, and the manual's programs."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Annotated
from unittest.mock import AsyncMock, Mock

import httpx
import pytest
from fastapi import Depends, FastAPI, Header, HTTPException, Request

import gossip
import gossip.sim
from gossip.contrib import _client_address
from gossip.contrib.fastapi import rate_limit
from tests.support.manual import block


@asynccontextmanager
async def once_a_minute(*args, **options):
    """Yields a function that makes a request with some headers, and returns its status."""
    site = gossip.App("site")
    limit = site.limit("calls", 1, per=60)
    api = FastAPI(dependencies=[Depends(rate_limit(limit, *args, **options))])

    @api.get("/")
    async def index():
        pass

    async def get(address="192.0.2.1", **headers):
        transport = httpx.ASGITransport(api, client=address and (address, 1234))
        client = httpx.AsyncClient(transport=transport, base_url="http://site")
        return (await client.get("/", headers=headers)).status_code

    get.limit = limit
    async with gossip.Node("a") as node, site.run(node):
        yield get


@pytest.mark.parametrize(
    ("client", "cleared", "other", "prefix"),
    [
        ("192.0.2.1", "192.0.2.1", "192.0.2.2", None),
        ("::ffff:192.0.2.1", "192.0.2.1", "::ffff:192.0.2.2", None),
        ("2001:db8::1", "2001:db8::2", "2001:db8:0:1::1", None),
        ("fd00::1", "fd00::1", "fd00::2", None),
        ("2001:db8::1", "2001:db8:0:1::1", "2001:db8:1::1", 48),
        ("2001:db8::1", "2001:db8::1", "2001:db8::2", 128),
    ],
)
@gossip.sim.test(seeds=1)
async def test_clear_of_an_address_resets_only_that_client(world, client, cleared, other, prefix):
    async with once_a_minute(ipv6_prefix=prefix) as get:
        assert [await get(each) for each in [client, other] * 2] == [200, 200, 429, 429]
        assert await get.limit.take(cleared)  # that is another count
        await get.limit.clear(cleared)
        assert [await get(client), await get(other)] == [200, 429]
        assert await get.limit.take(cleared)


@pytest.mark.parametrize("prefix", [None, 64])
@gossip.sim.test(seeds=1)
async def test_a_command_without_the_views_clears_an_address(world, prefix):
    async def command(name):
        site = gossip.App("site")
        limit = site.limit("calls", 1, per=60)
        async with gossip.Node(name, seeds=["test"]) as node, site.run(node, serve=False):
            await limit.clear("fd00::1")
            done.set()

    done = asyncio.Event()
    async with once_a_minute(ipv6_prefix=prefix) as get:
        assert [await get("fd00::1") for _ in range(2)] == [200, 429]
        world.start(command, "cron")
        await done.wait()
        assert await get("fd00::1") == 200


@gossip.sim.test(seeds=1)
async def test_a_key_function_may_be_async_and_none_stands_for_the_address(world):
    async def api_key(request):
        return request.headers.get("key")

    async with once_a_minute(api_key) as get:
        keys = [{"key": "ada"}, {"key": "192.0.2.1"}, {}] * 2
        assert [await get(**each) for each in keys] == [200] * 3 + [429] * 3


@pytest.fixture
def proxy_warnings(monkeypatch, caplog):
    monkeypatch.setattr(_client_address, "_remedies_logged", set())
    return lambda: [each for each in caplog.messages if "X-Forwarded-For" in each]


@pytest.mark.parametrize("proxy", ["10.0.0.1", "::ffff:10.0.0.1", "100.64.0.1", "fd00::1", None])
@gossip.sim.test(seeds=1)
async def test_an_untrusted_proxy_is_reported_once_and_earns_no_new_limit(
    world, proxy, proxy_warnings
):
    async with once_a_minute() as get:
        assert await get(proxy, **{"X-Forwarded-For": "8.8.4.4"}) == 200
        assert not proxy_warnings()
        for client in "10.0.0.15", "8.8.8.8":
            assert await get(proxy, **{"X-Forwarded-For": client}) == 429
            [warning] = proxy_warnings()
    assert f"refused {proxy or 'the peer of a Unix socket'}," in warning
    assert "--forwarded-allow-ips" in warning


@gossip.sim.test(seeds=1)
async def test_a_trusted_proxy_a_public_address_and_another_key_get_no_warning(
    world, proxy_warnings
):
    requests = [
        ("10.0.0.1", {}),
        ("10.0.0.2", {"X-Forwarded-For": "8.8.4.4, 10.0.0.2,10.9.9.9"}),
        ("10.0.0.3", {"X-Forwarded-For": "10.0.0.3:4711"}),
        ("fd00::1", {"X-Forwarded-For": "[fd00::1]:4711"}),
        ("8.8.8.8", {"X-Forwarded-For": "8.8.4.4"}),
        ("::ffff:8.8.8.9", {"X-Forwarded-For": "8.8.4.4"}),
        ("testclient", {"X-Forwarded-For": "8.8.4.4"}),
        ("10.0.0.4", {"X-Forwarded-For": "8.8.4.4", "key": "ada"}),
    ]
    async with once_a_minute(lambda request: request.headers.get("key")) as get:
        for address, headers in requests:
            assert [await get(address, **headers) for _ in range(2)] == [200, 429]
    assert not proxy_warnings()


@gossip.sim.test(seeds=1)
async def test_a_mocked_request_without_headers_is_refused_like_a_real_one(world):
    site = gossip.App("site")
    take = rate_limit(site.limit("calls", 1, per=60))
    requests = [
        Mock(client=Mock(host="10.0.0.1")),
        SimpleNamespace(client=SimpleNamespace(host="10.0.0.2")),
        Request({"type": "http", "client": ("10.0.0.3", 4711)}),
        async_mock := AsyncMock(client=Mock(host="10.0.0.4")),
    ]
    async with gossip.Node() as node, site.run(node):
        for request in requests:
            assert await take(request)
            with pytest.raises(HTTPException, match="429"):
                await take(request)
    assert not async_mock.headers.mock_calls  # each call would be a coroutine that nobody awaits


@gossip.sim.test(seeds=1)
async def test_the_key_0_and_an_empty_key_do_not_stand_for_the_address(world):
    keys = {"zero": 0, "empty": "", "none": None}
    async with once_a_minute(lambda request: keys[request.headers["key"]]) as get:
        assert [await get(key=each) for each in keys] == [200] * 3
        assert [await get("192.0.2.2", key=each) for each in keys] == [429, 429, 200]


@gossip.sim.test(seeds=1)
async def test_a_key_can_depend_on_the_current_user(world):
    async def current_user(token: Annotated[str | None, Header()] = None):
        if token == "forged":
            raise HTTPException(401)
        return token and {"id": len(token) - 1}

    async def user_id(user: Annotated[dict | None, Depends(current_user)]):
        return user["id"] if user else None

    async with once_a_minute(key=Depends(user_id)) as get:
        assert await get(token="forged") == 401
        assert [await get(token=each) for each in ("a", "bb", "c")] == [200, 200, 429]
        assert [await get(), await get(), await get("192.0.2.2")] == [200, 429, 200]


@gossip.sim.test(seeds=1)
async def test_the_addresses_of_an_ipv6_network_can_count_as_one_client(world):
    async with once_a_minute(ipv6_prefix=64) as get:
        assert [await get(f"2001:db8::{last}") for last in ("1", "2", "a:b:c:d")] == [200, 429, 429]
        assert await get("2001:db8:0:1::1") == 200
        assert [await get("fe80::1%eth0"), await get("fe80::2%eth0")] == [200, 429]
        # The clients of a dual-stack socket or a NAT64 gateway share a /64, but are not one.
        for address in "::ffff:192.0.2.1", "::ffff:192.0.2.2", "64:ff9b::192.0.2.3", "unix":
            assert [await get(address), await get(address)] == [200, 429]
        assert await get("192.0.2.1") == 429


@gossip.sim.test(seeds=1)
async def test_by_default_a_public_ipv6_network_is_one_client_and_a_private_one_is_not(world):
    async with once_a_minute() as get:
        assert [await get(f"2001:db8::{last}") for last in (1, 2)] == [200, 429]
        for start in "2001:db8:0:1::", "2001:db8:0:2::":
            assert await get(f"{start}1") == 200
        for start in "fd00::", "fe80::", "::ffff:192.0.2.":
            assert [await get(f"{start}{last}") for last in (1, 2, 1)] == [200, 200, 429]


@gossip.sim.test(seeds=1)
async def test_each_ipv6_address_can_count_as_a_client(world):
    async with once_a_minute(ipv6_prefix=128) as get:
        assert [await get(f"2001:db8::{last}") for last in (1, 2, 1)] == [200, 200, 429]


@pytest.mark.parametrize("prefix", [0, 129, "64"])
def test_a_bad_prefix_is_refused_at_once(prefix):
    with pytest.raises(gossip.ArgumentError, match="ipv6_prefix must be"):
        rate_limit(gossip.App("site").limit("calls", 1, per=60), ipv6_prefix=prefix)


def test_an_annotated_alias_of_a_dependency_is_refused_as_a_key():
    with pytest.raises(gossip.WrongTypeError, match="key must be a function or Depends"):
        rate_limit(gossip.App("site").limit("calls", 1, per=60), Annotated[str, Depends(str)])


@gossip.sim.test(seeds=1)
async def test_the_program_of_the_manual_admits_five_logins_through_a_crash(world):
    clients = {}

    async def worker(name):
        program = {"__name__": __name__}
        exec(block("docs/recipes/limit-a-rate.md", "FastAPI("), program)
        async with gossip.Node(name, seeds=["w0"]) as node, program["site"].run(node):
            transport = httpx.ASGITransport(program["app"])
            clients[name] = httpx.AsyncClient(transport=transport, base_url="http://site")
            await asyncio.Event().wait()

    def login(host):
        request = clients[host.name].post("/login")
        return asyncio.create_task(request, context=host.process.context.copy())

    hosts = [world.start(worker, f"w{number}") for number in range(3)]
    await world.until(lambda: len(clients) == 3)
    await asyncio.sleep(2)
    assert [(await login(host)).status_code for host in hosts] == [200] * 3
    world.kill(hosts.pop())
    responses = [await login(host) for host in hosts * 2]
    assert [each.status_code for each in responses] == [200, 200, 429, 429]
    assert 55 <= int(responses[-1].headers["Retry-After"]) <= 60
