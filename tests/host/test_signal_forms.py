"""Real signals reach programs that do not run their node on the main thread's loop."""

import asyncio
import faulthandler
import signal
import sys
import threading
from contextlib import suppress

import pytest

import gossip.blocking
from gossip._host.cancellation import run_to_end, wait_to_end
from gossip._host.signals import count_signals
from gossip._native import signals
from tests.support.nodes import SECONDS_MAX, blocking_node
from tests.support.waiting import fault_lasts, stall, until

pytestmark = pytest.mark.sockets(runs=1)


@pytest.fixture(autouse=True)
def _restore_handlers():
    handlers = {each: signal.getsignal(each) for each in (signal.SIGTERM, signal.SIGALRM)}
    timer = signal.getitimer(signal.ITIMER_REAL)
    yield
    for number, handler in handlers.items():
        signal.signal(number, handler)
    signal.setitimer(signal.ITIMER_REAL, *timer)


def ignore(*_):
    pass


def end_program(*_):
    sys.exit(1)


def send():
    signal.raise_signal(signal.SIGTERM)


def is_cut_short(interrupt, cause=None):
    waits = [ignore, interrupt]
    with pytest.raises(SystemExit):
        wait_to_end(lambda: waits.pop()(), cause)
    return bool(waits)


@pytest.mark.parametrize("has_first", [False, True])
def test_only_a_second_signal_cuts_a_blocking_stop_short(has_first):
    signal.signal(signal.SIGTERM, ignore)
    count_signals()
    send()  # before the start, so it does not count
    with blocking_node("a"):
        if has_first:
            send()
        signal.signal(signal.SIGTERM, end_program)
        assert is_cut_short(send) == has_first


def test_a_keyboard_interrupt_counts_as_the_first_signal():
    """The exception has begun a blocking stop, and no signal was counted."""
    count_signals()
    assert is_cut_short(end_program, KeyboardInterrupt())
    assert not is_cut_short(end_program, ValueError())


def test_an_alarm_cuts_a_blocking_stop_short():
    def wait_for_alarm():
        signal.setitimer(signal.ITIMER_REAL, 0.01)
        stall(SECONDS_MAX)

    count_signals()
    signal.signal(signal.SIGALRM, end_program)
    signal.alarm(600)
    assert not is_cut_short(end_program)
    assert is_cut_short(wait_for_alarm)


def test_a_second_signal_cancels_the_running_call_of_a_blocking_app():
    app, has_begun, stop = gossip.blocking.App("a"), threading.Event(), threading.Event()
    has_finished = threading.Event()

    @app.function(timeout=60)
    async def export() -> None:
        has_begun.set()
        await until(lambda: app._twin._features.run._stopping is not None)
        signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)
        for _ in range(200):
            await fault_lasts(0.05)
            # If SIGTERM came just before the thread began to wait, Python has not handled it yet.
            signal.pthread_kill(threading.main_thread().ident, signal.SIGALRM)
        has_finished.set()

    def call():
        with suppress(gossip.GossipError):
            export.at("a")

    def program():
        with blocking_node("a") as node, app.run(node):
            threading.Thread(target=call).start()
            has_begun.wait()
            send()

    signal.signal(signal.SIGALRM, ignore)
    signal.signal(signal.SIGTERM, lambda *_: end_program() if stop.is_set() else stop.set())
    with pytest.raises(SystemExit):
        program()
    assert not has_finished.is_set()


async def test_a_handler_that_is_set_in_a_blocking_block_is_counted():
    async def set_handler_after_start():
        count_signals()
        main.call_soon_threadsafe(signal.signal, signal.SIGTERM, ignore)
        await until(lambda: signal.getsignal(signal.SIGTERM) is ignore)
        await until(lambda: send() or signals.count(signal.SIGTERM) > before, every=0.02)

    main, before = asyncio.get_running_loop(), signals.count(signal.SIGTERM)
    await asyncio.to_thread(asyncio.run, set_handler_after_start())


def test_a_handler_that_calls_its_predecessor_is_not_wrapped(tmp_path):
    signal.signal(signal.SIGTERM, ignore)
    count_signals()
    before = signals.count(signal.SIGTERM)
    with (tmp_path / "stacks").open("w") as file:
        faulthandler.register(signal.SIGTERM, file, chain=True)
        count_signals()
        send()
        faulthandler.unregister(signal.SIGTERM)
    assert signals.count(signal.SIGTERM) == before + 1


@pytest.mark.parametrize(
    ("form", "cancellations", "is_finished"),
    [
        ("handler", 1, True),
        ("handler", 2, False),
        ("sigwait", 1, True),
        ("sigwait", 2, False),
        ("no signal", 3, True),
    ],
)
async def test_only_a_second_signal_cuts_a_stop_in_a_thread_short(
    monkeypatch, form, cancellations, is_finished
):
    async def program():
        async def step():
            for _ in range(cancellations):
                if form == "handler":
                    send()
                task.cancel()
                for _ in range(5):
                    await asyncio.sleep(0)
            finished.append(True)

        if form == "sigwait":
            signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
        count_signals()
        task = asyncio.create_task(run_to_end(step, in_task=True))
        await asyncio.wait([task])

    finished = []
    monkeypatch.setattr("gossip._host.signals._SAME_SIGNAL_SECONDS", 0)
    signal.signal(signal.SIGTERM, ignore)
    thread = threading.Thread(target=asyncio.run, args=[program()])
    thread.start()
    await asyncio.to_thread(thread.join)
    assert bool(finished) == is_finished


@pytest.mark.parametrize("cancels_again", [True, False], ids=["at once", "end of asyncio.run"])
def test_one_signal_by_sigwait_may_cancel_a_stop_twice(monkeypatch, cancels_again):
    async def step():
        for _ in range(20):
            await asyncio.sleep(0)
        finished.append(True)

    async def program():
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
        count_signals()
        task = asyncio.create_task(run_to_end(step))
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.sleep(0)
        if cancels_again:
            task.cancel()
            await asyncio.wait([task])

    finished = []
    monkeypatch.setattr("gossip._host.signals._SAME_SIGNAL_SECONDS", 60 if cancels_again else 0)
    thread = threading.Thread(target=asyncio.run, args=[program()])
    thread.start()
    thread.join()
    assert finished


def test_a_signal_that_a_blocking_program_has_survived_is_not_the_first(monkeypatch):
    signal.signal(signal.SIGTERM, ignore)
    monkeypatch.setattr("gossip._host.signals._SURVIVED_SECONDS", 0.01)
    with blocking_node("a"):
        send()
        asyncio.run(until(lambda: not is_cut_short(end_program)))


def test_a_handler_works_again_when_faulthandler_has_restored_it():
    signal.signal(signal.SIGTERM, end_program)
    count_signals()
    faulthandler.register(signal.SIGTERM, sys.__stderr__)
    count_signals()
    faulthandler.unregister(signal.SIGTERM)
    with pytest.raises(SystemExit):
        send()
