"""Which running functions the exit of the process waits for, before the apps drain."""

import asyncio
import logging
import queue
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace

import pytest

import gossip.blocking
from gossip._app import limits
from gossip._app.execution import threads
from gossip._app.functions.feature import Calls
from gossip._host import phases
from tests.support.waiting import SECONDS_MAX, until

pytestmark = [pytest.mark.sockets(runs=1), pytest.mark.usefixtures("gossip_isolated")]


@pytest.mark.parametrize(
    ("kind", "options", "begins_during_exit", "is_awaited"),
    [
        ("function", {}, True, False),
        ("function", {}, False, True),
        ("function", {"timeout": 11}, True, True),
        ("cache", {"ttl": 60}, True, False),
        ("cache", {"ttl": 60}, False, True),
        ("cache", {"ttl": 60, "timeout": 31}, True, True),
    ],
)
def test_after_10_seconds_the_exit_skips_only_new_work_with_a_short_timeout(
    monkeypatch, kind, options, begins_during_exit, is_awaited
):
    app = gossip.blocking.App("site")
    begun, may_end = queue.SimpleQueue(), threading.Semaphore(0)
    ended, calls, warnings, waits = [], [], [], []
    wait_for_function = threads._Worker.wait_for_function

    @getattr(app, kind)(**options)
    def work(key: int) -> None:
        begun.put(key)
        may_end.acquire(timeout=SECONDS_MAX)
        ended.append(key)

    def begin():
        calls.append(callers.submit(work.get if kind == "cache" else work.at_owner, len(calls)))
        begun.get(timeout=SECONDS_MAX)

    def pass_the_time(worker, deadline):
        waits.append(deadline)
        if begins_during_exit:  # in the same thread
            may_end.release()
            calls[0].result()
            begin()
        return wait_for_function(worker, 0)

    def end_at_warning(record):
        if "set `drain_timeout`" in record.getMessage():
            warnings.append(record)
            may_end.release()

    monkeypatch.setattr(threads, "_workers", set())
    monkeypatch.setattr(threads, "_exiting", False)
    monkeypatch.setattr(threads, "monotonic", lambda: 0)
    monkeypatch.setattr(threads._Worker, "wait_for_function", pass_the_time)
    monkeypatch.setattr(logging.getLogger("gossip"), "filters", [end_at_warning])
    with gossip.blocking.Node() as node, app.run(node), ThreadPoolExecutor() as callers:
        begin()
        threads._on_exit()
        has_ended = len(ended) == len(calls)
        may_end.release()
    assert (has_ended, len(warnings), waits) == (is_awaited, is_awaited, [10])


@contextmanager
def shop(name, **settings):
    app, carts, may_end = gossip.blocking.App("shop"), {}, threading.Event()
    function = app.function(
        handover=carts, handover_type=dict[int, int], timeout=SECONDS_MAX, serial=False
    )

    @function
    async def add(key: int) -> None:
        carts[key] = carts.get(key, 0) + 1

    @function
    def hang(key: int) -> None:
        may_end.wait(SECONDS_MAX)

    @app.function(timeout=2 * SECONDS_MAX)
    def work(key: int) -> None:
        may_end.wait(SECONDS_MAX)

    with gossip.blocking.Node(name, **settings) as node, app.run(node):
        calls = app._twin._features.running(Calls)
        try:
            yield SimpleNamespace(**locals())
        finally:
            may_end.set()


@pytest.fixture
def exit_beside(monkeypatch):
    """Gives a function that runs an exit beside some calls, until it would wait for one of them.
    A call of `hang` is stuck at once."""

    class Busy:
        """Stands in for the lock at which the exit waits."""

        def __enter__(self):
            pass

        def __exit__(self, *_):
            raise InterruptedError

    def exit_beside(worker, *calls):
        for call in calls:
            callers.submit(call)
        served = worker.calls._executor.served.values()
        asyncio.run(until(lambda: sum(each.running for each in served) == len(calls)))
        asyncio.run(until(lambda: sum(it.busy.locked() for it in threads._workers) == len(calls)))
        for each in threads._workers:
            each.busy = Busy()
        with pytest.raises(InterruptedError):
            threads._on_exit()
        worker.calls.app.bridge.wait(lambda: asyncio.sleep(0))

    monkeypatch.setattr(threads, "_workers", set())
    monkeypatch.setattr(threads, "_exiting", False)
    monkeypatch.setattr(threads._Worker, "wait_for_function", lambda *_: False)
    monkeypatch.setattr(limits, "STUCK_CALL_SECONDS", -SECONDS_MAX)
    monkeypatch.setattr(limits, "SUCCESSOR_SECONDS", 0)
    with ThreadPoolExecutor() as callers:
        yield exit_beside


@pytest.mark.parametrize(
    ("case", "moves"),
    [("stuck", True), ("no key", False), ("another call", False), ("store", False)],
)
def test_an_exit_that_waits_only_for_stuck_calls_hands_the_other_entries_over(
    monkeypatch, tmp_path, exit_beside, case, moves
):
    settings = {"store": tmp_path} if case == "store" else {}
    with ExitStack() as stack:
        stays = stack.enter_context(shop("stays", **settings))
        monkeypatch.setattr(phases, "give_up_keys", phases.Steps())  # as in another process
        old = stack.enter_context(shop("old", **settings))
        for key in range(20):
            old.add.at_owner(key)
        hung, *idle = old.carts
        calls = [lambda: old.hang.at("old", 0) if case == "no key" else old.hang.at_owner(hung)]
        if case == "another call":
            calls.append(lambda: old.work.at("old", 0))
        exit_beside(old, *calls)
        assert old.calls.ownership.phase == ("draining" if moves else "active")
        if moves:
            asyncio.run(until(lambda: all(stays.carts.get(key) == 1 for key in idle)))
            assert [*old.carts] == [hung]


@pytest.mark.slow
def test_the_keys_beside_a_stuck_call_stay_until_another_worker_serves(exit_beside):
    with shop("old") as old:
        old.add.at_owner(1)
        exit_beside(old, lambda: old.hang.at_owner(0))
        old.add.at_owner(1)  # as a nested call of the stuck one would
        with shop("new") as new:
            asyncio.run(until(lambda: new.carts == {1: 2} and not old.carts))
            asyncio.run(until(lambda: old.calls.ownership.phase == "draining"))


@pytest.mark.slow
def test_entries_that_are_created_while_the_exit_waits_move_too(monkeypatch, exit_beside):
    with shop("stays") as stays:
        monkeypatch.setattr(phases, "give_up_keys", phases.Steps())  # as in another process
        with shop("old") as old:
            for key in range(20):
                old.add.at_owner(key)
            hung = next(iter(old.carts))
            old.carts.clear()
            stays.carts.clear()
            exit_beside(old, lambda: old.hang.at_owner(hung))
            assert old.calls.ownership.phase == "active"  # it has nothing to lose yet
            keys = range(100, 120)
            for key in keys:
                stays.add.at_owner(key)
            asyncio.run(until(lambda: stays.carts == dict.fromkeys(keys, 1)))
