"""`Balancer`: which instance gets a request. In virtual time, and without a protocol."""

import asyncio
from collections import Counter
from contextlib import ExitStack, asynccontextmanager

import pytest
from prometheus_client import CollectorRegistry

import gossip
import gossip.sim
from gossip.catalog import TTL, Balancer, Services
from gossip.contrib._http_routing import HttpBalancer
from gossip.contrib.prometheus import GossipCollector
from tests.support import metrics


@asynccontextmanager
async def balanced(world, *ports, **settings):
    """Gives the services of a node that has an instance of `web` at each port, and a balancer."""
    started = asyncio.Future()

    async def program(name):
        async with gossip.Node(name, state=True, **settings) as node, Services(node) as services:
            for port in ports:
                await services.register("web", id=str(port), port=port)
            started.set_result(services)
            await asyncio.Event().wait()

    await world.run(program, "a")
    services = await started
    yield services, Balancer(services)


async def call(balancer, slow=(), failing=(), **options):
    """Returns the port that got the request."""
    for attempt in balancer.attempts("web", **options):
        with attempt:
            port = attempt.address.port
            if port in failing:
                attempt.failed(retry=False)
            else:
                await attempt.wait(asyncio.sleep(0.1 if port in slow else 0.01))
    return port


async def shares(balancer, count=300, **options):
    ports = Counter([await call(balancer, **options) for _ in range(count)])
    return Counter({port: times / count for port, times in ports.items()})


def begin(stack, balancer, **options):
    """Starts a request that lasts as long as the stack, and returns its port."""
    return stack.enter_context(next(balancer.attempts("web", **options))).address.port


@gossip.sim.test(seeds=2)
async def test_the_weights_of_the_workers_at_one_address_add_up(world):
    async with balanced(world, 1) as (services, balancer):
        await services.register("web", id="first", port=2, weights=(5, 1))
        await services.register("web", id="second", port=2, weights=(4, 1))
        assert (await shares(balancer))[1] == pytest.approx(0.1, abs=0.05)


@gossip.sim.test(seeds=1)
async def test_an_instance_that_warns_has_its_second_weight_and_serves_if_none_passes(world):
    async with balanced(world) as (services, balancer):
        for port, weights in (1, (9, 9)), (2, (9, 1)), (3, (9, 0)):
            await services.register("web", id=str(port), port=port, weights=weights, check=TTL(99))
            services.report(str(port), "passing" if port == 1 else "warning")
        assert await shares(balancer) == pytest.approx({1: 0.9, 2: 0.1}, abs=0.05)
        services.report("1", "critical")
        assert (await call(balancer), services.pick("web")) == (2, None)
        services.report("2", "critical")
        assert await call(balancer) == 3


@gossip.sim.test(seeds=2)
async def test_a_slow_or_failing_instance_gets_few_requests_until_it_has_recovered(world):
    async with balanced(world, 1, 2, 3, 4) as (_, balancer):
        found = await shares(balancer, slow=[1], failing=[2])
        assert found[1] + found[2] < 0.03
        await asyncio.sleep(60)
        found = await shares(balancer)
        assert min(found[1], found[2]) > 0.15


@gossip.sim.test(seeds=2)
async def test_an_instance_that_keeps_a_request_waiting_gets_no_more(world):
    async with balanced(world, 1, 2, 3) as (_, balancer):
        await shares(balancer, 10)
        with ExitStack() as stack:
            stuck = begin(stack, balancer)
            assert stuck not in await shares(balancer, 50)


@gossip.sim.test(seeds=1)
async def test_all_balancers_agree_on_a_key_and_move_only_the_keys_of_a_removed_instance(world):
    async with balanced(world, 1, 2, 3, 4) as (services, balancer):
        keys = [f"user {number}" * number for number in range(60)]
        before = {key: await call(balancer, key=key, slow=[2]) for key in keys}
        assert min(Counter(before.values())[port] for port in (1, 2, 3, 4)) > 5
        await services.deregister("1")
        other = Balancer(services)
        moved = [key for key in keys if await call(other, key=key.encode()) != before[key]]
        assert moved == [key for key in keys if before[key] == 1]


@gossip.sim.test(seeds=1)
async def test_a_key_skips_an_instance_only_while_that_is_overloaded_or_fails(world):
    async with balanced(world, 1, 2, 3, 4, 5) as (_, balancer):
        owner = await call(balancer, key="a")
        with ExitStack() as stack:
            loads = Counter(begin(stack, balancer, key="a") for _ in range(30))
        assert loads[owner] == max(loads.values()) == 10  # 1.25 times the mean, plus 2
        ports = [await call(balancer, key="a", failing=[owner]) for _ in range(3)]
        assert ports[0] == ports[1] == owner != ports[2]
        await asyncio.sleep(6)
        assert await call(balancer, key="a") == owner


