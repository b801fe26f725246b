"""Celery. Its worker processes end with `os._exit`, so its shutdown signal reports `exiting`."""

from __future__ import annotations

import sys

from gossip._host import interpreter_exit, phases


def watch_celery() -> None:
    if (signals := sys.modules.get("celery.signals")) is not None:
        signals.worker_process_shutdown.connect(_on_shutdown)


def _on_shutdown(exitcode: int | None = None, **_: object) -> None:
    # Only code 1 is a crash. Other codes mean a signal, or a worker that is being recycled.
    interpreter_exit.has_crashed = exitcode == 1
    phases.exiting()
