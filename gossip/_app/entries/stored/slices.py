"""Works on many keys in slices, between which the event loop runs."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Any

from gossip._app import limits


async def select(
    keys: list[Any],
    wanted: Callable[[bytes], bool],
    to_bytes: Callable[[Any], bytes | None] = bytes,
) -> list[bytes]:
    """Filters in slices, and leaves out repeats."""
    found: dict[bytes, None] = {}
    for start in range(0, len(keys), size := 10 * limits.LOAD_ROWS):
        for key in map(to_bytes, keys[start : start + size]):
            if key is not None and wanted(key):
                found[key] = None
        await asyncio.sleep(0)
    return [*found]


async def for_each(
    keys: list[bytes], wanted: Callable[[bytes], bool], work: Callable[[bytes], Awaitable[None]]
) -> list[bytes]:
    """Works in slices, and returns the wanted keys. Raises the first error at the end, or once a
    whole slice has failed."""
    first: BaseException | None = None
    done: list[bytes] = []
    position = 0
    while position < len(keys):
        some, ends = [], time.perf_counter() + 2 * limits.SLICE_SECONDS
        for key in keys[position : position + limits.LOAD_ROWS]:
            position += 1
            some += [key] if wanted(key) else []
            if time.perf_counter() > ends:
                break
        results = await asyncio.gather(*map(work, some), return_exceptions=True)
        done += some
        errors = [each for each in results if each is not None]
        first = first or next(iter(errors), None)
        if len(errors) == len(results) > 1:
            break
        await asyncio.sleep(0)
    if first is not None:
        raise first
    return done
