"""The exit of the interpreter, in this order:

1. The main thread ends. A web worker reports `main_thread_ended`.
2. Python waits for the other threads, and runs the program's `atexit` handlers.
3. `exiting` is reported.

The program's handlers may still use its nodes, in whatever order they were registered. `atexit`
cannot register a handler to run last, but it releases the handlers' arguments only after calling
them all. So the finalizer of such an argument reports `exiting`.

`import gossip` loads this file, which must therefore not import phases.py and with it asyncio.
"""

from __future__ import annotations

import atexit
import sys
from collections.abc import Callable

has_crashed = False
"""Set by a host that catches the exception with which its worker ends."""


def is_crashing() -> bool:
    """Whether the process is exiting on an uncaught exception. Never true in an interactive
    session, or in a worker of uWSGI: both print such an exception, and go on."""
    from gossip._host import uwsgi  # imported late, so that `import gossip` stays fast

    trace = getattr(sys, "last_traceback", None)
    # Tk, pytest and consoles also set `last_traceback`, for exceptions that they catch. Only the
    # traceback of an uncaught exception starts at the outermost frame.
    uncaught = trace is not None and trace.tb_frame.f_back is None
    survives = hasattr(sys, "ps1") or uwsgi.current_module() is not None
    return has_crashed or (uncaught and not survives)


def call_when_main_thread_ends(function: Callable[[], None]) -> None:
    """Raises RuntimeError if the main thread has ended already."""
    sys.modules["threading"]._register_atexit(function)


def call_when_child_ends(close: Callable[[], None]) -> None:
    """A forked child of `multiprocessing` skips `atexit`. Does nothing in another process."""
    util = sys.modules.get("multiprocessing.util")
    if util and util.process.parent_process():
        util.Finalize(None, close, exitpriority=0)


class _ReportExitOnRelease:
    def __del__(self) -> None:
        if (phases := sys.modules.get("gossip._host.phases")) is not None:
            phases.exiting()


atexit.register(id, _ReportExitOnRelease())
