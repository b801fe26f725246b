"""Plain functions and blocking callers need no task. Virtual time has no such plain functions, so
these tests use real threads and sockets."""

import asyncio
import contextvars
import gc
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from types import SimpleNamespace

import pytest

import gossip
import gossip.blocking
from gossip._app import limits
from gossip._app.execution.threads import Threads
from gossip._app.functions.executor import Executor
from gossip._app.functions.feature import Calls
from gossip._app.ownership.view import Servers
from gossip._native.calls import Outgoing
from tests.support.waiting import SECONDS_MAX, stall, until

pytestmark = [pytest.mark.sockets, pytest.mark.usefixtures("gossip_isolated")]

variable = contextvars.ContextVar("variable", default="")


class Interrupt(BaseException):
    """Like KeyboardInterrupt, but the loop goes on."""


@dataclass
class Exits:
    text: str

    def __getattribute__(self, name):
        return sys.exit() if name == "text" else super().__getattribute__(name)


def wait_until(condition):
    with ThreadPoolExecutor(1) as thread:  # the condition may make blocking calls
        asyncio.run(until(lambda: thread.submit(condition).result()))


@contextmanager
def member(name, *seeds, serve=True):
    app, order = gossip.blocking.App("site"), []
    counts = gossip.Entries[str, int]()
    began, may_end = threading.Event(), threading.Event()
    function = app.function(timeout=SECONDS_MAX)

    @app.function(timeout=SECONDS_MAX, handover=counts, serial=False)
    def count(key: str, waits: bool = False) -> int:
        if waits:
            began.set()
            may_end.wait(SECONDS_MAX)
        counts[key] = counts.get(key, 0) + 1
        return counts[key]

    @function
    def echo(data: bytes) -> bytes:
        return data

    @function
    def context() -> tuple[str, str | None, bool]:
        before = variable.get()
        variable.set("of an earlier call")
        return before, gossip.traceparent.get(), asyncio._get_running_loop() is None

    async def with_timeout() -> int:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await asyncio.Event().wait()
        return 7

    @function
    def unusual(how: str) -> int:
        if how in ("KeyError", "StopIteration", "SystemExit"):
            raise {each.__name__: each for each in (KeyError, StopIteration, SystemExit)}[how]
        return with_timeout() if how == "coroutine" else how

    @app.function(timeout=SECONDS_MAX, concurrency=1)
    def note(number: int) -> None:
        order.append(number)

    @app.function(timeout=0.1)
    def hang() -> None:
        may_end.wait(SECONDS_MAX)

    node = gossip.blocking.Node(name, seeds=[str(each.node.address) for each in seeds])
    with node, app.run(node, serve=serve):
        calls = app._twin._features.running(Calls)
        try:
            yield SimpleNamespace(**locals())
        finally:
            may_end.set()


@pytest.fixture
def pair(monkeypatch):
    monkeypatch.setattr(limits, "SUCCESSOR_SECONDS", 0)
    monkeypatch.setattr(limits, "DISCOVER_SECONDS", 0)
    monkeypatch.setattr(limits, "BATCH_OF_CALLS_SECONDS", SECONDS_MAX)  # also on a slow machine
    with member("owner") as owner, member("caller", owner, serve=False) as caller:
        wait_until(lambda: caller.calls.ownership.view.servers("count").names)
        yield owner, caller
        owner.may_end.set()
        wait_until(lambda: is_idle(owner) and is_idle(caller))


def is_idle(it):
    """Whether each place, key and window has been given back."""

    def in_use():
        executor = it.calls._executor
        windows = [w for callee in it.calls.callees.values() for w in callee.windows.values()]
        counts = [(s.running, s.queue.running, s.group.running) for s in executor.served.values()]
        others = executor.calls, executor.runs, executor.holds, *(w.running for w in windows)
        return any(others) or any(map(any, counts))

    return it.calls.app.closed or not it.calls.app.bridge.call(in_use)


def stats_of(it, name):
    return it.node.stats().apps["site"]["function"][name]


@pytest.mark.parametrize("who", ["caller", "owner"])
def test_a_blocking_call_of_a_plain_function_starts_no_task(pair, monkeypatch, who):
    owner, caller = pair[0], pair[who == "caller"]
    monkeypatch.setattr(Executor, "serve", None)
    monkeypatch.setattr(Calls, "call", None)
    assert [caller.echo.at("owner", b"%d" % number) for number in range(2)] == [b"0", b"1"]
    assert stats_of(caller, "echo")["calls_total"] == stats_of(owner, "echo")["runs_total"] == 2


