"""Exit hooks that run after all `atexit` handlers of the application.

The application's handlers may still use its nodes, in whatever order they were registered. `atexit`
cannot register a handler to run last, but it releases the handlers' arguments only after calling
them all. So these hooks run from the finalizer of such an argument.
"""

from __future__ import annotations

import atexit
import sys
from collections.abc import Callable

_handlers: dict[Callable[[], None], None] = {}  # an ordered set
_celery_failed = False


def register_exit_hook(handler: Callable[[], None]) -> None:
    """Registers an exit hook, at most once. Hooks run in reverse order of registration."""
    _handlers[handler] = None


def is_crashing() -> bool:
    """Whether the process is exiting on an uncaught exception. Never true in an interactive
    session."""
    trace = getattr(sys, "last_traceback", None)
    # Tk, pytest and consoles also set `last_traceback`, for exceptions that they catch. Only the
    # traceback of an uncaught exception starts at the outermost frame.
    uncaught = trace is not None and trace.tb_frame.f_back is None
    return _celery_failed or (uncaught and not hasattr(sys, "ps1"))


def watch_celery() -> None:
    """Runs the hooks from Celery's shutdown signal: its worker processes end with `os._exit`."""
    if (signals := sys.modules.get("celery.signals")) is not None:
        signals.worker_process_shutdown.connect(_on_celery_shutdown)


def _on_celery_shutdown(exitcode: int | None = None, **_: object) -> None:
    global _celery_failed
    # Only code 1 is a crash. Other codes mean a signal, or a worker that is being recycled.
    _celery_failed = exitcode == 1
    run_exit_hooks()


def run_exit_hooks() -> None:
    for handler in reversed(list(_handlers)):
        handler()


class _RunHooksOnRelease:
    def __del__(self) -> None:
        run_exit_hooks()


atexit.register(id, _RunHooksOnRelease())
