"""Calls that wait for another thread's loop share one check of that loop, and end with it."""

import asyncio
import gc
import signal
import subprocess
import sys
import threading
import weakref
from concurrent.futures import Future

import pytest

from gossip._io import loop_call
from gossip._io.loop_call import LoopCall
from gossip.errors import ClosedError
from tests.support.nodes import SECONDS_MAX
from tests.support.processes import need


class IdleLoop(asyncio.SelectorEventLoop):
    """Never runs. Records which thread checks it."""

    def __init__(self):
        super().__init__()
        self.checks, self._checked = [], threading.Condition()

    def is_closed(self):
        with self._checked:
            self.checks.append(threading.get_ident())
            self._checked.notify_all()
        return super().is_closed()

    def wait_for_checks(self, condition):
        with self._checked:
            assert self._checked.wait_for(lambda: condition(self.checks), SECONDS_MAX)


@pytest.fixture
def target(monkeypatch):
    monkeypatch.setattr(loop_call, "_RECHECK_SECONDS", 0.005)
    loop = IdleLoop()
    yield loop
    loop.close()


def waiting_tasks(target, count):
    return [asyncio.create_task(LoopCall(target).run(asyncio.Event().wait)) for _ in range(count)]


def blocked_threads(target, count):
    """Returns each call with the future of its outcome, in the order in which they have begun."""

    def block(call, outcome):
        try:
            outcome.set_result(call.block(call.call, int))
        except ClosedError as error:
            outcome.set_exception(error)

    calls = [(LoopCall(target), Future()) for _ in range(count)]
    for each in calls:
        thread = threading.Thread(target=block, args=each, daemon=True)
        thread.start()
        target.wait_for_checks(lambda checks, thread=thread: thread.ident in checks)
    return calls


async def test_waiting_tasks_share_one_check_for_each_interval(target):
    now = asyncio.get_running_loop().time
    began, tasks = now(), waiting_tasks(target, 300)
    await asyncio.to_thread(target.wait_for_checks, lambda checks: len(checks) >= 5)
    assert len(target.checks) <= 1 + (now() - began) / loop_call._RECHECK_SECONDS
    tasks.pop(0).cancel()  # the task that has set the timer
    target.close()
    async with asyncio.timeout(SECONDS_MAX):
        await asyncio.wait(tasks)
    assert {type(task.exception()) for task in tasks} == {ClosedError}


def test_nothing_keeps_the_loop_of_a_caller_that_has_given_up(target):
    async def give_up():
        [task] = waiting_tasks(target, 1)
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        loop = asyncio.get_running_loop()
        assert all(timer.cancelled() for timer in loop._scheduled)
        return weakref.ref(loop)

    caller = asyncio.run(give_up())
    target.close()
    gc.collect()
    gc.collect()  # the first collection frees the monitor, whose key refers to the loop
    assert caller() is None


def test_only_one_of_the_blocked_threads_wakes(target):
    blocked_threads(target, 8)
    target.checks.clear()
    target.wait_for_checks(lambda checks: len(checks) >= 10)
    assert len(set(target.checks)) == 1


def test_blocked_threads_end_with_the_loop_after_the_first_has_got_its_result(target):
    first, *others, last = blocked_threads(target, 6)
    for call, outcome in last, first:
        call.finish(7)
        assert outcome.result(SECONDS_MAX) == 7
    target.close()
    assert {type(outcome.exception(SECONDS_MAX)) for _, outcome in others} == {ClosedError}


def test_a_blocked_thread_ends_while_a_signal_handler_holds_up_the_main_thread(target):
    main, threads = threading.get_ident(), []

    def interrupt():
        target.wait_for_checks(bool)
        threads.extend(blocked_threads(target, 1))
        signal.pthread_kill(main, signal.SIGUSR1)

    def wait_for_thread(*_):
        [(_, outcome)] = threads
        outcome.add_done_callback(lambda _: target.is_closed())
        target.close()
        target.wait_for_checks(lambda _: outcome.done())  # frees a lock of the interrupted code

    before, call = signal.signal(signal.SIGUSR1, wait_for_thread), LoopCall(target)
    try:
        threading.Thread(target=interrupt).start()
        with pytest.raises(ClosedError):
            call.block(call.call, int)
    finally:
        signal.signal(signal.SIGUSR1, before)


FORK = """
import asyncio, os, signal
from gossip._io.loop_call import LoopCall
target = asyncio.new_event_loop()
calls = [LoopCall(target) for _ in range(3)]

def continue_in_child():
    if os.fork():
        os._exit(os.wait()[1] != 0)
    signal.alarm(20)
"""
TASKS = f"""{FORK}
loop = asyncio.new_event_loop()
tasks = [loop.create_task(call.run(asyncio.Event().wait)) for call in calls]
loop.run_until_complete(asyncio.wait(tasks, timeout=0.01))
continue_in_child()
loop.run_until_complete(asyncio.wait(tasks))
print(*(type(task.exception()).__name__ for task in tasks))
"""
GREENLETS = f"""
import gevent.monkey; gevent.monkey.patch_all(os=False, signal=False)
{FORK}
greenlets = [gevent.spawn(call.block, call.call, int) for call in calls]
gevent.joinall(greenlets, timeout=0.6)
continue_in_child()
gevent.joinall(greenlets)
print(*(type(each.exception).__name__ for each in greenlets))
"""


@pytest.mark.slow
@pytest.mark.parametrize("program", [TASKS, GREENLETS], ids=["tasks", "greenlets"])
def test_the_waiters_that_survive_a_fork_end_in_the_child(program):
    if program is GREENLETS:
        need("gevent")
    command = sys.executable, "-c", program
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.stdout.split() == ["ClosedError"] * 3, done.stderr
