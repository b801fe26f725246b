"""When the HTTP adapters repeat a request, with real members and clients in virtual time."""

import asyncio
from functools import partial

import aiohttp
import pytest

import gossip
import gossip.sim
from gossip.catalog import Balancer
from gossip.contrib.aiohttp import middleware
from tests.contrib.routed_site import site_of

each_client = pytest.mark.parametrize("kind", ["httpx", "aiohttp"])

REPEAT = {"Gossip-Repeat": "true"}


@each_client
@gossip.sim.test(seeds=1)
async def test_a_repeatable_request_leaves_a_machine_that_lost_power(world, kind):
    async with site_of(world, kind) as site:
        for method, options in ("GET", {}), ("POST", {"body": b"1", "headers": REPEAT}):
            result, runs, seconds = await site.send(method, "/sleep/2", world.crash, **options)
            assert (result, runs) == (200, 2)
            assert seconds < 2 + 2
            await asyncio.sleep(30)
        assert site.counters() == {"attempts": 4, "repeats": 2, "errors": 2}


@each_client
@gossip.sim.test(seeds=1)
async def test_a_post_waits_through_a_stall_and_ends_when_the_member_has_failed(world, kind):
    async with site_of(world, kind) as site:
        assert (await site.send("POST", "/sleep/2", lambda it: world.stall(it, 2)))[:2] == (200, 1)
        error, runs, seconds = await site.send("POST", "/sleep/2", world.crash)
        assert isinstance(error, site.client.no_response)
        assert "has failed; the request may have run" in str(error)
        assert runs == 1
        assert 2 < seconds < 30


@each_client
@gossip.sim.test(seeds=1)
async def test_a_request_waits_for_a_deregistered_instance_until_its_member_has_failed(world, kind):
    async def send_and_deregister(method, *, crash):
        site.seen.clear()
        request = asyncio.ensure_future(site.send(method, "/sleep/9", timeout=60))
        await world.until(lambda: site.seen)
        site.stops[site.seen[0]].set()
        await asyncio.sleep(3)
        if crash:
            world.crash(site.hosts[site.seen[0]])
        return await request

    async with site_of(world, kind) as site:
        assert (await send_and_deregister("GET", crash=False))[:2] == (200, 1)
        assert (await send_and_deregister("GET", crash=True))[:2] == (200, 2)
        assert "has failed" in str((await send_and_deregister("POST", crash=True)).result)


@each_client
@gossip.sim.test(seeds=1)
async def test_only_safe_or_marked_requests_run_again_and_at_most_three_times(world, kind):
    async with site_of(world, kind) as site:
        for method, options, runs in [
            *((method, {}, 3) for method in ("GET", "HEAD", "OPTIONS")),
            *((method, {}, 1) for method in ("POST", "PUT", "PATCH", "DELETE")),
            ("PUT", {"body": b"1", "headers": REPEAT}, 3),
            ("PUT", {"body": iter([b"1"]), "headers": REPEAT}, 1),
            ("GET", {"headers": {"Gossip-Repeat": "false"}}, 1),
        ]:
            outcome = await site.send(method, "/reset/0", **options)
            assert isinstance(outcome.result, site.client.no_response), method
            assert (outcome.runs, len(set(site.seen))) == (runs, runs), method


@each_client
@gossip.sim.test(seeds=1)
async def test_only_the_statuses_of_an_unavailable_server_are_repeated(world, kind):
    async with site_of(world, kind) as site:
        for status, runs in {404: 1, 429: 1, 500: 1, 502: 3, 503: 3, 504: 3}.items():
            assert (await site.send("GET", f"/status/{status}"))[:2] == (status, runs)
        assert (await site.send("POST", "/status/503"))[:2] == (503, 1)
        assert site.counters() == {"attempts": 13, "repeats": 6, "errors": 12}


