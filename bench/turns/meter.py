"""Times the turns of an event loop, and its waits for the GIL. Needs Linux.

A signal samples the stacks each millisecond, which names the line that a long turn was in.
"""

from __future__ import annotations

import asyncio
import ctypes
import gc
import math
import os
import signal
import sys
import threading
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from time import clock_gettime, perf_counter, thread_time
from types import FrameType
from typing import Any, NamedTuple

import gossip

PERIOD = 0.001
PACKAGE = f"{Path(gossip.__file__).parent}/"
_UV_PREPARE = 9  # of libuv's `uv_handle_type`


class Longest(NamedTuple):
    ms: float = 0.0
    line: str = ""


@dataclass
class Reading:
    """The longest of each kind, in processor time."""

    turn: Longest = Longest()  # noqa: RUF009
    gil: Longest = Longest()  # noqa: RUF009
    collection_ms: float = 0.0


class _Clock:
    """The processor time of one thread, without the parts that are set apart by `with`."""

    def __init__(self) -> None:
        self.depth = 0
        self.apart = self.stopped_at = 0.0

    def __enter__(self) -> None:
        if not self.depth:
            self.stopped_at = thread_time()
        self.depth += 1

    def __exit__(self, *_: object) -> None:
        if self.depth == 1:
            self.apart += thread_time() - self.stopped_at
        self.depth -= 1

    def read(self, thread: int) -> float:
        """Raises OSError if the thread has ended. `pthread_getcpuclockid` could crash then."""
        return (self.stopped_at if self.depth else clock_gettime(~thread << 3 | 6)) - self.apart


def _line(frame: FrameType | None) -> str:
    """The innermost line of the library."""
    while frame is not None and not frame.f_code.co_filename.startswith(PACKAGE):
        frame = frame.f_back
    if frame is None:
        return ""
    code = frame.f_code
    return f"{code.co_filename.removeprefix(PACKAGE)}:{frame.f_lineno or code.co_firstlineno}"


