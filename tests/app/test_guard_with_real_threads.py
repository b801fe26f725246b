"""The guard reads private names of the standard library to know what a thread is doing. So the
stages `newer`, `threads` and `long_pythons` repeat these tests on other Pythons."""

import asyncio
import contextvars
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

import gossip
import gossip.blocking
from gossip._app.execution import executor_work
from tests.support.nodes import SECONDS_MAX, blocking_node

pytestmark = pytest.mark.sockets(runs=1)


def start_thread(how, *work):
    if how == "to_thread":
        return asyncio.to_thread(*work)
    return asyncio.get_running_loop().run_in_executor(None, *work)


@pytest.mark.parametrize("how", ["to_thread", "run_in_executor"])
def test_a_real_thread_is_refused_once_its_await_is_cancelled(how):
    app = gossip.blocking.App("drafts")
    texts = gossip.Entries[str, str]()
    has_begun, may_go_on, has_ended = (threading.Event() for _ in range(3))
    refusals = []

    def write_late(draft):
        has_begun.set()
        may_go_on.wait(SECONDS_MAX)
        try:
            texts[draft] = "late"
        except gossip.StateError as error:
            refusals.append(str(error))
        has_ended.set()

    @app.function(handover=texts, serial=True)
    async def give_up(draft: str) -> None:
        work = asyncio.ensure_future(start_thread(how, write_late, draft))
        await asyncio.to_thread(has_begun.wait, SECONDS_MAX)
        work.cancel()
        await asyncio.wait([work])

    @app.function(handover=texts, serial=True)
    async def write(draft: str) -> str:
        await start_thread(how, texts.update, {draft: "timely"})
        may_go_on.set()
        await asyncio.to_thread(has_ended.wait, SECONDS_MAX)
        return texts.pop(draft)

    with blocking_node("writer") as node, app.run(node):
        give_up.at_owner("letter")
        assert write.at_owner("letter") == "timely"
    assert "whose `await` was cancelled" in refusals[0]


@pytest.fixture
def inheriting_threads(monkeypatch):
    """Free-threaded Python has such threads. Any other gets an imitation."""
    if executor_work.INHERITS_CONTEXT:
        return

    def start(thread, start=threading.Thread.start):
        thread._context = contextvars.copy_context()
        if not hasattr(threading, "_contextvars"):  # from 3.14 on, the thread enters it itself
            thread.run = partial(thread._context.run, thread.run)
        start(thread)

    monkeypatch.setattr(threading.Thread, "start", start)
    monkeypatch.setattr(executor_work, "INHERITS_CONTEXT", True)


@pytest.mark.parametrize("starter", ["call by key", "reader of all", "changer of all"])
def test_a_pools_thread_serves_other_calls_beside_the_one_that_started_it(
    inheriting_threads, starter
):
    app = gossip.blocking.App("drafts")
    texts = gossip.Entries[str, str]()
    has_started, may_end = threading.Event(), threading.Event()

    def start_the_thread():
        pool.submit(has_started.set)
        may_end.wait(SECONDS_MAX)

    @app.function(handover=texts, serial=False)
    def by_key(draft: str) -> None:
        start_the_thread()

    @app.function()
    def read_all() -> int:
        start_the_thread()
        return len(texts)

    @app.function(handover=texts, serial=False)
    def change_all() -> None:
        start_the_thread()

    @app.function(handover=texts, serial=True)
    async def write(draft: str, other: str, passes_context: bool = False) -> None:
        work = partial(texts.update, {other: "written"})
        if passes_context:
            work = partial(contextvars.copy_context().run, work)
        await asyncio.get_running_loop().run_in_executor(pool, work)

    with (
        ThreadPoolExecutor(1) as pool,
        ThreadPoolExecutor(1) as callers,
        blocking_node("writer") as node,
        app.run(node),
    ):
        calls = {"call by key": partial(by_key.at_owner, "memo"), "reader of all": read_all.at_all}
        first = callers.submit(calls.get(starter, change_all.at_all))
        try:
            assert has_started.wait(SECONDS_MAX)
            write.at_owner("letter", "letter")
            with pytest.raises(gossip.RemoteError, match="StateError"):
                write.at_owner("letter", "poem")
            with pytest.raises(gossip.RemoteError, match="cannot use the entry 'memo'"):
                write.at_owner("letter", "memo", True)
        finally:
            may_end.set()
        first.result()
        assert texts.local == {"letter": "written"}
        texts.local.clear()
