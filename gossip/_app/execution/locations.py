"""Finds the file and line at which the user's code has raised an exception, or is running now."""

from __future__ import annotations

import asyncio
import inspect
import os
import sys
import traceback
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from types import FrameType
from typing import Any, TypeAlias

_Stack: TypeAlias = Iterable[tuple[FrameType, int]]
"""Frames with their line numbers, the outermost first."""

_PACKAGE = __name__.partition(".")[0]


def location_of_exception(error: BaseException) -> str:
    return _location(traceback.walk_tb(error.__traceback__))


def location_of_calls(function: Callable[..., Any], tasks: Iterable[asyncio.Task[Any]]) -> str:
    """Returns the line at which most calls of `function` are running or waiting, or "" if none is
    found. Looks at the stacks of `tasks` and of all threads."""
    if not getattr(sys, "_is_gil_enabled", lambda: True)():
        return ""  # without the GIL, the frames of other threads are not safe to read
    code = getattr(inspect.unwrap(function), "__code__", None)
    stacks = [[*_awaited(task)] for task in tasks]
    stacks += [[*traceback.walk_stack(top)][::-1] for top in sys._current_frames().values()]
    locations: Counter[str] = Counter()
    for stack in stacks:
        codes = [frame.f_code for frame, _ in stack]
        if code in codes:
            locations[_location(stack[codes.index(code) :])] += 1
    return max(locations, key=locations.__getitem__, default="")


def _awaited(task: asyncio.Task[Any]) -> Iterator[tuple[FrameType, int]]:
    coroutine: Any = task.get_coro()
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        yield frame, frame.f_lineno
        coroutine = coroutine.cr_await


def _location(stack: _Stack) -> str:
    """Formats the outermost and the innermost frame of the user's code as "outer > inner"."""
    lines = [
        f"{os.path.basename(frame.f_code.co_filename)}:{line} in {frame.f_code.co_name}"
        for frame, line in stack
        if _is_user_code(frame)
    ]
    return " > ".join(lines[:1] + lines[1:][-1:])


def _is_user_code(frame: FrameType) -> bool:
    # The frame of a compiled module has no `__name__`, but the relative path of its source.
    module = frame.f_globals.get("__name__") or frame.f_code.co_filename.replace("/", ".")
    package = str(module).partition(".")[0]
    return package != _PACKAGE and package not in sys.stdlib_module_names