class Meter:
    """Follows the event loop of the main thread, or else the one loop of another thread.

    Attributes:
        reading: replace it to begin anew.
    """

    def __init__(self, *, of_main_thread: bool) -> None:
        self.reading, self._of_main_thread = Reading(), of_main_thread
        self._clocks: defaultdict[int, _Clock] = defaultdict(_Clock)
        self._loop_thread = threading.current_thread()
        self._began = self._sampled = self._collection_began = 0.0
        self._asleep = math.inf
        self._lines: Counter[str] = Counter()
        self._others: dict[threading.Thread, float] = {}
        self._schedstat = os.open("/proc/thread-self/schedstat", os.O_RDONLY)
        self._libc, self._text = ctypes.PyDLL(None), ctypes.create_string_buffer(80)

    def apart(self) -> _Clock:
        """`with meter.apart()` is for the work of the benchmark itself. It must not await."""
        return self._clocks[threading.get_native_id()]

    @contextmanager
    def running(self) -> Iterator[None]:
        """Follows any loop of asyncio; one of uvloop also needs `follow_uvloop`."""
        loops: Any = asyncio.SelectorEventLoop
        run_once, process_events = loops._run_once, loops._process_events

        def after_poll(loop: object, events: object) -> None:
            self._begin_turn()
            process_events(loop, events)

        def one_turn(loop: object) -> None:
            run_once(loop)
            self._end_turn()

        loops._run_once, loops._process_events = one_turn, after_poll
        gc.callbacks.append(self._on_collection)
        signal.signal(signal.SIGALRM, self._sample)
        signal.setitimer(signal.ITIMER_REAL, PERIOD, PERIOD)
        try:
            yield
        finally:
            signal.setitimer(signal.ITIMER_REAL, 0)
            gc.callbacks.remove(self._on_collection)
            loops._run_once, loops._process_events = run_once, process_events

    @contextmanager
    def follow_uvloop(self, loop: asyncio.AbstractEventLoop) -> Iterator[None]:
        """libuv calls a "prepare" handle before each poll."""
        module: Any = sys.modules["uvloop.loop"]
        libuv, unwrap = ctypes.PyDLL(module.__file__), ctypes.pythonapi.PyCapsule_GetPointer
        unwrap.restype = ctypes.c_void_p
        pointer = unwrap(ctypes.py_object(module.libuv_get_loop_t_ptr(loop)), None)

        def before_poll(_: object) -> None:
            self._end_turn()
            self._begin_turn()

        callback = ctypes.PYFUNCTYPE(None, ctypes.c_void_p)(before_poll)
        self._handle = ctypes.create_string_buffer(libuv.uv_handle_size(_UV_PREPARE))
        libuv.uv_prepare_init(ctypes.c_void_p(pointer), self._handle)
        libuv.uv_prepare_start(self._handle, callback)
        self._begin_turn()
        try:
            yield
        finally:
            libuv.uv_close(self._handle, None)

    def _time_of(self, thread: threading.Thread) -> float:
        return self._clocks[thread.native_id or 0].read(thread.native_id or 0)

    def _begin_turn(self) -> None:
        if not self._of_main_thread:
            self._loop_thread = threading.current_thread()
        if threading.current_thread() is self._loop_thread:
            self._lines.clear()
            self._began = self._sampled = self._time_of(self._loop_thread)

    def _end_turn(self) -> None:
        if threading.current_thread() is not self._loop_thread:
            return
        ms = 1000 * (self._time_of(self._loop_thread) - self._began)
        if ms > self.reading.turn.ms:
            lines = [line for line, _ in self._lines.copy().most_common() if line]
            self.reading.turn = Longest(ms, lines[0] if lines else "")

    def _on_collection(self, event: str, _: object) -> None:
        if event == "start":
            self.apart().__enter__()
            self._collection_began = thread_time()
        else:
            ms = 1000 * (thread_time() - self._collection_began)
            self.reading.collection_ms = max(self.reading.collection_ms, ms)
            self.apart().__exit__()

    def _sample(self, _: int, frame: FrameType | None) -> None:
        """A long call of C delays the signal's handler, so a sample counts for all the time since
        the last one."""
        if (clock := self.apart()).depth:
            self._asleep = math.inf  # the benchmark's own work may wait for a thread
            return
        with clock, suppress(OSError):
            if self._of_main_thread:
                self._note_wait_for_gil()
            else:
                frame = sys._current_frames().get(self._loop_thread.ident or 0)
            now = self._time_of(self._loop_thread)
            self._lines[_line(frame)] += now - self._sampled  # type: ignore[assignment]
            self._sampled = now

    def _note_wait_for_gil(self) -> None:
        """Since the last sample, this thread has run, waited for a core, or slept. The signal ends
        a sleep after one period, unless another thread has the GIL. That thread may have lost its
        core meanwhile, so at most its processor time counts."""
        # `os.pread` would release the GIL.
        size = self._libc.pread(self._schedstat, self._text, len(self._text), ctypes.c_long(0))
        asleep = perf_counter() - thread_time() - int(self._text.raw[:size].split()[1]) / 1e9
        slept, self._asleep = asleep - self._asleep, asleep
        before, self._others = self._others, {}
        for thread in threading.enumerate():
            if thread is not self._loop_thread and thread.native_id:
                with suppress(OSError):
                    used = self._others[thread] = self._time_of(thread)
                    ms = 1000 * min(slept, used - before.get(thread, 0.0))
                    if ms > self.reading.gil.ms:
                        line = _line(sys._current_frames().get(thread.ident or 0))
                        self.reading.gil = Longest(ms, line or thread.name)


def yardstick_ms() -> float:
    taken = []
    for _ in range(3):
        began = thread_time()
        sum(len(str(number)) for number in range(8000))
        taken.append(thread_time() - began)
    return 1000 * sorted(taken)[1]