@gossip.sim.test(seeds=1)
async def test_a_request_without_an_instance_says_why_and_is_counted_if_the_name_is_known(world):
    async with balanced(world, 1) as (services, balancer):
        await call(balancer)
        with pytest.raises(gossip.UnavailableError, match=r"no member .* a service 'wbe'"):
            next(balancer.attempts("wbe"))
        await services.maintain("1")
        await services.register("web", id="no port")
        for number, no_host in enumerate(["a/b", "web..prod", "10.0.0.1:80"]):
            await services.register("web", id=f"no host {number}", address=no_host, port=2)
        with pytest.raises(gossip.UnavailableError, match=r"is healthy .* \(5 registered\)"):
            next(balancer.attempts("WEB"))
        (registry := CollectorRegistry()).register(GossipCollector(services.node))
        assert {name: it for name, it in metrics.read(registry).items() if "service" in name} == {
            'gossip_service_attempts_total{service="web"}': 1,
            'gossip_service_repeats_total{service="web"}': 0,
            'gossip_service_errors_total{service="web"}': 1,
        }


@gossip.sim.test(seeds=1)
async def test_a_node_that_has_not_joined_says_so(world):
    async with balanced(world, seeds=["10.9.9.9"], retry_join=1) as (_, balancer):
        with pytest.raises(gossip.UnavailableError, match="has not joined its pool"):
            await call(balancer)


@gossip.sim.test(seeds=1)
async def test_an_unknown_service_names_the_label_of_a_lone_node_and_else_the_variable(world):
    async with balanced(world, label="shop") as (services, balancer):
        with pytest.raises(gossip.UnavailableError, match=r"alone .* label \(here 'shop'\)"):
            await call(balancer)
        async with gossip.Node("b", seeds=["a"], label="shop"):
            await services.node.wait_for(2)
            with pytest.raises(gossip.UnavailableError, match="GOSSIP_SERVICE"):
                await call(balancer)


@gossip.sim.test(seeds=1)
async def test_a_closed_node_refuses_new_requests_and_lets_others_finish(world):
    async with balanced(world, 1) as (_, balancer):
        with next(balancer.attempts("web")) as attempt:
            await world.stop(*world.hosts)
            attempt.check()
        with pytest.raises(gossip.ClosedError):
            await call(balancer)


@gossip.sim.test(seeds=1)
async def test_a_cancellation_is_not_taken_for_the_end_of_patience(world):
    async with balanced(world, 1, 2, 3) as (services, _):

        async def cancelled_meanwhile():
            try:
                await asyncio.Event().wait()
            finally:
                task.cancel()
                await asyncio.sleep(0)

        async def request():
            for attempt in Balancer(services, patience=1).attempts("web", repeat=True):
                with attempt:
                    await attempt.wait(cancelled_meanwhile())

        await asyncio.wait([task := asyncio.create_task(request())])
        assert (task.cancelled(), task.cancelling()) == (True, 1)
        assert services.node.stats().services["web"]["attempts"] == 1


@gossip.sim.test(seeds=1)
async def test_bad_arguments_are_refused(world):
    async with balanced(world, 1) as (services, balancer):
        for source in services.node, None, lambda: None:
            with pytest.raises(
                gossip.WrongTypeError, match=r"expected a gossip\.catalog\.Services"
            ):
                await call(Balancer(source))
        for patience in 0, -1, float("nan"), "1", True:
            with pytest.raises(gossip.ArgumentError, match="patience must be"):
                Balancer(services, patience=patience)
        for options in {"key": 1}, {"repeat": "no"}, {"tag": ["v2"]}:
            with pytest.raises(gossip.WrongTypeError):
                await call(balancer, **options)


@gossip.sim.test(seeds=1)
async def test_a_success_resets_the_errors_that_would_move_a_key(world):
    async with balanced(world, 1, 2, 3) as (_, balancer):
        owner = await call(balancer, key="a")
        for _ in range(3):
            assert await call(balancer, key="a", failing=[owner]) == owner
            assert await call(balancer, key="a") == owner


@gossip.sim.test(seeds=1)
async def test_a_key_returns_five_seconds_after_the_last_error(world):
    async with balanced(world, 1, 2, 3) as (_, balancer):
        [owner] = {await call(balancer, key="a", failing=[1, 2, 3]) for _ in range(2)}
        await asyncio.sleep(4.9)
        assert await call(balancer, key="a") != owner
        await asyncio.sleep(0.2)
        assert await call(balancer, key="a") == owner


@gossip.sim.test(seeds=1)
async def test_an_instance_is_compared_with_two_others(world):
    """So the only idle instance of six gets half of the requests."""
    async with balanced(world, 1, 2, 3, 4, 5) as (services, balancer):
        with ExitStack() as stack:
            for _ in range(30):
                begin(stack, balancer)
            await services.register("web", id="6", port=6)
            ports = [next(balancer.attempts("web")).address.port for _ in range(1000)]
        assert ports.count(6) == pytest.approx(500, abs=60)


