"""Repeats the work of counted_work.py under callgrind or strace, and marks each repetition.

`instructions.count` runs it with an argument, and `system_calls.between_marks` without.
"""

from __future__ import annotations

import asyncio
import logging
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from bench.peers.counted_work import PATIENCE, SETTINGS, WORK, Call
from bench.support import instructions, system_calls
from gossip._app import limits

NAMES = "async_call", "stored_call", "topic_message"


@contextmanager
def slow_timers() -> Iterator[None]:
    """Slows the loop's clock down. A traced call takes so long that a timer would fire in each."""
    loop = asyncio.get_running_loop()
    clock, began = loop.time, loop.time()
    loop.time = lambda: began + (clock() - began) / 1000
    try:
        yield
    finally:
        del loop.time


async def under_callgrind(name: str, call: Call) -> None:
    with instructions.in_all_threads():
        for _ in range(12):
            await call()
            instructions.report(name, 1, stop=False)


async def under_strace(name: str, call: Call) -> None:
    for _ in range(100):
        await call()
        system_calls.mark(name)


async def main(is_callgrind: bool) -> None:
    for name in NAMES:
        async with WORK[name]() as call:
            await call()  # connects
            with slow_timers():
                await (under_callgrind if is_callgrind else under_strace)(name, call)


if __name__ == "__main__":
    logging.getLogger("gossip").setLevel(logging.ERROR)  # counting makes the loops late
    limits.BATCH_OF_CALLS_SECONDS = PATIENCE  # or a slow call would take the path of overload
    if is_callgrind := bool(sys.argv[1:]):
        del SETTINGS["key"]  # TLS runs in none of our extensions, and takes long under valgrind
        SETTINGS["driver"] = "asyncio"  # a packet thread has timers of its own
    asyncio.run(main(is_callgrind))