@each_client
@gossip.sim.test(seeds=1)
async def test_repeats_have_a_budget_which_leaving_a_silent_member_does_not_need(world, kind):
    async with site_of(world, kind) as site:
        runs = sum([(await site.send("GET", "/reset/0")).runs for _ in range(20)])
        assert 20 + 20 <= runs <= 20 + 20 + 20 * 0.2
        while (await site.send("GET", "/reset/0")).runs == 1:
            pass
        assert (await site.send("GET", "/sleep/2", world.crash))[:2] == (200, 2)


@each_client
@gossip.sim.test(seeds=1)
async def test_an_upload_that_was_never_sent_goes_elsewhere(world, kind):
    async with site_of(world, kind) as site:
        key = {"Gossip-Key": "a"}
        await site.send("POST", "/sleep/0", headers=key)
        world.crash(site.hosts[site.seen[0]])
        result, runs, seconds = await site.send("POST", "/sleep/0", headers=key, body=iter([b"1"]))
        assert (result, runs) == (200, 1)
        assert 0.25 <= seconds < 0.3


@each_client
@gossip.sim.test(seeds=1)
async def test_patience_moves_a_repeatable_request_but_not_its_last_attempt(world, kind):
    async with site_of(world, kind, patience=0.5) as site:
        outcome = await site.send("GET", "/sleep/0.2", lambda it: world.block_loop(it, 2))
        assert outcome == (200, 2, pytest.approx(0.7, abs=0.05))
        await asyncio.sleep(5)
        assert await site.send("GET", "/sleep/3") == (200, 3, pytest.approx(4, abs=0.1))
        assert await site.send("POST", "/sleep/3") == (200, 1, pytest.approx(3, abs=0.1))


@each_client
@gossip.sim.test(seeds=1)
async def test_the_read_timeout_of_the_caller_ends_the_request(world, kind):
    async with site_of(world, kind) as site:
        error, runs, _ = await site.send("GET", "/sleep/9", timeout=1)
        assert isinstance(error, site.client.timed_out)
        assert runs == 1


@each_client
@gossip.sim.test(seeds=1)
async def test_a_request_stays_with_the_only_instance_while_that_is_silent(world, kind):
    async with site_of(world, kind, instances=1) as site:
        assert (await site.send("GET", "/sleep/1", lambda it: world.stall(it, 2)))[:2] == (200, 1)


@each_client
@gossip.sim.test(seeds=1)
async def test_neither_a_waiting_request_nor_an_idle_client_polls(world, kind, monkeypatch):
    async with site_of(world, kind) as site:
        checks = []
        monkeypatch.setattr(gossip.catalog.Attempt, "check", checks.append)
        assert (await site.send("GET", "/sleep/20")).result == 200
        await asyncio.sleep(20)
        assert checks == []
        assert site.services._parts.states.routes.listeners == {}


@gossip.sim.test(seeds=1)
async def test_waiting_for_the_connector_of_aiohttp_is_no_error_of_the_instance(world):
    async with site_of(world, "aiohttp", connections=1) as site:
        await asyncio.gather(*(site.send("POST", "/sleep/1.1") for _ in range(3)))
        assert site.counters() == {"attempts": 3, "repeats": 0, "errors": 0}


@gossip.sim.test(seeds=1)
async def test_requests_that_wait_for_the_connector_do_not_keep_one_at_a_dead_machine(world):
    async with site_of(world, "aiohttp", connections=1) as site:
        post = partial(site.send, "POST", "/sleep/0", headers={"Gossip-Key": "a"})
        await post()
        world.crash(site.hosts[site.seen[0]])
        outcomes = await asyncio.gather(post(), post())
        assert [each.result for each in outcomes] == [200, 200]
        assert max(each.seconds for each in outcomes) < 1.1


@each_client
@gossip.sim.test(seeds=1)
async def test_a_request_with_a_tag_stays_among_the_instances_with_that_tag(world, kind):
    async with site_of(world, kind) as site:
        for tag in site.hosts:
            await site.send("GET", "/status/503", headers={"Gossip-Tag": tag})
            assert site.seen == [tag]
        assert (await site.send("GET", "/status/503", headers={"Gossip-Tag": ""})).runs == 3
        error, *_ = await site.send("GET", "/sleep/0", headers={"Gossip-Tag": "v9"})
        assert "no instance of service 'web' with the tag 'v9'" in str(error)


