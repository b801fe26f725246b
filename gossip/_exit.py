"""The end of a process: handlers that run after all exit handlers of the program.

The program's own handlers may still use its nodes, whenever they were registered. `atexit` has no
way to come last, but it releases the arguments of its handlers only after it has called them all.
So the handlers here run when such an argument is released.
"""

from __future__ import annotations

import atexit
import sys
from collections.abc import Callable

_handlers: dict[Callable[[], None], None] = {}  # a set that keeps its order
_celery_failed = False


def at_the_end(handler: Callable[[], None]) -> None:
    """Adds a handler, unless it is there. The one that is added last runs first."""
    _handlers[handler] = None


def is_crashing() -> bool:
    """Whether an uncaught exception ends the process. An interactive session outlives those."""
    trace = getattr(sys, "last_traceback", None)
    # Tk, pytest and consoles also store errors there, but those stop short of the outermost frame.
    uncaught = trace is not None and trace.tb_frame.f_back is None
    return _celery_failed or (uncaught and not hasattr(sys, "ps1"))


def watch_celery() -> None:
    """Celery ends its child processes with `os._exit`, so its signal has to run the handlers."""
    if (signals := sys.modules.get("celery.signals")) is not None:
        signals.worker_process_shutdown.connect(_on_celery_shutdown)


def _on_celery_shutdown(exitcode: int | None = None, **_: object) -> None:
    global _celery_failed
    # Other codes stand for signals, and for a child that is replaced.
    _celery_failed = exitcode == 1
    _run()


def _run() -> None:
    for handler in reversed(list(_handlers)):
        handler()


class _Last:
    def __del__(self) -> None:
        _run()


atexit.register(id, _Last())
