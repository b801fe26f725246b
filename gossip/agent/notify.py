"""Tells systemd how the agent is, by its protocol `sd_notify`; without systemd nothing happens."""

from __future__ import annotations

import asyncio
import logging
import os
import socket

_log = logging.getLogger("gossip")


def notify(*states: str) -> None:
    """Sends states like `READY=1` to the service manager that started this process."""
    path = os.environ.get("NOTIFY_SOCKET", "")
    if not path.startswith(("/", "@")):
        return
    address = "\0" + path[1:] if path.startswith("@") else path
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as out:
            out.sendto("\n".join(states).encode(), address)
    except OSError as error:
        _log.warning("cannot notify systemd of %s: %s", states[0], error.strerror)


async def keep_watchdog() -> None:
    """Says that the event loop turns, twice as often as `WatchdogSec` wants to hear it."""
    wanted, own = os.environ.get("WATCHDOG_USEC", ""), str(os.getpid())
    if not wanted.isdecimal() or os.environ.get("WATCHDOG_PID", own) != own:
        return
    while True:
        notify("WATCHDOG=1")
        await asyncio.sleep(int(wanted) / 2_000_000)