@gossip.sim.test(seeds=1)
async def test_an_instance_that_alone_answers_404_is_avoided(world):
    async with site_of(world, "aiohttp", instances=3) as site:
        site.paths["web-0"] = "/status/404"
        statuses = [(await site.send("GET", "/status/200")).result for _ in range(40)]
        assert 1 <= statuses.count(404) <= 4


@gossip.sim.test(seeds=1)
async def test_a_callers_own_4xx_move_no_key_and_are_no_problem(world):
    async with site_of(world, "aiohttp") as site:
        seen = set()
        for status in [404, 401] * 8:
            await site.send("GET", f"/status/{status}", headers={"Gossip-Key": "a"})
            seen.update(site.seen)
            await asyncio.sleep(1)
        assert (len(seen), site.services.node.problems()) == (1, ())


@gossip.sim.test(seeds=1)
async def test_an_instance_that_has_deregistered_keeps_its_request_through_silence(world):
    async with site_of(world, "aiohttp") as site:
        request = asyncio.ensure_future(site.send("GET", "/sleep/9"))
        await world.until(lambda: site.seen)
        site.stops[site.seen[0]].set()
        await asyncio.sleep(2)
        world.stall(site.hosts[site.seen[0]], 3)
        assert (await request)[:2] == (200, 1)


@each_client
@gossip.sim.test(seeds=1)
async def test_the_last_attempt_has_the_callers_own_connect_timeout(world, kind):
    async with site_of(world, kind, instances=1) as site:
        world.partition(world.hosts[:1], site.hosts.values())
        asyncio.get_running_loop().call_later(0.5, world.heal)
        result, _, seconds = await site.send("GET", "/sleep/0")
        assert (result, seconds > 0.5) == (200, True)


@gossip.sim.test(seeds=1)
async def test_a_slow_post_runs_once_if_aiohttp_does_not_store_its_response(world, monkeypatch):
    async def send_and_forget(request, connection, send=aiohttp.ClientRequest.send):
        response = await send(request, connection)
        request.response = None
        return response

    monkeypatch.setattr(aiohttp.ClientRequest, "send", send_and_forget)
    async with site_of(world, "aiohttp") as site:
        assert (await site.send("POST", "/sleep/2"))[:2] == (200, 1)


@gossip.sim.test(seeds=1)
async def test_a_post_leaves_a_dead_machine_if_an_inner_middleware_uses_wait_for(world):
    async def with_timeout(request, send):
        return await asyncio.wait_for(send(request), 30)

    async with site_of(world, "aiohttp") as site:
        middlewares, headers = [middleware(site.services), with_timeout], {"Gossip-Key": "a"}
        async with aiohttp.ClientSession(middlewares=middlewares, headers=headers) as session:
            for runs in 1, 2:
                async with session.post("http://web/sleep/2") as response:
                    assert (response.status, len(site.seen)) == (200, runs)
                world.crash(site.hosts[site.seen[-1]])


@pytest.fixture
def no_budget(monkeypatch):
    monkeypatch.setattr("gossip.catalog.routing.service_state.REPEAT_BURST", 0)


@each_client
@gossip.sim.test(seeds=1)
async def test_leaving_a_crashed_member_needs_no_budget(world, kind, no_budget):
    async with site_of(world, kind) as site:
        assert (await site.send("GET", "/sleep/2", world.kill))[:2] == (200, 2)
        assert (await site.send("POST", "/sleep/2", world.kill)).runs == 1


