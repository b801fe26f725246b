"""The event loop of the commands that serve: uvloop where it is installed, else that of asyncio."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Coroutine
from typing import Any, TypeVar

T = TypeVar("T")


def run(work: Coroutine[Any, Any, T]) -> T:
    """As `asyncio.run`."""
    with asyncio.Runner(loop_factory=_fastest) as runner:
        return runner.run(work)


def _fastest() -> asyncio.AbstractEventLoop:
    try:
        import uvloop
    except ImportError:
        return asyncio.new_event_loop()
    _fill_standard_descriptors()
    return uvloop.new_event_loop()


def _fill_standard_descriptors() -> None:
    """Opens /dev/null for those that the parent has closed. libuv would get their numbers for its
    own files, and abort the process when it closes one."""
    while (descriptor := os.open(os.devnull, os.O_RDWR)) <= 2:
        pass
    os.close(descriptor)
