"""Detects calls from a signal handler. A handler can interrupt a node between any two steps, so it
must not call it. A callback of the event loop may.
"""

from __future__ import annotations

import inspect
import sys
from itertools import pairwise
from types import FrameType


def handling() -> bool:
    """Whether a Python signal handler of this thread is among the callers.

    The interpreter passes the interrupted frame to a handler, and that frame is also the handler's
    caller. No other function is called by a frame that is one of its arguments.
    """
    frame = sys._getframe(1)
    while (back := frame.f_back) is not None:
        # Inspect arguments only if something else refers to the frame: inspecting can keep them
        # alive for as long as their frame lives.
        if sys.getrefcount(back) > _HELD_BY_NOBODY and _was_given(frame, back):
            return True
        frame = back
    return False


def _references() -> int:
    """How many references `handling` counts to a frame that nobody else holds."""
    frame = sys._getframe(0)
    back = frame.f_back
    return sys.getrefcount(back)


_HELD_BY_NOBODY = _references()


def _was_given(frame: FrameType, what: FrameType) -> bool:
    """Whether a function was given a signal's number and a frame, as a handler is. A debugger's
    trace function gets the frame that it looks at as well, but no number before it."""
    code, values = frame.f_code, frame.f_locals
    given = [values.get(name) for name in code.co_varnames[: code.co_argcount]]
    if code.co_flags & inspect.CO_VARARGS:
        given += values.get(code.co_varnames[code.co_argcount + code.co_kwonlyargcount], ())
    return any(isinstance(one, int) and two is what for one, two in pairwise(given))
