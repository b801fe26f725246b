"""Finds a server's own objects among the variables of the main thread.

A program or a library may replace a server's signal handlers, and a wrapper of a server's methods
may come too late, or be turned off.
"""

from __future__ import annotations

import sys
import threading
from types import FrameType
from typing import Any


def variable(module: str, name: str) -> Any:
    """A variable of this module's innermost function on the main thread's stack, or None."""
    # After gevent's patch, the main thread has a greenlet's ID. Then only the caller's stack helps.
    main_id = threading.main_thread().ident or 0
    frame: FrameType | None = sys._current_frames().get(main_id) or sys._getframe()
    while frame is not None and frame.f_globals.get("__name__") != module:
        frame = frame.f_back
    return None if frame is None else frame.f_locals.get(name)


def uvicorn_server() -> Any:
    """The server among the variables of the coroutine that `asyncio.run` runs, or None. It may have
    ended. The stack itself lacks the server in a worker of gunicorn."""
    if (kind := uvicorn_server_class()) is None:
        return None
    frame = getattr(variable("asyncio.runners", "coro"), "cr_frame", None)
    values = [] if frame is None else [*frame.f_locals.values()]
    # `isinstance` would evaluate a lazy proxy, such as Django's settings or Flask's request.
    return next((each for each in values if issubclass(type(each), kind)), None)


def uvicorn_server_class() -> Any:
    """None unless uvicorn is imported."""
    return getattr(sys.modules.get("uvicorn"), "Server", None)
