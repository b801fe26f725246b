"""Lets nodes leave at the end of a job of RQ, whose process then ends with `os._exit`."""

from __future__ import annotations

import sys
import traceback
from collections.abc import Callable
from functools import partial
from typing import Any

from gossip._io.patching import may_patch
from gossip._util.exit_hooks import run_exit_hooks

_SAVE_THE_OUTCOME = "handle_job_success", "handle_job_failure", "handle_job_retry"


def watch_rq() -> None:
    """RQ has no hook for this. A job imports the application, so the job already runs when a node
    starts, and only methods that RQ calls after the job can still be wrapped."""
    if "rq" in sys.modules and may_patch() and (worker := _forked_worker()) is not None:
        for name in _SAVE_THE_OUTCOME:
            if hasattr(worker, name):
                setattr(worker, name, partial(_call_and_leave, getattr(worker, name)))


def _forked_worker() -> Any:
    """RQ's worker, if it has forked this process. A helper thread may be starting the node."""
    for top in sys._current_frames().values():
        for frame, _ in traceback.walk_stack(top):
            if frame.f_code.co_name == "main_work_horse":
                return frame.f_locals.get("self")
    return None


def _call_and_leave(method: Callable[..., object], /, *args: object, **kwargs: object) -> object:
    result = method(*args, **kwargs)
    run_exit_hooks()
    return result
