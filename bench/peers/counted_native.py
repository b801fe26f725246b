"""The work above the core whose native instructions `bench/gates/bench_counts.py` counts."""

from __future__ import annotations

import asyncio
import logging
from contextlib import AsyncExitStack

from bench.peers.counted_work import SETTINGS, WORK, Call
from bench.support import instructions

CALLS = 20


async def repeat(call: Call) -> None:
    for _ in range(CALLS):
        await call()


def main() -> None:
    logging.getLogger("gossip").setLevel(logging.ERROR)  # counting makes the loop late
    del SETTINGS["key"]  # OpenSSL is not counted, and its handshakes take seconds under valgrind
    for name, work in WORK.items():
        with asyncio.Runner() as runner:
            stack = AsyncExitStack()
            call = runner.run(stack.enter_async_context(work()))
            runner.run(repeat(call))  # connects
            instructions.counted(runner.run, repeat(call))
            instructions.report(name, CALLS)
            runner.run(stack.aclose())


if __name__ == "__main__":
    main()
