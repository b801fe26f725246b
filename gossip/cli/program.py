"""Runs the program that stands after `--`, in the place of this process."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Callable, Sequence
from contextlib import suppress

HANDED_ON = (
    *(signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT),
    *(signal.SIGUSR1, signal.SIGUSR2),
)


async def run(argv: Sequence[str], started: Callable[[], object]) -> int:
    """Hands signals on to the program, and returns its exit code as a shell would."""
    process = await asyncio.create_subprocess_exec(*argv)
    started()

    def hand_on(number: signal.Signals) -> None:
        if number in (signal.SIGINT, signal.SIGQUIT) and _has_terminal():
            return  # the terminal has sent it to the program as well
        with suppress(ProcessLookupError):
            process.send_signal(number)

    for number in HANDED_ON:
        if signal.getsignal(number) != signal.SIG_IGN:
            asyncio.get_running_loop().add_signal_handler(number, hand_on, number)
    code = await process.wait()
    return code if code >= 0 else 128 - code


def _has_terminal() -> bool:
    """Whether this process is in the foreground of a terminal."""
    with suppress(OSError), open("/dev/tty", "rb") as terminal:
        return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    return False