def test_a_blocking_caller_with_a_timeout_leaves_the_function_running(pair):
    owner, caller = pair
    key = next(key for key in "abcdefgh" if caller.calls.describe(key)["count"]["owner"] == "owner")
    assert caller.count.with_timeout(SECONDS_MAX / 2).at_owner(key) == 1
    with pytest.raises(gossip.TimeoutExpired, match=r"within 0\.4 s"):
        caller.count.with_timeout(0.4).at_owner(key, waits=True)
    owner.may_end.set()
    wait_until(lambda: owner.counts == {key: 2})


def test_the_timeout_of_a_blocking_caller_includes_its_wait_for_the_loop(pair):
    owner, caller = pair
    echo, loop = caller.echo.with_timeout(0.02), caller.calls.app.loop
    loop.call_soon_threadsafe(stall, 0.1)
    with pytest.raises(gossip.UnavailableError):
        echo.at("owner", b"")
    loop.call_soon_threadsafe(stall, 0.1)
    assert {*map(type, echo.at_all(b"").values())} == {gossip.UnavailableError}
    assert stats_of(owner, "echo")["runs_total"] == 0


def test_the_calls_of_eight_threads_get_their_own_results(pair):
    def work(number):
        for turn, size in enumerate([0, 9, 300, 70_000] * 5, 1):
            data = bytes([number]) * size
            assert pair[number % 2].echo.at("owner", data) == data
            assert pair[turn % 2].count.at_owner(f"key{number}") == turn

    with ThreadPoolExecutor(8) as threads:
        [*threads.map(work, range(8))]
    assert stats_of(pair[0], "count")["runs_total"] == 160
    assert sum(stats_of(each, "count")["calls_total"] for each in pair) == 160


@pytest.mark.parametrize("who", ["caller", "owner"])
def test_a_plain_function_gets_the_trace_and_no_other_variable(pair, who):
    caller, header = pair[who == "caller"], f"00-{1:032}-{2:016}-01"

    def call(trace):
        variable.set("of the caller")
        gossip.traceparent.set(trace)
        return caller.context.at("owner")

    for trace in None, header, None:
        assert contextvars.copy_context().run(call, trace) == ("", trace, True)


def test_a_task_continues_after_an_exception_or_with_a_coroutine(pair):
    owner, caller = pair
    assert caller.unusual.at("owner", "coroutine") == 7
    errors = "KeyError", "SystemExit", "StopIteration", "no int"
    for how, text in zip(errors, (*errors[:3], "the result of unusual"), strict=True):
        with pytest.raises(gossip.RemoteError, match=text):
            caller.unusual.at("owner", how)
    assert stats_of(owner, "unusual")["runs_total"] == 5
    assert stats_of(owner, "unusual")["exceptions_total"] == 4
    wait_until(lambda: stats_of(caller, "unusual")["calls_total"] == 5)
    assert stats_of(caller, "unusual")["errors_total"] == 4


def test_a_call_did_not_run_if_no_thread_can_start(pair, monkeypatch):
    def start(*_):
        raise OSError

    monkeypatch.setattr(Threads, "start", start)
    with pytest.raises(gossip.UnavailableError, match="owner cannot start a thread"):
        pair[1].echo.at("owner", b"")


def test_a_call_frees_its_key_if_the_start_of_its_thread_is_interrupted(pair, monkeypatch):
    def start(*_):
        raise Interrupt

    monkeypatch.setattr(Threads, "start", start)
    pair[0].calls.app.loop.set_exception_handler(lambda *_: None)
    with pytest.raises(gossip.RequestError, match="owner could not handle"):
        pair[0].count.at_owner("key")


@pytest.mark.parametrize(
    ("kind", "error"), [(GeneratorExit, gossip.RemoteError), (Interrupt, gossip.RequestError)]
)
def test_asyncio_logs_no_base_exception_of_a_plain_function(pair, caplog, kind, error):
    @pair[0].function
    def ends() -> None:
        raise kind

    with pytest.raises(error):
        ends.at("owner")
    wait_until(lambda: is_idle(pair[0]))
    gc.collect()
    assert "never retrieved" not in caplog.text


def test_a_result_that_exits_while_it_is_encoded_is_a_remote_error(pair):
    @pair[0].function
    def exits() -> Exits:
        return Exits("")

    with pytest.raises(gossip.RemoteError, match="SystemExit"):
        exits.at("owner")


def test_a_burst_keeps_its_order(pair):
    owner, caller = pair

    async def burst():
        await asyncio.gather(*(caller.note.aio.at("owner", number) for number in range(50)))

    caller.calls.app.bridge.wait(burst)
    assert owner.order == [*range(50)]


