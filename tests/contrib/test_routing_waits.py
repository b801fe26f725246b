"""No wait of an adapter is endless: streams, crashed workers, idle connections. In virtual time."""

import asyncio

import aiohttp
import httpx
import pytest

import gossip
import gossip.sim
from gossip.catalog import Balancer
from gossip.contrib._connection_pools import Pools
from gossip.contrib._http_routing import HttpBalancer
from gossip.contrib.httpx import AsyncTransport
from tests.contrib.routed_site import site_of

each_client = pytest.mark.parametrize("kind", ["httpx", "aiohttp"])


@pytest.fixture(autouse=True)
def _workers_have_a_master(monkeypatch):
    monkeypatch.setattr("gossip.catalog.service_records.may_have_master", lambda: True)


async def begin_stream(site):
    """Returns a request whose body pauses for 90 s, and the name of its instance."""
    request = asyncio.ensure_future(site.send("GET", "/pause/90", timeout=600))
    await asyncio.sleep(1)
    return request, site.seen[0]


def cut_client_from(site, name):
    """The client's sockets are on the test's own host, which is not that of the caller's node."""
    client = asyncio.get_running_loop().current_process().host
    site.world.block([client], [site.hosts[name]])


async def end_node(site, name):
    """Ends a node without a leave, while its server's port stays open."""
    await site.catalogs[name].node.close()
    await site.world.until(lambda: site.services.node.member(name).status == "failed")


@each_client
@pytest.mark.parametrize("before", ["", "deregisters", "loses its node"])
@gossip.sim.test(seeds=1)
async def test_a_stream_from_a_dead_machine_ends_within_30_seconds(world, kind, before):
    async with site_of(world, kind) as site:
        request, name = await begin_stream(site)
        if before == "deregisters":
            site.stops[name].set()
        elif before:
            await end_node(site, name)
        await asyncio.sleep(2)
        world.crash(site.hosts[name])
        error, *_ = await asyncio.wait_for(request, 30)
        assert isinstance(error, httpx.TransportError | aiohttp.ClientPayloadError)
        assert site.counters()["errors"] == 1


@each_client
@gossip.sim.test(seeds=1)
async def test_a_stream_goes_on_if_only_its_member_has_failed(world, kind):
    async with site_of(world, kind, patience=0.5) as site:
        request, name = await begin_stream(site)
        await end_node(site, name)
        assert (await request)[:2] == (200, 1)


@gossip.sim.test(seeds=1)
async def test_a_stream_outlasts_a_cut_link_while_its_member_is_alive(world):
    async with site_of(world, "httpx") as site:
        request, name = await begin_stream(site)
        cut_client_from(site, name)
        await asyncio.sleep(60)
        world.heal()
        assert (await request).result == 200


@pytest.mark.parametrize(("expiry", "least", "most"), [(5, 29, 61), (200, 199, 231)])
@gossip.sim.test(seeds=1)
async def test_an_idle_pool_is_closed_without_another_request(world, expiry, least, most):
    async with site_of(world, "aiohttp", instances=1) as site:
        closed = []
        pools = Pools(object, closed.append, keep_seconds=expiry)
        for pause in 0, 15:
            await asyncio.sleep(pause)
            with next(HttpBalancer(site.services).http_attempts("web", False, None, None)) as it:
                pool = pools.get(it)
        await asyncio.sleep(least)
        assert closed == []
        await asyncio.sleep(most - least)
        assert closed == [pool]


async def keep_only_the_first(site):
    """The other members stay, so that the caller does not count as isolated."""
    for name in [*site.hosts][1:]:
        site.stops[name].set()
    await asyncio.sleep(2)


@each_client
@gossip.sim.test(seeds=1)
async def test_the_address_of_the_only_worker_is_tried_for_15_seconds_after_its_crash(world, kind):
    async with site_of(world, kind) as site:
        await keep_only_the_first(site)
        await end_node(site, "web-0")
        assert site.services.pick("web") is None
        with pytest.raises(gossip.UnavailableError):
            next(Balancer(site.services).attempts("web"))
        assert (await site.send("POST", "/sleep/13")).result == 200
        error, _, seconds = await site.send("POST", "/sleep/9")
        assert ("has failed" in str(error), seconds < 3) == (True, True)
        assert "no instance" in str((await site.send("POST", "/sleep/0")).result)


@each_client
@gossip.sim.test(seeds=1)
async def test_the_callers_timeout_ends_the_wait_for_the_next_worker(world, kind):
    async with site_of(world, kind) as site:
        await keep_only_the_first(site)
        await end_node(site, "web-0")
        error, _, seconds = await site.send("POST", "/sleep/13", timeout=2)
        assert isinstance(error, site.client.timed_out)
        assert seconds == pytest.approx(2, abs=0.1)


@gossip.sim.test(seeds=1)
async def test_the_address_of_a_crashed_process_without_a_master_is_not_tried(world, monkeypatch):
    monkeypatch.setattr("gossip.catalog.service_records.may_have_master", lambda: False)
    async with site_of(world, "aiohttp") as site:
        await keep_only_the_first(site)
        await end_node(site, "web-0")
        assert "no instance" in str((await site.send("POST", "/sleep/0")).result)


