"""Ends a long-running `gossip` command: after a signal, or when nobody reads its output."""

from __future__ import annotations

import asyncio
import os
import signal
import stat
import sys
from collections.abc import Callable

STOPPING = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)


def on_signal(
    stop: Callable[[signal.Signals], object],
    *also: signal.Signals,
    reload: Callable[[], object] | None = None,
) -> None:
    """Calls `stop` at the first signal; the second ends the process without further ado.

    also: signals beside SIGTERM, SIGINT and SIGHUP. reload: called at each SIGHUP instead, if
    given. A SIGHUP that is ignored stays so: that is what `nohup` is for.
    """
    loop = asyncio.get_running_loop()
    seen: list[signal.Signals] = []

    def received(number: signal.Signals) -> None:
        seen.append(number)
        if len(seen) > 1:
            sys.stdout.flush()
            os._exit(128 + number)
        stop(number)

    for number in (*STOPPING, *also):
        if number != signal.SIGHUP:
            loop.add_signal_handler(number, received, number)
        elif signal.getsignal(number) != signal.SIG_IGN:
            loop.add_signal_handler(number, *((received, number) if reload is None else (reload,)))


def on_reader_gone(stop: Callable[[], object]) -> None:
    """Calls `stop` when the pipe that standard output is has no reader any more, as behind `head`.

    A command that has little to say would notice only with its next line.
    """
    try:
        output = sys.stdout.fileno()
        if not stat.S_ISFIFO(os.fstat(output).st_mode):
            return
    except (OSError, ValueError, AttributeError):
        return  # closed, or none
    loop = asyncio.get_running_loop()

    def gone() -> None:
        loop.remove_reader(output)
        stop()

    is_blocking = os.get_blocking(output)
    loop.add_reader(output, gone)  # nothing is ever read from this end: it only hangs up
    os.set_blocking(output, is_blocking)  # uvloop changes it, and a slow reader would lose lines
