"""Times the rows, and judges them."""

from __future__ import annotations

import asyncio
import gc
import logging
from collections.abc import Coroutine
from time import process_time
from typing import Any, NamedTuple

from bench.methods import rows
from bench.methods.scene import result, scene

SMALL, LARGE, ROUNDS = 100, 10_000, 9
GROWTH_MAX, COPY_MS, HOLD_MS = 2, 0.15, 2.0


class Timing(NamedTuple):
    row: str
    is_blocking: bool
    small_ms: float
    large_ms: float

    @property
    def grows(self) -> bool:
        has_reason = self.row in rows.GROWS or self.row in rows.LONG
        return self.large_ms > GROWTH_MAX * self.small_ms + COPY_MS and not has_reason

    @property
    def is_slow(self) -> bool:
        return self.large_ms > HOLD_MS and self.row not in rows.LONG

    def __str__(self) -> str:
        name = "blocking " * self.is_blocking + self.row
        faults = ["GROWS"] * self.grows + ["SLOW"] * self.is_slow
        verdict = " ".join(faults) or (rows.GROWS | rows.LONG).get(self.row, "")
        return f"{name:50}{self.small_ms:9.3f}{self.large_ms:9.3f}  {verdict}".rstrip()


async def _milliseconds(size: int, word: str, *, is_blocking: bool) -> dict[str, float]:
    methods, found = rows.public_methods(is_blocking=is_blocking), {}
    async with scene(size, is_blocking=is_blocking) as s:
        gc.collect()
        for name, row in rows.ROWS.items():
            if rows.method_of(name) in methods and word in name:
                taken = []
                for _ in range(1 if name in rows.ONCE or name in rows.LONG else ROUNDS):
                    await (s.rest() if name in rows.ONCE else s.change())
                    began = process_time()
                    await result(row(s))
                    taken.append(process_time() - began)
                found[name] = 1000 * min(taken)
    return found


def _without_loop(work: Coroutine[Any, Any, dict[str, float]]) -> dict[str, float]:
    try:
        work.send(None)
    except StopIteration as end:
        return end.value
    raise RuntimeError("a row of the blocking API has awaited something")


def measure(word: str = "") -> list[Timing]:
    """The times of the rows whose names contain `word`."""
    logging.getLogger("gossip").addHandler(logging.NullHandler())  # invented members never answer
    timings = []
    for is_blocking, run in (False, asyncio.run), (True, _without_loop):
        small, large = (
            run(_milliseconds(size, word, is_blocking=is_blocking)) for size in (SMALL, LARGE)
        )
        timings += [Timing(name, is_blocking, small[name], large[name]) for name in small]
    return timings
