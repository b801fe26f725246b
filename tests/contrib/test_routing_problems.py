"""Requests that keep failing are a warning in the log and in `problems()`. In virtual time."""

import asyncio
from contextlib import suppress

import pytest

import gossip.sim
from tests.contrib.routed_site import site_of


def problems(site):
    return {it.where: it.text for it in site.services.node.problems() if it.code == "service"}


async def send(site, path, count, every):
    for _ in range(count):
        await asyncio.sleep(every)
        await site.send("POST", path)


@pytest.mark.parametrize(("count", "every"), [(4, 20), (10, 1)])
@gossip.sim.test(seeds=1)
async def test_five_failures_over_ten_seconds_are_one_warning(world, count, every, caplog):
    async with site_of(world, "aiohttp", instances=1) as site:
        await send(site, "/status/500", count, every)
        assert problems(site) == {}
        await send(site, "/status/500", 1, every)
        assert [*problems(site)] == ["web"]
        assert f"status 500 at {site.hosts['web-0'].address}:80" in problems(site)["web"]
        await send(site, "/status/500", 3, every)
        assert caplog.text.count("requests to service 'web' keep failing") == 1


@pytest.mark.parametrize("path", ["/status/200", "/pause/1", "/status/404"])
@gossip.sim.test(seeds=1)
async def test_a_response_that_is_no_error_ends_the_problem(world, path):
    async with site_of(world, "aiohttp", instances=1) as site:
        await send(site, "/reset/0", 5, 3)
        assert problems(site)
        await site.send("GET", path)
        assert problems(site) == {}


@gossip.sim.test(seeds=1)
async def test_a_problem_ends_five_minutes_after_the_last_failure(world):
    async with site_of(world, "aiohttp", instances=0) as site:
        await send(site, "/sleep/0", 5, 3)
        await asyncio.sleep(299)
        assert "no member of the pool has registered" in problems(site)["web"]
        await asyncio.sleep(2)
        assert problems(site) == {}


@gossip.sim.test(seeds=1)
async def test_a_failing_instance_is_a_problem_until_it_is_deregistered(world):
    async with site_of(world, "aiohttp", instances=2) as site:
        site.paths["web-0"] = "/status/503"
        await send(site, "/status/200", 50, 3)
        assert [*problems(site)] == [f"web at {site.hosts['web-0'].address}:80"]
        site.stops["web-0"].set()
        await send(site, "/status/200", 1, 3)
        assert problems(site) == {}


@pytest.mark.parametrize(("seconds", "is_problem"), [(0.9, False), (1.1, True)])
@gossip.sim.test(seeds=1)
async def test_a_request_that_is_cancelled_after_a_second_has_failed(world, seconds, is_problem):
    async with site_of(world, "aiohttp", instances=1) as site:
        for _ in range(13):
            with suppress(TimeoutError):
                await asyncio.wait_for(site.client.request("GET", "http://web/sleep/9"), seconds)
        assert bool(problems(site)) is is_problem
