"""No request waits for all instances of a large service, and none gets a wrong answer for that."""

import asyncio
import random
from contextlib import asynccontextmanager

import pytest

import gossip
from gossip._io import slices
from gossip.catalog import TTL, Balancer, Services
from gossip.catalog.records import (
    CHECK,
    SERVICE,
    Check,
    Health,
    Service,
    write_check,
    write_service,
)
from gossip.catalog.routing.sample import Sample
from gossip.catalog.routing.targets import Query
from gossip.catalog.snapshot import build_catalog
from tests.support.call_counts import python_calls
from tests.support.catalog_nodes import SECONDS_MAX, node, services
from tests.support.nodes import SLOW_ENOUGH

pytestmark = pytest.mark.sockets
SIZE = 400


@pytest.fixture(autouse=True)
def short_slices(monkeypatch):
    monkeypatch.setattr(slices, "SLICE_ITEMS_MAX", 3)


def put(own, number, port=None, **fields):
    service = Service("web", str(number), port or 1000 + number, **fields)
    own.state[SERVICE + service.id] = write_service(service)


def set_health(own, status, number=""):
    own.state[f"{CHECK}c{number}"] = write_check(
        Check(f"c{number}", "c", status, service_id=str(number))
    )


async def at_rest(found):
    """Waits until only the tasks that follow the node are left."""
    tracker = found._parts.tracker
    async with asyncio.timeout(SECONDS_MAX):
        while tracker._seen != found.node.state.index or len(tracker.tasks) > 3:
            await asyncio.sleep(0)


@asynccontextmanager
async def large_service(**fields):
    async with services("a") as a:
        for number in range(SIZE):
            put(a.node, number, **fields)
        await at_rest(a)
        yield a


def port_of(found, **options):
    with next(Balancer(found).attempts("web", **options)) as attempt:
        return attempt.address.port


def routed_ports(found, tag=None):
    targets = found._parts.states.routes.lookup.find(Query("web", tag)).targets
    return {each.address.port for each in targets if each.weight}


def work_in(called):
    """The steps for single records, instances and targets."""
    return sum(map(called.count, ("Catalog.learn", "Catalog.instance", "TargetBuilder._put")))


async def test_the_first_request_builds_few_targets_and_a_task_the_rest():
    async with large_service() as a:
        with python_calls() as called:
            assert port_of(a) in range(1000, 1000 + SIZE)
        assert work_in(called) < SIZE / 4
        await at_rest(a)
        with python_calls() as called:
            assert len(routed_ports(a)) == SIZE
        assert work_in(called) == 0


async def test_a_key_has_the_same_instance_before_all_targets_are_built():
    async with large_service() as a:
        for number in range(0, SIZE, 3):
            set_health(a.node, Health.CRITICAL, number)
        await at_rest(a)
        keys = [f"user {number}" for number in range(8)]
        early = [port_of(a, key=key) for key in keys]
        assert len(routed_ports(a)) < SIZE / 2
        await at_rest(a)
        assert early == [port_of(a, key=key) for key in keys]


async def test_the_first_request_finds_the_only_healthy_instance():
    async with large_service() as a:
        for number in range(1, SIZE):
            set_health(a.node, Health.CRITICAL, number)
        await at_rest(a)
        assert port_of(a) == 1000


async def test_the_first_request_prefers_the_only_instance_with_a_weight():
    async with large_service(weights=(0, 0)) as a:
        put(a.node, 7)
        assert port_of(a) == 1007


async def test_first_requests_go_to_a_heavy_instance_by_its_weight():
    async with large_service() as a:
        put(a.node, 0, weights=(65535, 1))  # 99.4 % of the weight
        samples = [Sample(a.find("web"), set()).targets_for(None) for _ in range(20)]
        assert sum(1000 in {each.address.port for each in it or ()} for it in samples) >= 15


async def test_a_burst_of_first_requests_is_spread_over_all_instances():
    async with large_service() as a:
        assert len({port_of(a) for _ in range(2 * SIZE)}) > SIZE / 2


