"""Tests of a site that freeze or shift the clock."""

import asyncio
import threading
from contextlib import contextmanager, suppress
from datetime import UTC, datetime

import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient

import gossip
import gossip.blocking
from gossip.contrib.fastapi import lifespan
from tests.support.nodes import SECONDS_MAX
from tests.support.processes import need
from tests.support.waiting import nothing_happens

pytestmark = [pytest.mark.sockets, pytest.mark.usefixtures("gossip_isolated")]

PAST = datetime(2017, 10, 3, tzinfo=UTC)


@pytest.fixture(params=["freezegun", "time_machine"])
def frozen(request):
    need(request.param)
    tool = __import__(request.param)
    return tool.freeze_time(PAST) if request.param == "freezegun" else tool.travel(PAST, tick=False)


def declare(site):
    """Returns a function that uses a function, a cache and a limit, and checks their results."""
    views, takes = {}, site.limit("takes", 100, per=3600, timeout=SECONDS_MAX)

    @site.function(handover=views, timeout=SECONDS_MAX)
    async def count(page: str) -> int:
        await nothing_happens(asyncio.Future(), seconds=0.001)  # the loop's timers run
        views[page] = views.get(page, 0) + 1
        return views[page]

    @site.cache(ttl=3600, timeout=SECONDS_MAX)
    def year(call: int) -> int:
        return datetime.now(UTC).year

    def use(call):
        for page in "abcd":
            assert count.blocking.at_owner(page) == call
            assert takes.blocking.take(page).remaining == 100 - call
        assert year.blocking.get(call) == datetime.now(UTC).year

    return use


@contextmanager
def on_a_thread():
    site = gossip.App("site")
    use, node = declare(site), gossip.ProcessNode()
    node.add(site)
    try:
        node.get()
        yield use
    finally:
        node.close()


@contextmanager
def on_the_loop_of_fastapi():
    site = gossip.App("site")
    use = declare(site)
    with TestClient(FastAPI(lifespan=lifespan(gossip.Node, site))):
        yield use


@pytest.mark.slow
@pytest.mark.parametrize("worker", [on_a_thread, on_the_loop_of_fastapi])
def test_workers_start_serve_and_stop_in_frozen_time_and_outlive_it(frozen, worker, monkeypatch):
    monkeypatch.setattr("gossip.blocking.process_node._started_by_servers", set())
    with worker() as use_first:
        use_first(1)
        with frozen:
            use_first(2)
            with worker() as use_second:
                use_second(3)
        use_first(4)


@pytest.mark.slow
def test_a_get_behind_a_load_that_hangs_times_out_in_frozen_time(frozen, monkeypatch):
    monkeypatch.setattr("gossip._app.limits.DROPPED_LOADS_MAX", 0)
    site, may_return = gossip.blocking.App("site"), threading.Event()

    @site.cache(ttl=3600, timeout=0.05)
    def hangs() -> bool:
        return may_return.wait(SECONDS_MAX)

    with gossip.blocking.Node() as node, site.run(node), frozen:
        for _ in range(2):  # the second waits for the end of the dropped load
            with pytest.raises(gossip.TimeoutExpired):
                hangs.get()
            with suppress(gossip.TimeoutExpired):
                hangs.drop()
        may_return.set()


def test_a_call_that_no_member_serves_times_out_in_frozen_time(frozen):
    site = gossip.blocking.App("site")
    count = site.function(timeout=0.1)(lambda page: None)
    no_server = pytest.raises(gossip.UnavailableError, match="no member serves it")
    with frozen, gossip.blocking.Node("a") as node, site.run(node, serve=False), no_server:
        count.at_owner("home")