@gossip.sim.test(seeds=1)
async def test_another_protocol_leaves_a_crashed_member_without_budget(world, no_budget):
    async def crash(address):
        world.kill(next(it for it in site.hosts.values() if it.address == address.host))
        raise ConnectionResetError

    async with site_of(world, "aiohttp") as site:
        attempts = Balancer(site.services).attempts("web", repeat=True)
        with next(attempts) as attempt:
            try:
                await attempt.wait(crash(attempt.address))
            except ConnectionError:
                attempt.failed()
        assert next(attempts).address != attempt.address


@gossip.sim.test(seeds=1)
async def test_a_live_server_that_resets_gets_no_free_retry_and_delays_one_error(world, no_budget):
    async with site_of(world, "aiohttp", instances=2) as site:
        outcomes = [await site.send("GET", "/reset/0") for _ in range(20)]
        assert {each.runs for each in outcomes} == {1}
        assert sorted(round(each.seconds) for each in outcomes) == [0] * 18 + [1] * 2


@each_client
@gossip.sim.test(seeds=1)
async def test_a_read_timeout_in_a_body_moves_no_key_and_is_no_problem(world, kind):
    async with site_of(world, kind) as site:
        seen = set()
        for _ in range(8):
            error, *_ = await site.send("GET", "/pause/9", timeout=2, headers={"Gossip-Key": "a"})
            assert isinstance(error, site.client.timed_out)
            seen.update(site.seen)
        assert (len(seen), site.services.node.problems()) == (1, ())


@each_client
@pytest.mark.parametrize(
    ("method", "path", "repeat", "moves"),
    [
        ("GET", "/download/9", "true", True),
        ("POST", "/queue/9", "true", True),
        ("POST", "/pause/9", "false", False),
        ("GET", "/queue/9", "false", False),
    ],
)
@gossip.sim.test(seeds=1)
async def test_a_key_leaves_a_stalled_download_or_post(world, kind, method, path, repeat, moves):
    async with site_of(world, kind, instances=2) as site:
        seen, headers = set(), {"Gossip-Key": "a", "Gossip-Repeat": repeat}
        for _ in range(3):
            await site.send(method, path, timeout=2, headers=headers)
            seen.update(site.seen)
        assert (len(seen), site.counters()["errors"]) == ((2, 3) if moves else (1, 0))


@pytest.mark.parametrize(("path", "instances"), [("/queue/40", 2), ("/pause/40", 1)])
@gossip.sim.test(seeds=1)
async def test_a_quiet_post_is_load_until_its_body_begins(world, path, instances):
    async with site_of(world, "aiohttp", instances=3) as site, asyncio.TaskGroup() as tasks:
        seen, headers = set(), {"Gossip-Key": "a"}
        for _ in range(8):
            for _ in range(3):
                await site.send("GET", "/sleep/0.01")
            tasks.create_task(site.client.request("POST", f"http://web{path}", headers=headers))
            await asyncio.sleep(2)
            seen.add(site.seen[-1])
        assert len(seen) == instances


@gossip.sim.test(seeds=1)
async def test_an_instance_is_avoided_if_only_its_bodies_stall(world):
    async with site_of(world, "aiohttp", instances=3) as site:
        site.paths["web-0"] = "/pause/9"
        results = [(await site.send("GET", "/sleep/0.01", timeout=1)).result for _ in range(40)]
        assert 36 <= results.count(200) < 40


@each_client
@gossip.sim.test(seeds=1)
async def test_idle_streams_steer_new_streams_but_no_short_requests(world, kind):
    async def open_streams(count):
        site.seen.clear()
        for _ in range(count):
            tasks.create_task(site.client.request("GET", "http://web/pause/40"))
            await asyncio.sleep(0.5)
        return site.seen

    async with site_of(world, kind, instances=1) as site, asyncio.TaskGroup() as tasks:
        await open_streams(20)
        await world.run(site.serve, "new")
        await asyncio.sleep(5)
        assert await open_streams(6) == ["new"] * 6
        replies = [await site.client.request("GET", "http://web/sleep/0.2") for _ in range(50)]
        assert 8 <= [each.text for each in replies[20:]].count("new") <= 22
