"""Notices a master that has imported the library before it forks its workers: gunicorn with
`--preload`, or uWSGI without `--lazy-apps`. Such a master outlives an upgrade; see kept_release.py.

`import gossip` loads this file, because a program need not use any of our integrations.
"""

from __future__ import annotations

import os
import sys
from types import FrameType


def watch_for_master() -> None:
    os.register_at_fork(before=_before_fork)
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi and hasattr(uwsgi, "worker_id") and not uwsgi.worker_id():  # it forks without hooks
        _keep_release()


def _before_fork() -> None:
    if "gunicorn.arbiter" not in sys.modules:
        return
    callers = set()
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        callers.add(frame.f_globals.get("__name__"))
        frame = frame.f_back
    # A worker has its master's stack below its own.
    if "gunicorn.arbiter" in callers and "gunicorn.workers.base" not in callers:
        _keep_release()


def _keep_release() -> None:
    from gossip._host.kept_release import keep_release  # only a master pays for it

    keep_release()