def test_the_loop_runs_between_threads_that_are_slow_to_start(monkeypatch):
    def slow_start(*args):
        stall(2 * limits.BATCH_OF_CALLS_SECONDS)  # as while other threads compute
        starts.append(len(in_this_turn))
        in_this_turn.append(None)
        asyncio.get_running_loop().call_soon(in_this_turn.clear)
        start(*args)

    async def burst():
        await asyncio.gather(*(owner.echo.aio.at("owner", b"") for _ in range(5)))

    starts, in_this_turn, start = [], [], Threads.start
    monkeypatch.setattr(Threads, "start", slow_start)
    with member("owner") as owner:
        owner.calls.app.bridge.wait(burst)
    assert starts == [0] * 5


@pytest.mark.skipif(sys.version_info < (3, 12), reason="eager tasks are new in Python 3.12")
def test_calls_run_under_an_eager_task_factory_of_the_program(pair):
    owner = pair[0]

    @owner.function
    async def rest(turns: int) -> int:
        for _ in range(turns):
            await asyncio.sleep(0)
        return turns

    async def burst():
        asyncio.get_running_loop().set_task_factory(asyncio.create_eager_task_factory(asyncio.Task))
        return await asyncio.gather(*(rest.aio.at("owner", turns) for turns in range(4)))

    assert owner.calls.app.bridge.wait(burst) == [0, 1, 2, 3]


def test_a_blocking_call_ends_at_its_timeout(pair):
    with pytest.raises((gossip.TimeoutExpired, gossip.UnavailableError)):  # on a slow machine
        pair[1].hang.at("owner")


@pytest.mark.parametrize("blocks", [False, True])
def test_a_call_that_times_out_leaves_no_reference_cycle(pair, blocks):
    def outgoing():
        return {id(each) for each in gc.get_objects(0) if type(each) is Outgoing}

    async def call():
        await caller.hang.aio.at("owner")

    caller = pair[1]
    with ExitStack() as stack:
        stack.callback(gc.enable)
        gc.disable()
        before = outgoing()
        with suppress(gossip.TimeoutExpired, gossip.UnavailableError):
            caller.hang.at("owner") if blocks else caller.calls.app.bridge.wait(call)
        wait_until(lambda: outgoing() <= before)


def test_a_call_that_cannot_be_sent_gives_back_its_place(pair):
    async def call():
        gossip.traceparent.set("x" * (21 << 20))
        await pair[1].echo.aio.at("owner", b"")

    with pytest.raises(gossip.ArgumentError, match="fit a frame"):
        pair[1].calls.app.bridge.wait(call)
    assert is_idle(pair[1])


def test_a_blocking_call_ends_with_its_session(pair):
    owner, caller = pair
    with ThreadPoolExecutor(1) as threads:
        call = threads.submit(caller.count.at, "owner", "key", True)
        assert owner.began.wait(SECONDS_MAX)
        owner.calls.app.bridge.call(owner.app._twin._features.run.close)
        with pytest.raises(gossip.RequestError, match="count at owner may have run"):
            call.result()


def test_an_interrupted_caller_gives_back_its_place_at_once(pair):
    owner, caller = pair

    def interrupt():
        assert owner.began.wait(SECONDS_MAX)
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    with ExitStack() as stack:
        before = signal.signal(signal.SIGUSR1, signal.default_int_handler)
        stack.callback(signal.signal, signal.SIGUSR1, before)
        stack.enter_context(ThreadPoolExecutor(1)).submit(interrupt)
        with pytest.raises(KeyboardInterrupt):
            caller.count.at_owner("key", True)
    assert is_idle(caller)
    owner.may_end.set()
    wait_until(lambda: is_idle(owner))
    assert caller.count.at_owner("key") == 2
    assert stats_of(caller, "count")["calls_total"] == 2


def test_a_plain_function_holds_its_key_until_it_ends(pair):
    owner, caller = pair
    key = next(k for k in "abcdefgh" if Servers(["owner", "new"]).owner(k.encode()) == "new")
    with ExitStack() as stack, ThreadPoolExecutor(3) as threads:
        first = threads.submit(caller.count.at_owner, key, True)
        assert owner.began.wait(SECONDS_MAX)
        start = threads.submit(stack.enter_context, member("new", owner))
        wait_until(lambda: owner.calls.ownership._releases.moved)
        second = threads.submit(owner.count.at_owner, key)
        owner.may_end.set()
        assert (first.result(), second.result()) == (1, 2)
        assert (owner.counts, start.result().counts) == ({}, {key: 2})
