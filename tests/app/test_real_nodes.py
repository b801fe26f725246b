"""Blocking apps and FastAPI, with real sockets and threads."""

import inspect
import queue
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from fastapi.testclient import TestClient

import gossip
import gossip.blocking
from tests.support.manual import block

pytestmark = [pytest.mark.sockets, pytest.mark.usefixtures("gossip_isolated")]


def make_app():
    app, lock = gossip.blocking.App("counts"), threading.Lock()
    counts = gossip.Entries[Any, Any]()

    @app.function(handover=counts, concurrency=1, timeout=60, serial=False)
    def add(key: int, depth: int) -> int:
        if depth:
            return add.at_owner(key, depth - 1)
        with lock:
            counts[key] = counts.get(key, 0) + 1
            return counts[key]

    return app, add


@pytest.mark.slow
def test_threads_call_blocking_functions_while_a_member_joins_and_leaves():
    (first, add), (second, add_there) = make_app(), make_app()
    with pytest.raises(gossip.StateError, match="does not run"):
        add.at_owner(1, 0)
    with gossip.blocking.Node("a") as a, first.run(a), ThreadPoolExecutor(4) as threads:
        results = threads.map(lambda number: add.at_owner(number % 10, 2), range(200))
        with gossip.blocking.Node("b") as b:
            second.start(b)
            assert set(add_there.at_all(99, 0)) == {"a", "b"}
        assert sorted(results) == sorted([*range(1, 21)] * 10)
        assert [add.at_owner(key, 0) for key in range(10)] == [21] * 10


async def test_a_call_for_which_no_thread_starts_does_not_run_later(monkeypatch):
    def refuse(thread):
        raise RuntimeError("can't start new thread")

    app, runs = gossip.App("once"), []

    @app.function(timeout=60)
    def note(text: str) -> None:
        runs.append(text)

    async with gossip.Node("a") as node, app.run(node):
        with monkeypatch.context() as patch:
            patch.setattr(threading.Thread, "start", refuse)
            with pytest.raises(gossip.UnavailableError, match="not run: a cannot start a thread"):
                await note.at("a", "refused")
        await note.at("a", "accepted")
    assert runs == ["accepted"]


@pytest.mark.parametrize(
    ("name", "more"),
    [
        ("App", {"start"}),
        ("Cache", set()),
        ("Function", set()),
        ("Limit", set()),
    ],
)
def test_the_blocking_classes_have_the_same_methods(name, more):
    ours, twin = (vars(getattr(module, name)) for module in (gossip, gossip.blocking))
    public = {each for each in ours if not each.startswith("_")} - {"blocking"}
    assert {each for each in twin if not each.startswith("_")} == public | more
    for each in filter(lambda each: callable(ours[each]), public):
        assert inspect.signature(twin[each]).parameters == inspect.signature(ours[each]).parameters


def test_an_app_needs_a_node_of_its_own_kind():
    with pytest.raises(gossip.WrongTypeError, match="a blocking App needs"):
        gossip.blocking.App("a").start(gossip.Node())


def test_a_blocking_app_runs_a_job_in_a_thread_that_may_call_its_functions():
    app, results = gossip.blocking.App("jobs"), queue.SimpleQueue()

    @app.function()
    def double(number: int) -> int:
        return 2 * number

    @app.every(0.1)
    def report():
        results.put(double.at_owner(21))

    with gossip.blocking.Node() as node, app.run(node):
        assert results.get(timeout=60) == 42


def test_the_service_of_the_manual_counts():
    service = {"__name__": __name__}
    exec(block("docs/functions.md", "FastAPI("), service)
    with TestClient(service["app"]) as client:
        assert [client.post("/rooms/r7?text=hi").json() for _ in range(2)] == [1, 2]
        service["rooms"]["r7"] *= 50
        assert client.post("/rooms/r7?text=hi").json() == 100
