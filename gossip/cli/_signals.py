"""Stops a long-running command on a signal, or when its output pipe is closed."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from collections.abc import Callable

from gossip.cli._streams import is_output_a_pipe

STOPPING = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
FORWARDED = (*STOPPING, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2)


def on_signal(
    stop: Callable[[signal.Signals], object],
    *also: signal.Signals,
    reload: Callable[[], object] | None = None,
) -> None:
    """Calls `stop` on the first signal; a second one exits the process immediately.

    also: signals in addition to SIGTERM, SIGINT and SIGHUP. reload: if given, called on SIGHUP
    instead of `stop`. Without it, an ignored SIGHUP stays ignored, so that `nohup` works.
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
        if number == signal.SIGHUP and reload is not None:
            loop.add_signal_handler(number, reload)
        elif number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
            loop.add_signal_handler(number, received, number)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGHUP})  # the entry point has blocked it


def on_reader_gone(stop: Callable[[], object]) -> None:
    """Calls `stop` when standard output is a pipe whose reader has exited, as with `| head`.

    Otherwise a quiet command would not notice until its next write.
    """
    if not is_output_a_pipe():
        return
    loop, output = asyncio.get_running_loop(), sys.stdout.fileno()

    def gone() -> None:
        loop.remove_reader(output)
        stop()

    is_blocking = os.get_blocking(output)
    loop.add_reader(output, gone)  # a write end becomes readable only on hangup
    os.set_blocking(output, is_blocking)  # undo uvloop's non-blocking mode, which can lose lines
