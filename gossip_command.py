"""Where the `gossip` command begins: outside of the package, whose import takes some tenths of a
second, in which Ctrl-C would print a traceback."""

from __future__ import annotations

import signal


def main() -> None:
    """Runs the command. Until it is there an interrupt ends the process without a word."""
    interruptible = signal.getsignal(signal.SIGINT) is signal.default_int_handler
    if interruptible:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    from gossip.cli.main import run

    if interruptible:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    run()
