"""RQ. The process of a job ends with `os._exit`, so the end of the job reports `exiting`."""

from __future__ import annotations

import sys
import traceback
from collections.abc import Callable
from typing import Any

from gossip._host import phases
from gossip._io.patching import may_patch

_ENDINGS = {"handle_job_success"}, {"handle_job_retry"}, {"handle_job_failure", "handle_exception"}
"""The methods that RQ calls last, for each outcome. The order of the last two varies."""


def watch_rq() -> None:
    """RQ has no hook for this. A job imports the application, so the job already runs when a node
    starts, and only methods that RQ calls after the job can still be wrapped."""
    if "rq" in sys.modules and may_patch() and (worker := _forked_worker()) is not None:
        for ending in _ENDINGS:
            pending = {name for name in ending if hasattr(worker, name)}
            for name in pending:
                setattr(worker, name, _leaving(getattr(worker, name), name, pending))


def _forked_worker() -> Any:
    """RQ's worker, if it has forked this process. A helper thread may be starting the node."""
    # A variable that held this function's own frame would form a reference cycle, and so keep the
    # variables of all callers alive.
    for stack in map(traceback.walk_stack, sys._current_frames().values()):
        for frame, _ in stack:
            if frame.f_code.co_name == "main_work_horse":
                return frame.f_locals.get("self")
    return None


def _leaving(method: Callable[..., object], name: str, pending: set[str]) -> Callable[..., object]:
    def call(*args: object, **kwargs: object) -> object:
        result = method(*args, **kwargs)
        pending.discard(name)
        if not pending:
            phases.exiting()
        return result

    return call
