"""The storage for `limits`, and blocking limits, with real sockets and threads."""

import asyncio
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import limits
import limits.aio.strategies
import pytest
import yaml
from limits.storage import storage_from_string

import gossip
import gossip.blocking
import gossip.contrib.limits

pytestmark = [pytest.mark.sockets, pytest.mark.usefixtures("gossip_isolated")]

THREE = limits.parse("3/minute")


@pytest.fixture(autouse=True)
def close_nodes(monkeypatch):
    monkeypatch.setattr("gossip._app.limits.SUCCESSOR_SECONDS", 0)
    monkeypatch.setattr("gossip._app.limits.DISCOVER_SECONDS", 0)
    monkeypatch.setattr(gossip.contrib.limits, "_TIMEOUT_SECONDS", 30)
    yield
    while gossip.contrib.limits._apps:
        gossip.contrib.limits._apps.popitem()[1].runner.close_blocking()


@pytest.mark.parametrize("strategy", limits.strategies.STRATEGIES)
def test_a_synchronous_and_an_asynchronous_storage_share_their_counts(strategy, monkeypatch):
    monkeypatch.setattr(gossip.contrib.limits, "_REUSE_NS", 0)
    first = limits.strategies.STRATEGIES[strategy](storage_from_string("gossip://", name="a"))
    storage = storage_from_string("async+gossip://", name="b")
    second = limits.aio.strategies.STRATEGIES[strategy](storage)
    began = time.time()
    assert first.hit(THREE, "ada", cost=2)
    assert not first.hit(THREE, "eve", cost=10**12)
    first.clear(THREE, "eve")
    with pytest.raises(gossip.ArgumentError, match="negative"):
        first.hit(THREE, "ada", cost=-1)
    assert asyncio.run(second.test(THREE, "ada"))
    assert [asyncio.run(second.hit(THREE, "ada")) for _ in range(2)] == [True, False]
    for reset, remaining in (
        first.get_window_stats(THREE, "ada"),
        asyncio.run(second.get_window_stats(THREE, "ada")),
    ):
        assert remaining == 0
        assert began + 59 < reset < time.time() + 61
    first.clear(THREE, "ada")
    assert all(asyncio.run(second.hit(THREE, key, cost=3)) for key in ("ada", "bob"))
    assert not first.hit(THREE, "bob")
    assert asyncio.run(storage.reset()) == 2
    assert first.hit(THREE, "bob", cost=3)
    assert first.storage.check()


@pytest.mark.parametrize("uri", ["gossip://", "async+gossip://"])
def test_a_refused_hit_of_the_fixed_window_uses_up_what_is_left_and_no_more(uri):
    storage, rate = storage_from_string(uri), limits.parse("1000/hour")
    strategies, run = (limits.aio, asyncio.run) if "async" in uri else (limits, lambda done: done)
    limiter = strategies.strategies.FixedWindowRateLimiter(storage)
    hits = [run(limiter.hit(rate, cost=300)) for _ in range(20) if run(limiter.test(rate))]
    assert hits == [True, True, True, False]
    assert not any(run(limiter.hit(rate, cost=cost)) for cost in (300, 300, 1, 10**12))
    assert run(storage.get(rate.key_for())) == 1000


@pytest.mark.parametrize("strategy", limits.strategies.STRATEGIES)
def test_fractions_are_rounded_up_and_a_limit_may_be_huge(strategy):
    limiter = limits.strategies.STRATEGIES[strategy](storage_from_string("gossip://"))
    for cost, admitted in (0.5, 10), (1.9, 5):
        hits = [limiter.hit(limits.parse("10/hour"), str(cost), cost=cost) for _ in range(20)]
        assert sum(hits) == admitted
    assert not limiter.hit(THREE, cost=float("inf"))
    with pytest.raises(gossip.ArgumentError, match="nan"):
        limiter.hit(THREE, cost=float("nan"))
    gigabytes = limits.parse(f"{10**10}/day")
    assert [limiter.hit(gigabytes, cost=4 * 10**9 + 1) for _ in range(2)] == [True, True]
    assert limiter.get_window_stats(gigabytes).remaining == 2 * 10**9 - 2
    assert not limiter.hit(gigabytes, cost=2 * 10**9)
    assert limiter.hit(limits.parse(f"{10**30}/day"))
    assert not limiter.hit(limits.parse("0/day"))