def retries(services, count, *, sent=True):
    """Returns the retries of `count` failing requests, each of which has a new balancer."""
    found = 0
    for _ in range(count):
        for attempt in Balancer(services).attempts("web", repeat=True):
            with attempt:
                found += attempt.failed(sent=sent)
    return found


@gossip.sim.test(seeds=1)
async def test_all_balancers_share_a_budget_of_20_retries_and_a_fifth_of_the_requests(world):
    async with balanced(world, 1, 2, 3) as (services, balancer):
        await shares(balancer, 50)  # saves up nothing beyond the 20
        assert retries(services, 13) == 20 + 2
        assert retries(services, 500) == 100
        assert retries(services, 10, sent=False) == 20


@gossip.sim.test(seeds=1)
async def test_a_new_balancer_avoids_an_instance_that_has_failed_another(world):
    async with balanced(world, 1, 2, 3) as (services, _):
        ports = [await call(Balancer(services), failing=[1]) for _ in range(50)]
        assert ports.count(1) == 1


@gossip.sim.test(seeds=1)
async def test_errors_stop_counting_after_about_half_a_minute(world):
    async with balanced(world, 1) as (services, balancer):
        await shares(balancer, 100, failing=[1])
        await services.register("web", id="2", port=2)
        await shares(balancer, 20, failing=[1])
        await asyncio.sleep(20)
        assert 1 not in await shares(balancer, 20)
        await asyncio.sleep(15)
        assert (await shares(balancer, 50))[1] > 0.3


@gossip.sim.test(seeds=1)
async def test_one_success_gives_an_instance_that_answered_404_its_share_again(world):
    async with balanced(world, 1) as (services, balancer):
        with next(HttpBalancer(services).http_attempts("web", False, None, None)) as attempt:
            attempt.is_repeated_for(404)
        await call(balancer)
        await services.register("web", id="2", port=2)
        assert (await shares(balancer, 50))[1] > 0.3


@pytest.mark.parametrize(
    ("instances", "empty", "share"), [(3, [], 1), (3, [1, 2, 3], 1), (3, [1], 1 / 3), (2, [1], 0.5)]
)
@gossip.sim.test(seeds=1)
async def test_a_quick_instance_is_preferred_unless_it_alone_answers_empty(
    world, instances, empty, share
):
    async with balanced(world, *range(1, instances + 1)) as (services, _):
        balancer, ports = HttpBalancer(services), []
        for _ in range(300):
            with next(balancer.http_attempts("web", False, None, None)) as attempt:
                ports.append(port := attempt.address.port)
                await asyncio.sleep(0.002 if port == 1 else 0.08)
                attempt.is_repeated_for(200, is_empty=port in empty)
        assert ports[100:].count(1) / 200 == pytest.approx(share, abs=0.1)


@gossip.sim.test(seeds=1)
async def test_one_unanswered_request_does_not_count_as_a_stall(world):
    """The service has had a long request before."""
    async with balanced(world, 1) as (services, balancer):
        await shares(balancer, 40)
        with next(balancer.attempts("web")):
            await asyncio.sleep(0.3)
        with ExitStack() as stack:
            begin(stack, balancer)
            await services.register("web", id="2", port=2)
            await asyncio.sleep(30)
            assert 1 in [begin(stack, balancer) for _ in range(5)]


@gossip.sim.test(seeds=1)
async def test_a_request_for_a_tag_that_no_instance_has_lists_the_existing_tags(world):
    async with balanced(world, 1) as (services, balancer):
        for tags, text in [
            ([], "without tags"),
            (["v2", "canary"], "with the tags 'canary', 'v2'"),
            ([f"t{number:02}" for number in range(23)], "'t19' and 3 more"),
            (["v9"], "is healthy and has a port"),
        ]:
            await services.register("web", tags=tags)
            with pytest.raises(gossip.UnavailableError, match=text):
                await call(balancer, tag="v9")


@pytest.mark.parametrize(
    ("failing_keys", "errors_each", "moves"),
    [(1, 2, False), (7, 2, False), (8, 2, True), (2, 1, True)],
)
@gossip.sim.test(seeds=1)
async def test_repeated_errors_of_a_few_keys_move_no_other_key(
    world, failing_keys, errors_each, moves
):
    async with balanced(world, 1, 2) as (_, balancer):
        other, *keys = [key for key in map(str, range(40)) if await call(balancer, key=key) == 1]
        for key in keys[:failing_keys]:
            await shares(balancer, errors_each, key=key, failing=[1])
        assert (await call(balancer, key=other) != 1) == moves
