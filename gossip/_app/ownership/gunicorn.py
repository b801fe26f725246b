"""What a worker of gunicorn or uWSGI can find out about its replacement, without a hook.

At SIGHUP gunicorn forks the new workers, and then stops the old ones. The new ones join the pool
only after they have imported the application, but the old ones can see their processes at once.

uWSGI replaces a worker only after its exit. In a chain reload, it may stop a worker before the node
of the previous new worker has started.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any


class Siblings:
    """The other workers of this worker's master. Knows nothing under other servers, or without
    Linux's /proc."""

    def __init__(self) -> None:
        self._master = _master()
        self._at_start = {*(self._ages() or ())}
        self._worker = None if self._master is None else _worker()

    def _ages(self) -> dict[int, float] | None:
        """The seconds since the fork of each, by process ID. The master collects a worker that has
        ended only some time later, so those are left out."""
        with suppress(OSError):
            if (workers := self._processes()) is not None:
                others = workers - {os.getpid()}
                return {each: age for each in others if (age := _age(each)) is not None}
        return None

    def _processes(self) -> set[int] | None:
        if (master := self._master) is not None:
            return {*map(int, Path(f"/proc/{master}/task/{master}/children").read_text().split())}
        if (uwsgi := _uwsgi()) is not None and uwsgi.masterpid():
            return {each["pid"] for each in uwsgi.workers()}
        return None

    def age_of_newest(self) -> float | None:
        """The seconds since the last worker was forked, if that was after this one had started."""
        ages = self._ages() or {}
        return min((ages[each] for each in ages.keys() - self._at_start), default=None)

    def is_replaced_after_its_exit(self) -> bool:
        """Under gunicorn: whether this is the only worker, and stops for `--max-requests`."""
        if self._worker is None:
            return _uwsgi() is not None
        # Uvicorn's worker leaves the counting to its server, which handles SIGTERM.
        server = getattr(signal.getsignal(signal.SIGTERM), "__self__", None)
        state = getattr(server, "server_state", None)
        requests: int = getattr(state, "total_requests", self._worker.nr)
        return bool(requests >= self._worker.max_requests) and self._ages() == {}


def _uwsgi() -> Any:
    """uWSGI's module, in one of its workers."""
    uwsgi: Any = sys.modules.get("uwsgi")
    return uwsgi if hasattr(uwsgi, "worker_id") and uwsgi.worker_id() else None


def _worker() -> Any:
    """Gunicorn's object for this process. Its method `init_process` runs the main thread."""
    frame = sys._current_frames().get(threading.main_thread().ident or 0)
    while frame is not None:
        if frame.f_globals.get("__name__") == "gunicorn.workers.base":
            return frame.f_locals.get("self")
        frame = frame.f_back
    return None


def _master() -> int | None:
    """The parent process, if this one is a worker that gunicorn has forked from it."""
    if "gunicorn.workers.base" in sys.modules:
        with suppress(OSError):
            parent, own = (Path(f"/proc/{e}/cmdline").read_bytes() for e in (os.getppid(), "self"))
            if parent == own or parent.startswith(b"gunicorn: master"):
                return os.getppid()
    return None


def _age(process: int) -> float | None:
    try:
        state, *fields = Path(f"/proc/{process}/stat").read_bytes().rpartition(b")")[2].split()
        uptime = float(Path("/proc/uptime").read_text().split()[0])
    except OSError:
        return None
    return None if state == b"Z" else uptime - int(fields[18]) / os.sysconf("SC_CLK_TCK")