@pytest.mark.parametrize("strategy", limits.strategies.STRATEGIES)
def test_after_a_burst_the_reset_is_a_period_away(strategy):
    storage, rate = storage_from_string("gossip://"), limits.parse("100/hour")
    limiter, began = limits.strategies.STRATEGIES[strategy](storage), time.time()
    while limiter.hit(rate, "ada"):
        pass
    assert began + 3599 < limiter.get_window_stats(rate, "ada").reset_time < time.time() + 3637
    describe = storage._app.find().describe
    assert describe(None) == describe("ada") == {}
    described = describe(rate.key_for("ada"))["limits"]
    assert (described["limit"], described["per"], described["remaining"]) == (100, 3600, 0)


def test_a_storage_with_another_name_has_other_counts_and_errors_can_be_wrapped():
    shop = storage_from_string("gossip://shop", name="a")
    blog = storage_from_string("gossip://blog", name="b", wrap_exceptions=True)
    assert [each.incr(THREE.key_for(), 60) for each in (shop, blog, shop)] == [1, 1, 2]
    with pytest.raises(limits.errors.StorageError, match="only the keys of rate limits"):
        blog.incr("visits", 60)


def run_limit(node):
    app = gossip.blocking.App("test")
    limit = app.limit("calls", 400, per=3600, timeout=30)
    app.start(node)
    return limit


def test_threads_of_two_encrypted_nodes_share_a_limit():
    key = gossip.generate_key()
    with gossip.blocking.Node("a", key=key) as a:
        both = [run_limit(a)]  # before b joins, since b does not wait to discover it here
        with gossip.blocking.Node("b", key=key, seeds=[str(a.address)]) as b:
            both.append(run_limit(b))
            with ThreadPoolExecutor(4) as threads:
                results = [*threads.map(lambda number: both[number % 2].take(), range(600))]
        assert all(each.sure for each in results)
        assert 375 <= sum(map(bool, results)) <= 400


def test_a_forked_child_cannot_spend_the_tokens_of_its_parent():
    with gossip.blocking.Node("a") as node:
        limit = run_limit(node)
        assert all(limit.take() for _ in range(100))
        if (child := os.fork()) == 0:
            try:
                limit.take()
            except gossip.ForkedError:
                os._exit(0)
            finally:
                os._exit(1)
        assert os.waitpid(child, 0)[1] == 0


def test_the_asyncio_driver_answers_on_its_loop():
    async def main():
        apps = gossip.App("test"), gossip.App("test")
        both = [app.limit("calls", 3, per=3600, timeout=30) for app in apps]
        async with (
            gossip.Node("a", driver="asyncio") as a,
            apps[0].run(a),
            gossip.Node("b", driver="asyncio") as b,
            apps[1].run(b),
        ):
            return [bool(await limit.take()) for limit in both * 2]

    assert asyncio.run(main()) == [True, True, True, False]


@pytest.mark.parametrize("waits_for_flask", [False, True])
def test_a_storage_starts_its_node_at_once_unless_flask_may_bring_one(monkeypatch, waits_for_flask):
    monkeypatch.setitem(sys.modules, "gossip.contrib.flask", None)
    monkeypatch.setattr("gossip.blocking.process_node.on_default", [])
    if not waits_for_flask:
        monkeypatch.delitem(sys.modules, "gossip.contrib.flask")
    assert storage_from_string("gossip://shop", name="own")._app.find()
    assert (storage_from_string("gossip://")._app.find() is None) == waits_for_flask


def test_yaml_can_dump_the_stats_of_a_node_with_the_default_storage():
    with gossip.blocking.Node() as node:
        storage = storage_from_string("gossip://", node=node)
        assert limits.strategies.FixedWindowRateLimiter(storage).hit(THREE)
        stats = node.stats()
    assert "limits" in yaml.safe_load(yaml.safe_dump(stats.apps))
    assert "limits" in yaml.safe_load(yaml.safe_dump(stats.as_dict()))["apps"]


@pytest.mark.parametrize(("variable", "seconds"), [("", 0), ("0.1", 0.1)])
def test_a_hit_does_not_wait_for_seeds_that_fail(monkeypatch, variable, seconds):
    def failing_seeds():
        raise OSError

    monkeypatch.setenv("GOSSIP_SEED_WAIT", variable)
    storage = storage_from_string("gossip://", seeds=[failing_seeds])
    [app] = gossip.contrib.limits._apps.values()
    assert app.runner.lazy.config().seed_wait == seconds
    assert limits.strategies.FixedWindowRateLimiter(storage).hit(THREE, "ada")
