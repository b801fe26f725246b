"""The start of a worker of uvicorn that its master has started after the first ones.

The master may be uvicorn's own or gunicorn's. Both count their workers, and other workers serve or
have served before a later one.
"""

from __future__ import annotations

import asyncio
import os
import sys
from contextlib import suppress
from typing import Any

from gossip._host import gunicorn_master, interpreter_exit, main_thread

_POLL_SECONDS = 0.05
_READY_SECONDS = 0.5  # the master asks every 0.1 s whether a worker has started, and never confirms


def keep_master_if_start_fails() -> None:
    """After a failed lifespan, uvicorn exits with 3, and the master then stops all other workers,
    too. With another code, it only replaces this worker."""

    def exit_for_next_attempt() -> None:
        if not server.started:  # the program may have caught the error
            with suppress(OSError, ValueError, AttributeError):
                sys.stdout.flush()
            os._exit(1)

    if (server := _starting_server()) is not None:
        interpreter_exit.call_when_main_thread_ends(exit_for_next_attempt)


def _starting_server() -> Any:
    """uvicorn's server, if this is a later worker and that server has not started yet."""
    if (server := main_thread.uvicorn_server()) is None or server.started:
        return None
    if gunicorn_master.current_worker() is not None:
        return server if gunicorn_master.has_replaced_workers() else None
    number = sys.modules["multiprocessing"].current_process().name.rpartition("-")[2]
    return server if number.isdecimal() and 1 < server.config.workers < int(number) else None


def may_be_killed() -> bool:
    """Whether uvicorn's master may still kill this worker, as it does in a reload if the worker has
    not started within `--timeout-worker-healthcheck`. It sends no SIGTERM first."""
    return _starting_server() is not None and gunicorn_master.current_worker() is None


async def wait_until_accepted() -> None:
    """Returns once the master has seen that this worker's server has started."""
    while may_be_killed():
        await asyncio.sleep(_POLL_SECONDS)
    await asyncio.sleep(_READY_SECONDS)
