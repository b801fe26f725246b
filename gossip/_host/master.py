"""Whether this process is a worker of a web server with a master process."""

from __future__ import annotations

import sys

from gossip._host import uwsgi

_MULTIPROCESSING_SERVERS = ("uvicorn", "hypercorn", "granian")


def may_have_master() -> bool:
    """Whether another process may keep this server's port open after a crash."""
    if "gunicorn.workers.base" in sys.modules or uwsgi.current_module() is not None:
        return True
    multiprocessing = sys.modules.get("multiprocessing")
    if multiprocessing is None or multiprocessing.parent_process() is None:
        return False
    return any(each in sys.modules for each in _MULTIPROCESSING_SERVERS)
