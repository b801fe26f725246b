"""A minimal init for when the agent is PID 1 in a container.

PID 1 inherits orphaned processes, such as an event handler's background jobs. Until they are
reaped, they count against the container's process limit.
"""

from __future__ import annotations

import os
import signal

from gossip.cli._signals import FORWARDED

_SI_KERNEL = 0x80
"""The `si_code` of a signal from the terminal, which the child has already received."""


def fork_init() -> None:
    """Forks, and returns in the child. The parent only reaps zombies and forwards signals, and
    exits with the child's code. Call it before starting any thread.

    Reaping needs a separate process: inside the agent, it could steal the exit status of the
    agent's own subprocesses.
    """
    waited = {*FORWARDED, signal.SIGCHLD}
    before = signal.pthread_sigmask(signal.SIG_BLOCK, waited)
    child = os.fork()
    if child == 0:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
        return
    while True:
        info = signal.sigwaitinfo(waited)
        if info.si_signo == signal.SIGCHLD:
            _reap(child)
        elif info.si_code != _SI_KERNEL:
            os.kill(child, info.si_signo)


def _reap(child: int) -> None:
    """Reaps all exited children, since one SIGCHLD can stand for several."""
    while (ended := os.waitpid(-1, os.WNOHANG))[0]:
        if ended[0] == child:
            code = os.waitstatus_to_exitcode(ended[1])
            os._exit(code if code >= 0 else 128 - code)