@pytest.mark.parametrize("choose", [port_of, lambda found: found.pick("web").port])
async def test_a_burst_of_requests_learns_of_a_large_change_without_a_pause(choose):
    async with large_service() as a:
        choose(a)
        await at_rest(a)
        for number in range(SIZE):
            put(a.node, number, port=5000 + number)
        assert min([choose(a) for _ in range(SIZE)][SIZE // 3 :]) >= 5000


@pytest.mark.parametrize("choose", [port_of, lambda found: found.pick("web").port])
@pytest.mark.parametrize("change", ["register", "deregister", "maintain", "resume", "report"])
async def test_the_next_request_has_each_change_that_the_program_has_made(choose, change):
    async with services("a") as a:
        ids = [str(number) for number in range(100)]
        for id in ids:
            await a.register("web", id=id, port=1, check=TTL(3600), weights=(65535, 1))
            a.report(id)
        await a.register("web", id="other", port=2)
        for id in ids * (change == "resume"):
            await a.maintain(id)
        await at_rest(a)
        choose(a)
        await at_rest(a)
        for id in ids:
            match change:
                case "register":
                    await a.register("web", id=id, port=2, replace_checks=True)
                case "deregister":
                    await a.deregister(id)
                case "maintain" | "resume":
                    await a.maintain(id, enable=change == "maintain")
                case "report":
                    a.report(id, Health.CRITICAL)
        assert choose(a) == (1 if change == "resume" else 2)


async def test_the_next_request_knows_that_the_program_has_put_its_node_into_maintenance():
    async with large_service() as a:
        port_of(a)
        await at_rest(a)
        await a.maintain()
        with pytest.raises(gossip.UnavailableError):
            port_of(a)
        assert a.pick("web") is None


async def test_a_change_starts_no_task_for_the_tag_of_each_shard():
    async with services("a") as a:
        for number in range(100):
            put(a.node, number, tags=(f"shard-{number}",))
        for number in range(100):
            port_of(a, tag=f"shard-{number}")
        await at_rest(a)
        put(a.node, 7, port=80, tags=("shard-7",))
        assert port_of(a, tag="shard-7") == 80
        assert len(a._parts.tracker.tasks) < 10


async def test_the_next_request_has_a_small_change_and_looks_at_no_other_instance():
    async with large_service() as a:
        port_of(a), a.pick("web")
        await at_rest(a)
        del a.node.state[SERVICE + "7"]
        put(a.node, 8, port=80)
        with python_calls() as called:
            assert routed_ports(a) ^ {*range(1000, 1000 + SIZE)} == {80, 1007, 1008}
        assert work_in(called) < 10


@pytest.mark.parametrize("choose", [port_of, lambda found: found.pick("web").port])
async def test_requests_go_on_in_short_turns_while_all_instances_change(choose):
    async with large_service() as a:
        choose(a)
        await at_rest(a)
        for number in range(SIZE):
            put(a.node, number, port=5000 + number)
        async with asyncio.timeout(SECONDS_MAX):
            while True:
                with python_calls() as called:
                    port = choose(a)
                    await asyncio.sleep(0)
                assert work_in(called) < SIZE / 4
                if port >= 5000:
                    break
        await at_rest(a)
        assert min(choose(a) for _ in range(50)) >= 5000


async def test_a_request_after_a_quiet_time_gets_no_targets_from_before_it():
    async with large_service() as a:
        port_of(a), a.pick("web")
        await at_rest(a)
        for number in range(SIZE):
            put(a.node, number, port=5000 + number)
        await at_rest(a)
        assert min(port_of(a), a.pick("web").port) >= 5000


@pytest.mark.parametrize("choose", [port_of, lambda found: found.pick("web").port])
async def test_no_request_is_refused_because_its_instance_waits_behind_many_records(choose):
    async with services("a") as a:
        for number in range(SIZE):
            a.node.state[f"{SERVICE}db{number}"] = write_service(Service("db", f"db{number}", 80))
        put(a.node, 7)
        assert choose(a) == 1007


async def test_find_has_every_change_at_each_pause():
    async with large_service() as a:
        for status in Health.CRITICAL, Health.PASSING:
            for turns in range(4):
                a.find("web", passing=True)
                set_health(a.node, status)  # one record, and many instances to build
                put(a.node, 0, port=1 + turns)
                for _ in range(3 * turns):
                    await asyncio.sleep(0)
                assert len(a.find("web", passing=True)) == SIZE * (status is Health.PASSING)
                assert a.find("web")[0].port == 1 + turns


async def test_the_failure_of_their_member_ends_a_waiting_request_in_short_turns():
    async with services("a", **SLOW_ENOUGH) as a, node("b", a.node, **SLOW_ENOUGH) as b:
        for number in range(SIZE):
            put(b, number)
        async for instances in a.watch("web"):
            if len(instances) == SIZE:
                break

        async def request():
            with next(Balancer(a).attempts("web")) as attempt:
                await attempt.wait(asyncio.Future())

        waiting = asyncio.create_task(request())
        await asyncio.sleep(0)
        await at_rest(a)
        await b.close()
        async with asyncio.timeout(SECONDS_MAX):
            while not waiting.done():
                with python_calls() as called:
                    await asyncio.sleep(0)
                assert work_in(called) < SIZE / 4
                assert "read_service" not in called
        with pytest.raises(gossip.RequestError, match="has failed"):
            await waiting
        assert a.pick("web") is None


async def test_requests_forget_few_endpoints_each_but_the_busy_ones_learn_of_a_change_at_once():
    async with large_service() as a:
        port_of(a)
        await at_rest(a)
        for _ in range(3 * SIZE):
            port_of(a)
        endpoints = a._parts.states.get("web", None, None).endpoints
        *_, last = endpoints.all()
        endpoints.begin(last, object(), 0.0)
        for number in range(SIZE):
            put(a.node, number, port=5000 + number)
        await at_rest(a)
        assert port_of(a) >= 5000
        assert not last.target.is_registered
        assert len(endpoints.all()) > SIZE / 3
        assert min(port_of(a) for _ in range(5)) >= 5000
        assert [each for each in endpoints.all() if each.target.address.port < 5000] == [last]


async def test_closing_ends_the_tasks_that_apply_changes():
    async with node("a") as own:
        async with Services(own) as a:
            for number in range(SIZE):
                put(own, number)
            port_of(a)
            assert len(a._parts.tracker.tasks) > 3
        assert a._parts.tracker.tasks[3:] == []


@pytest.mark.parametrize("seed", range(3))
async def test_changes_at_any_pause_end_in_the_state_of_a_new_reader(seed):
    rng = random.Random(seed)
    async with services("a") as a:
        own = a.node
        for _ in range(60):
            for number in rng.sample(range(150), rng.choice([0, 1, 1, 100])):
                match rng.randrange(4):
                    case 0:
                        own.state.pop(SERVICE + str(number), None)
                    case 1:
                        set_health(own, rng.choice([*Health]), number)
                    case _:
                        put(own, number, rng.randrange(1, 300), tags=("v2",) * rng.randrange(2))
            if rng.random() < 0.1:
                await own.set_tags({"version": str(rng.random())})
            for _ in range(rng.randrange(20)):
                await asyncio.sleep(0)
            rng.choice([a.pick, a.find, lambda _: routed_ports(a, rng.choice([None, "v2"]))])("web")
            if rng.random() < 0.2:
                await at_rest(a)
                anew = build_catalog(own.members(), own.state.find(""))
                for tag in None, "v2":
                    found = anew.find("web", tag=tag)
                    ports = {each.port for each in found if each.status is not Health.CRITICAL}
                    routed_ports(a, tag)
                    await at_rest(a)
                    assert routed_ports(a, tag) == ports
                    assert a.pick("web", tag=tag) in (
                        anew.find("web", tag=tag, passing=True) or [None]
                    )
                    assert a.find("web", tag=tag) == found
