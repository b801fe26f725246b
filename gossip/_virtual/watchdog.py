"""The last resort against a test that hangs: a limit in real time."""

from __future__ import annotations

import signal
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType

from gossip._virtual.executor_threads import Aborted
from gossip._virtual.process_scheduler import Scheduler
from gossip.sim.simulation import NotSo

SIGNAL = signal.SIGURG  # ignored by default; SIGALRM belongs to pytest-timeout
DEBUGGERS = ("bdb", "pydevd", "_pydevd_bundle")


@contextmanager
def watchdog(loop: Scheduler, seconds: float, fail: Callable[[NotSo], None]) -> Iterator[None]:
    """Fails the test, and interrupts the running code, if the loop stays busy or blocked for
    `seconds` of real time.

    Only a signal interrupts a blocking call, so this works only on the main thread.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    ended, main = threading.Event(), threading.get_ident()
    hooks: list[Callable[[sys.UnraisableHookArgs], object]] = []  # the one before an interrupt

    def watch() -> None:
        waits, quiet = loop.waits, 0
        while not ended.wait(min(seconds / 4, threading.TIMEOUT_MAX)):
            waits, quiet = loop.waits, quiet + 1 if waits == loop.waits else 0
            if quiet == 4:
                quiet = 0
                signal.pthread_kill(main, SIGNAL)

    def interrupt(_: int, frame: FrameType | None) -> None:
        if thread := loop.threads.running:
            frame = sys._current_frames().get(thread.real.ident or 0)
        if ended.is_set() or _in_debugger(frame):
            return
        process = thread.process if thread else loop.running
        where = f" in the program of {process.host.name}" if process else ""
        stack = "".join(traceback.format_stack(frame, limit=12))
        fail(NotSo(f"the world was busy or blocked for {seconds:g} real seconds{where}:\n{stack}"))
        if not hooks:
            hooks.append(sys.unraisablehook)
            sys.unraisablehook = report_unraisable
        raise Aborted

    def report_unraisable(report: sys.UnraisableHookArgs) -> None:
        """Python cannot raise out of a finalizer or a weakref callback. That does no harm here: the
        test has failed already, and the signal comes again if the loop stays stuck."""
        if report.exc_type is not Aborted or threading.get_ident() != main:
            hooks[0](report)

    before = signal.signal(SIGNAL, interrupt)
    watcher = threading.Thread(target=watch, name="watchdog of a world", daemon=True)
    watcher.start()
    try:
        yield
    finally:
        ended.set()
        watcher.join()
        signal.signal(SIGNAL, before or signal.SIG_DFL)
        if hooks:
            sys.unraisablehook = hooks[0]


def _in_debugger(frame: FrameType | None) -> bool:
    modules = (each.f_globals.get("__name__", "") for each, _ in traceback.walk_stack(frame))
    return any(module.partition(".")[0] in DEBUGGERS for module in modules)
