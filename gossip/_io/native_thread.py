"""Starts a thread that runs native code in a process that belongs to the application."""

from __future__ import annotations

import signal
import threading
from contextlib import suppress
from pathlib import Path

# A thread causes these signals itself. If they were blocked, no handler could report a crash.
_FAULTS = {signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV}
_FAULTS |= {signal.SIGSYS, signal.SIGTRAP}


def start_native_thread(thread: threading.Thread, system_name: str) -> None:
    """Starts the thread with asynchronous signals blocked, so that they reach the application's
    threads. The thread must start no programs, which would inherit that mask."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, ())
    try:  # the call that blocks can raise KeyboardInterrupt afterwards
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals() - _FAULTS)
        thread.start()
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
    with suppress(OSError):  # only Linux has the file
        Path(f"/proc/self/task/{thread.native_id}/comm").write_text(system_name)
