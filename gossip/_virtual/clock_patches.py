"""The clocks of the standard library in virtual time."""

from __future__ import annotations

import time
from collections.abc import Callable
from datetime import UTC, date, datetime, tzinfo
from typing import Any

from gossip._io import clock
from gossip._virtual.executor_threads import LOCAL
from gossip._virtual.host import unsupported
from gossip._virtual.network import SECOND
from gossip._virtual.patch_helpers import Patch
from gossip._virtual.process_scheduler import Scheduler
from gossip.sim.simulation import BEGIN


def monotonic_ns(loop: Scheduler) -> int:
    return loop.network.engine.now


def wall_ns(loop: Scheduler) -> int:
    process = loop.current_process()
    ahead = 0.0 if process is None else process.host.clock
    return BEGIN * SECOND + monotonic_ns(loop) + round(ahead * SECOND)


def wall(loop: Scheduler) -> float:
    return wall_ns(loop) / SECOND


def clock_gettime_ns(loop: Scheduler, clock: int) -> int:
    return wall_ns(loop) if clock == time.CLOCK_REALTIME else monotonic_ns(loop)


def sleep(loop: Scheduler, seconds: float) -> None:
    if LOCAL.thread is None:
        raise unsupported("time.sleep on the event loop", "use asyncio.sleep, or world.stall")
    if seconds < 0:
        raise ValueError("sleep length must be non-negative")
    LOCAL.thread.sleep(seconds)


def now(loop: Scheduler, cls: type[datetime], tz: tzinfo | None = None) -> datetime:
    return cls.fromtimestamp(wall(loop), tz)


def now_by_default(real: Callable[[float], object]) -> Callable[..., object]:
    return lambda loop, seconds=None: real(wall(loop) if seconds is None else seconds)


def local_time_by_default(real: Callable[..., str], position: int) -> Callable[..., str]:
    def virtual(loop: Scheduler, *given: Any) -> str:
        return real(*given) if len(given) > position else real(*given, time.localtime())

    return virtual


CLOCKS: list[Patch] = [
    (time, "monotonic_ns", monotonic_ns),
    (time, "monotonic", lambda loop: loop.time()),
    (clock, "monotonic_ns", monotonic_ns),
    (clock, "monotonic", lambda loop: loop.time()),
    (time, "perf_counter_ns", monotonic_ns),
    (time, "perf_counter", lambda loop: loop.time()),
    (time, "time_ns", wall_ns),
    (time, "time", wall),
    (time, "clock_gettime_ns", clock_gettime_ns),
    (time, "clock_gettime", lambda loop, clock: clock_gettime_ns(loop, clock) / SECOND),
    (time, "gmtime", now_by_default(time.gmtime)),
    (time, "localtime", now_by_default(time.localtime)),
    (time, "ctime", now_by_default(time.ctime)),
    (time, "asctime", local_time_by_default(time.asctime, 0)),
    (time, "strftime", local_time_by_default(time.strftime, 1)),
    (time, "sleep", sleep),
    (datetime, "now", now),
    (datetime, "utcnow", lambda loop, cls: now(loop, cls, UTC).replace(tzinfo=None)),
    (date, "today", lambda loop, cls: cls.fromtimestamp(wall(loop))),
]
