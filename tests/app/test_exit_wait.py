"""Which running functions the exit of the process waits for, before the apps drain."""

import logging
import queue
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import gossip.blocking
from gossip._app.execution import threads
from tests.support.waiting import SECONDS_MAX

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
