"""The monotonic clock of a node, which a test that freezes the time does not stop.

The packet thread reads the system's clock, so Python must pass the core times of the same clock.
freezegun replaces the functions of `time` in every module that has imported them. It finds them by
identity, and so leaves these wrappers alone.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Any


def _real(name: str) -> Callable[[], Any]:
    # This module may be imported while the time is frozen.
    return partial(getattr(sys.modules.get("freezegun.api"), f"real_{name}", getattr(time, name)))


monotonic: Callable[[], float] = _real("monotonic")
monotonic_ns: Callable[[], int] = _real("monotonic_ns")


def keep_running(loop: asyncio.AbstractEventLoop) -> None:
    """Gives the application's loop this clock, if freezegun may stop the loop's own. A node cannot
    start without timers, and a timer that is set in frozen time would be due decades later."""
    if "freezegun" in sys.modules and type(loop).time is asyncio.BaseEventLoop.time:
        loop.time = monotonic  # type: ignore[method-assign]
