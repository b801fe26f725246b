"""With aiohttp, a POST reaches one instance at most, and no connection is lost. In virtual time."""

import asyncio
import gc
from contextlib import suppress

import aiohttp
import pytest

import gossip.sim
from gossip.contrib.aiohttp import middleware
from tests.contrib.routed_site import site_of


@gossip.sim.test(seeds=1)
async def test_an_upload_is_not_sent_again_if_its_generator_raises_a_connect_timeout(world):
    def parts():
        yield b"first"
        raise aiohttp.ConnectionTimeoutError

    async with site_of(world, "aiohttp", instances=2) as site:
        outcome = await site.send("PUT", "/sleep/1", body=parts())
        assert isinstance(outcome.result, aiohttp.ConnectionTimeoutError)
        assert site.counters()["attempts"] == 1


@gossip.sim.test(seeds=1)
async def test_a_refused_connection_counts_as_unsent_if_an_outer_middleware_sends_again(world):
    async def twice(request, send):
        await (await send(request)).read()
        site.servers[site.seen[0]].close()
        return await send(request)

    async with site_of(world, "aiohttp", instances=2) as site:
        options = {"middlewares": [twice, middleware(site.services)]}
        outcome = await site.send("POST", "/sleep/0", headers={"Gossip-Key": "a"}, **options)
        assert (outcome.result, site.counters()["attempts"]) == (200, 3)


@gossip.sim.test(seeds=1)
async def test_a_post_that_is_sent_after_its_attempt_was_given_up_goes_nowhere_else(world):
    async def cancelled_late(request, send):
        """Like `wait_for` in Python 3.11, whose task can send before it is cancelled."""
        try:
            return await send(request)
        except asyncio.CancelledError:
            world.heal()
            await (await send(request)).read()
            raise

    async with site_of(world, "aiohttp", instances=2) as site:
        world.block([asyncio.get_running_loop().current_process().host], [*site.hosts.values()])
        middlewares = [middleware(site.services), cancelled_late]
        error, runs, _ = await site.send("POST", "/sleep/0", middlewares=middlewares)
        assert runs == 1
        assert "may have run" in str(error)


async def post_batch(site, fault):
    """Six POSTs for one instance wait for one connection. Returns the statuses or errors."""
    posts = (site.client.request("POST", "http://web/sleep/2") for _ in range(6))
    for name in [*site.hosts][1:]:
        await site.catalogs[name].deregister("web")
    await asyncio.sleep(1)
    batch = asyncio.gather(*posts, return_exceptions=True)
    await site.world.until(lambda: site.seen)
    await site.catalogs["web-1"].register("web", port=80)
    await asyncio.sleep(1)
    fault(site.hosts["web-0"])
    return [getattr(each, "status", each) for each in await batch]


@pytest.mark.parametrize("fault", ["crash", "kill"])
@gossip.sim.test(seeds=1)
async def test_posts_that_wait_for_a_connection_leave_a_failed_member(world, fault):
    async with site_of(world, "aiohttp", connections=1) as site:
        sent, *queued = await post_batch(site, getattr(world, fault))
        assert isinstance(sent, site.client.no_response)
        assert queued == [200] * 5
        assert site.seen == ["web-0"] + ["web-1"] * 5


@gossip.sim.test(seeds=1)
async def test_posts_that_wait_for_a_connection_keep_their_instance_through_a_stall(world):
    async with site_of(world, "aiohttp", connections=1) as site:
        assert await post_batch(site, lambda host: world.stall(host, 2)) == [200] * 6
        assert site.seen == ["web-0"] * 6


@pytest.mark.filterwarnings("ignore::ResourceWarning")
@gossip.sim.test(seeds=1)
async def test_the_garbage_collector_frees_the_connection_of_a_broken_stream(world):
    async def follow_without_closing():
        response = await site.client.client.get("http://web/pause/90")
        world.kill(site.hosts[site.seen[0]])
        with suppress(aiohttp.ClientError):
            await response.content.read()

    asyncio.get_running_loop().set_exception_handler(lambda *_: None)  # "Unclosed connection"
    async with site_of(world, "aiohttp", instances=2, connections=1) as site:
        await follow_without_closing()
        await asyncio.sleep(2)
        gc.collect()
        assert (await asyncio.wait_for(site.send("GET", "/sleep/0"), 10)).result == 200


@gossip.sim.test(seeds=1)
async def test_a_program_that_keeps_only_the_content_of_a_response_reads_all_of_it(world):
    async with site_of(world, "aiohttp", instances=1) as site:
        content = (await site.client.client.get("http://web/pause/5")).content
        gc.collect()
        assert await content.read() == b"ok"
