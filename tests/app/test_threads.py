"""The threads of plain functions and loads, and the wrappers of integrations."""

import asyncio
import contextvars
import inspect
import queue
import subprocess
import sys
import threading
from types import SimpleNamespace

import pytest

import gossip
import gossip.blocking
from gossip._app import limits
from gossip._app.execution.wrappers import in_own_context
from gossip._app.late import call_on_loop
from tests.support.waiting import SECONDS_MAX

pytestmark = [pytest.mark.sockets, pytest.mark.usefixtures("gossip_isolated")]

request = contextvars.ContextVar("request", default=None)


def test_idle_threads_are_used_again_and_then_end(monkeypatch):
    app, used = gossip.blocking.App("site"), []

    @app.function(timeout=SECONDS_MAX)
    def note() -> None:
        used.append(threading.current_thread())

    with gossip.blocking.Node("a") as node, app.run(node):
        monkeypatch.setattr(limits, "THREAD_IDLE_SECONDS", 3600)
        note.at("a")
        note.at("a")
        assert used[0] is used[1]
        monkeypatch.setattr(limits, "THREAD_IDLE_SECONDS", 0.001)
        note.at("a")
        used[2].join(SECONDS_MAX)
        assert not used[2].is_alive()
        for _ in range(50):  # some arrive while a thread ends
            note.at("a")


PROGRAM = """
import asyncio, threading, gossip
app, began = gossip.App("site"), threading.Event()

@app.cache(ttl=60, timeout=600)
def slow(key: int) -> None:
    began.set()
    while not threading._SHUTTING_DOWN:
        began.wait(0.01)
    threading.Event().wait(0.1)
    print("finished")

async def main():
    async with gossip.Node(bind="127.0.0.1:0") as node, app.run(node):
        get = asyncio.create_task(slow.get(1))
        await asyncio.to_thread(began.wait)
        get.cancel()

asyncio.run(main())
"""


@pytest.mark.slow
def test_the_process_waits_at_its_exit_for_a_load_that_runs():
    output = subprocess.check_output([sys.executable, "-c", PROGRAM], timeout=SECONDS_MAX)
    assert output == b"finished\n"


STARTS_A_THREAD = """
import asyncio, threading, gossip
from gossip._app import limits
limits.THREAD_IDLE_SECONDS = 3600  # an idle thread must not delay the exit
app = gossip.App("site")

def finish():
    threading.main_thread().join()
    threading.Event().wait(0.1)
    print("finished")

@app.function()
def order() -> None:
    threading.Thread(target=finish).start()

async def main():
    node = await gossip.Node(bind="127.0.0.1:0").start()
    await (running := app.run(node)).__aenter__()
    await order.at(node.name)
    return running  # the app is not stopped

loop = asyncio.new_event_loop()
running = loop.run_until_complete(main())
"""


@pytest.mark.slow
def test_the_process_waits_at_its_exit_for_a_thread_that_a_function_has_started():
    output = subprocess.check_output([sys.executable, "-c", STARTS_A_THREAD], timeout=SECONDS_MAX)
    assert output == b"finished\n"


def test_a_wrapper_surrounds_each_function_load_and_job_in_a_context_of_its_own(monkeypatch):
    monkeypatch.setattr(limits, "SUCCESSOR_SECONDS", 0)
    app, seen = gossip.blocking.App("site"), queue.SimpleQueue()
    header = f"00-{1:032}-{2:016}-01"

    def wrap(code):
        async def on_loop():
            request.set(("wrapped", request.get()))
            await asyncio.sleep(0)
            return await code()

        def in_thread():
            request.set(("wrapped", request.get()))
            return code()

        return on_loop if inspect.iscoroutinefunction(code) else in_thread

    def plain(key: int) -> tuple:
        return request.get(), gossip.traceparent.get()

    async def awaited(key: int) -> tuple:
        return plain(key)

    def decorated(key: int) -> tuple:
        return awaited(key)

    def job():
        seen.put(request.get())

    @app.cache(ttl=60)
    def endless(key: int) -> int:
        return endless.get(key)

    codes = plain, awaited, decorated
    calls = [app.function(timeout=SECONDS_MAX)(code).at_owner for code in codes]
    calls += [app.cache(ttl=60)(code).get for code in codes]
    app.every(0.1)(job)
    app._twin._features.wrappers += wrap, in_own_context

    def in_a_request():
        request.set("the caller's")
        with gossip.blocking.Node("a") as node, app.run(node):
            gossip.traceparent.set(header)
            for call in calls:
                (name, outer), trace = call(1)
                assert (name, outer, trace) == ("wrapped", None, header)
            assert seen.get(timeout=SECONDS_MAX) == ("wrapped", None)
            with pytest.raises(gossip.StateError, match="its own key"):
                endless.get(1)

    contextvars.copy_context().run(in_a_request)


@pytest.mark.parametrize("loop", ["runs", "is blocked", "is closed"])
def test_a_late_declaration_from_a_thread_warns_only_if_the_loop_is_blocked(monkeypatch, loop):
    def call_soon_threadsafe(callback):
        if loop == "is closed":
            raise RuntimeError
        if loop == "runs":
            callback()

    monkeypatch.setattr(limits, "DRAIN_SECONDS", 0)
    added, warnings = [], []
    app = SimpleNamespace(
        loop=SimpleNamespace(call_soon_threadsafe=call_soon_threadsafe),
        warn=warnings.append,
        variables=contextvars.Context(),
    )
    call_on_loop(app, lambda: added.append(True))
    assert (len(added), len(warnings)) == (loop == "runs", loop == "is blocked")