@each_client
@pytest.mark.parametrize("is_crash_known", [False, True])
@gossip.sim.test(seeds=1)
async def test_a_crashed_worker_is_not_tried_after_a_refused_connection(
    world, kind, is_crash_known
):
    async with site_of(world, kind) as site:
        await keep_only_the_first(site)
        site.servers["web-0"].close()
        if is_crash_known:
            await end_node(site, "web-0")
        assert "tried at" in str((await site.send("POST", "/sleep/0")).result)
        await end_node(site, "web-0")
        assert "no instance" in str((await site.send("POST", "/sleep/0")).result)


@gossip.sim.test(seeds=1)
async def test_a_crashed_worker_is_not_tried_beside_another_instance(world):
    async with site_of(world, "aiohttp", instances=2) as site:
        await end_node(site, "web-0")
        await site.send("GET", "/status/503")
        assert site.seen == ["web-1"]


@pytest.mark.parametrize("why", ["maintenance", "deregistered", "no power"])
@gossip.sim.test(seeds=1)
async def test_only_a_worker_that_crashed_while_healthy_is_tried(world, why):
    async with site_of(world, "aiohttp") as site:
        await site.send("GET", "/sleep/0")
        if why == "maintenance":
            await site.catalogs["web-0"].maintain("web")
        elif why == "deregistered":
            site.stops["web-0"].set()
        await keep_only_the_first(site)
        if why == "no power":
            world.crash(site.hosts["web-0"])
            await world.until(lambda: site.services.pick("web") is None)
        else:
            await end_node(site, "web-0")
        assert isinstance((await site.send("GET", "/sleep/0")).result, site.client.unavailable)
        assert site.counters()["attempts"] == 1


@gossip.sim.test(seeds=1)
async def test_an_earlier_crash_at_its_port_does_not_end_the_request_of_a_stopping_worker(world):
    async with site_of(world, "aiohttp", instances=2) as site:
        await site.catalogs["web-1"].register("web", address=site.hosts["web-0"].address, port=80)
        await asyncio.sleep(2)
        await end_node(site, "web-1")
        await asyncio.sleep(20)
        outcome = await site.send("POST", "/sleep/5", lambda _: site.stops["web-0"].set())
        assert outcome.result == 200


async def begin_stream_beside_a_crashed_worker(site):
    await keep_only_the_first(site)
    await site.catalogs["web-1"].register("web", address=site.hosts["web-0"].address, port=80)
    await asyncio.sleep(2)
    await site.send("GET", "/sleep/0")  # the caller tracks failures from its first request on
    await end_node(site, "web-1")
    request, _ = await begin_stream(site)
    return request


@gossip.sim.test(seeds=1)
async def test_a_stream_beside_a_crashed_worker_outlasts_a_cut_link(world):
    async with site_of(world, "httpx") as site:
        request = await begin_stream_beside_a_crashed_worker(site)
        cut_client_from(site, "web-0")
        await asyncio.sleep(30)
        world.heal()
        assert (await request).result == 200


@pytest.mark.parametrize("leaves", [False, True])
@gossip.sim.test(seeds=1)
async def test_a_stream_beside_a_crashed_worker_ends_with_its_machine(world, leaves):
    async with site_of(world, "httpx") as site:
        request = await begin_stream_beside_a_crashed_worker(site)
        if leaves:
            await site.catalogs["web-0"].node.leave()
        world.crash(site.hosts["web-0"])
        error, *_ = await asyncio.wait_for(request, 30)
        assert isinstance(error, httpx.TransportError)


@gossip.sim.test(seeds=1)
async def test_a_request_ends_with_its_machine_after_another_worker_of_its_port_has_left(world):
    async with site_of(world, "aiohttp") as site:
        await keep_only_the_first(site)
        await site.catalogs["web-1"].register("web", address=site.hosts["web-0"].address, port=80)
        await asyncio.sleep(2)
        request = asyncio.ensure_future(site.send("POST", "/sleep/90", timeout=600))
        await world.until(lambda: site.seen)
        await site.catalogs["web-1"].node.leave()
        world.crash(site.hosts["web-0"])
        error, *_ = await asyncio.wait_for(request, 30)
        assert "has failed" in str(error)


@each_client
@gossip.sim.test(seeds=1)
async def test_a_crashed_container_raises_the_error_of_a_service_without_instances(world, kind):
    """Its address is gone, so the connection is not refused."""
    async with site_of(world, kind) as site:
        await keep_only_the_first(site)
        await end_node(site, "web-0")
        world.crash(site.hosts["web-0"])
        assert isinstance((await site.send("GET", "/sleep/0")).result, site.client.unavailable)


@gossip.sim.test(seeds=1)
async def test_the_callers_request_keeps_its_own_timeouts(world):
    async with site_of(world, "aiohttp", instances=2) as site:
        request = httpx.Request("GET", "http://web/sleep/0", extensions={"timeout": {"connect": 9}})
        async with httpx.AsyncClient(transport=AsyncTransport(site.services)) as client:
            await client.send(request)
        assert request.extensions == {"timeout": {"connect": 9}}


@pytest.mark.parametrize("kind", ["httpx", "aiohttp"])
@gossip.sim.test(seeds=1)
async def test_a_post_returns_to_a_distant_instance_if_the_only_other_refuses_it(world, kind):
    async with site_of(world, kind, instances=2) as site:
        world.network(delay=(0.15, 0.15))
        site.servers["web-1"].close()
        outcomes = [await site.send("POST", "/sleep/0") for _ in range(20)]
        assert {(each.result, each.runs) for each in outcomes} == {(200, 1)}
        assert site.counters()["repeats"] > 20  # some needed a third attempt
