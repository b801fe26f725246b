"""Runs the program that stands after `--`, in the place of this process."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
from collections.abc import Callable, Sequence
from contextlib import suppress

HANDED_ON = (
    *(signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT),
    *(signal.SIGUSR1, signal.SIGUSR2),
)


async def run(argv: Sequence[str], started: Callable[[], object]) -> int:
    """Hands signals on to the program, and returns its exit code as a shell would."""

    def hand_on(number: signal.Signals) -> None:
        is_typed = number in (signal.SIGINT, signal.SIGQUIT) and _has_terminal()
        if not is_typed:  # else the terminal has sent it to the program as well
            process.send_signal(number)

    # The handlers come first, so that no signal ends this process and leaves the program behind.
    for number in HANDED_ON:
        if signal.getsignal(number) != signal.SIG_IGN:
            asyncio.get_running_loop().add_signal_handler(number, hand_on, number)
    process = subprocess.Popen(argv, close_fds=False)  # it gets the files that this command got
    started()
    code = await asyncio.to_thread(process.wait)
    return code if code >= 0 else 128 - code


def _has_terminal() -> bool:
    """Whether this process is in the foreground of a terminal."""
    with suppress(OSError), open("/dev/tty", "rb") as terminal:
        return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    return False
