"""Tests of a site that freeze or shift the clock."""

import asyncio
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta
from functools import partial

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
def freeze(request):
    need(request.param)
    tool = __import__(request.param)
    return tool.freeze_time if request.param == "freezegun" else partial(tool.travel, tick=False)


@pytest.fixture
def frozen(freeze):
    return freeze(PAST)


def declare(site):
    """Returns a function that uses a function, a cache and a limit, and checks their results."""
    views = gossip.Entries[str, int]()
    takes = site.limit("takes", 100, per=3600, timeout=SECONDS_MAX)

    @site.function(handover=views, timeout=SECONDS_MAX, serial=False)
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
    monkeypatch.setattr("gossip.blocking.node_runner._started_by_servers", set())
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


@pytest.fixture
def logins():
    """A limit of two takes an hour."""
    site = gossip.blocking.App("site")
    limit = site.limit("logins", 2, per=3600, timeout=SECONDS_MAX)
    with gossip.blocking.Node() as node, site.run(node):
        yield limit


def tick(clock, seconds):
    (clock.tick if hasattr(clock, "tick") else clock.shift)(timedelta(seconds=seconds))


def test_the_ticks_within_a_freeze_add_up_to_refill_a_limit(frozen, logins):
    assert logins.take("before the freeze", 2)
    with frozen as clock:
        tick(clock, 1000)
        assert logins.take("ada", 2)
        clock.move_to(PAST + timedelta(seconds=2800))
        assert logins.take("ada").retry_after == pytest.approx(1800, abs=SECONDS_MAX)
        assert not logins.take("before the freeze")
        tick(clock, 900)
        assert not logins.take("ada")
        assert logins.take("before the freeze", 2)
        tick(clock, 900)
        assert logins.take("ada", 2)
    assert not logins.take("ada")


def test_other_jumps_of_the_clock_do_not_refill_a_limit(freeze, logins):
    assert logins.take("ada", 2)
    with freeze(PAST) as clock:
        assert not logins.take("ada")
        tick(clock, -7200)
        assert not logins.take("ada")
    with freeze(datetime(2100, 1, 1, tzinfo=UTC)), freeze(datetime(2101, 1, 1, tzinfo=UTC)):
        assert not logins.take("ada")
    assert logins.take("ada").retry_after == pytest.approx(3600, abs=SECONDS_MAX)


def test_a_tick_refills_a_limit_in_all_workers_of_the_process(frozen):
    sites = [gossip.blocking.App("site") for _ in range(2)]
    first, second = (site.limit("hits", 1000, per=3600, timeout=SECONDS_MAX) for site in sites)
    with (
        gossip.blocking.Node("a") as a,
        gossip.blocking.Node("b") as b,
        sites[0].run(a),
        sites[1].run(b),
        frozen as clock,
    ):
        assert all(first.take(key, 1000) and not second.take(key) for key in "abcd")
        tick(clock, 3700)
        assert all(second.take(key, 1000) and not first.take(key) for key in "abcd")


TAKES_AFTER_A_TICK = """
import time_machine, gossip.blocking
site = gossip.blocking.App("site")
logins = site.limit("logins", 1, per=3600, timeout=30)
with gossip.blocking.Node() as node, site.run(node), time_machine.travel(0, tick=False) as clock:
    assert logins.take("ada")
    clock.shift(3700)
    print(bool(logins.take("ada")))
"""


def test_a_tick_refills_no_limit_if_patches_are_turned_off(monkeypatch):
    need("time_machine")
    monkeypatch.setenv("GOSSIP_PATCH", "0")
    command = sys.executable, "-c", TAKES_AFTER_A_TICK  # this process may have the wrappers already
    assert subprocess.check_output(command, text=True, timeout=60) == "False\n"
