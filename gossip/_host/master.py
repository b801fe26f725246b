"""Whether this process is a worker of a web server with a master process."""

from __future__ import annotations

import os
import sys

from gossip._host import main_thread, uwsgi

_MULTIPROCESSING_SERVERS = ("uvicorn", "hypercorn", "granian")


def may_have_master() -> bool:
    """Whether another process may keep this server's port open after a crash."""
    if "gunicorn.workers.base" in sys.modules or uwsgi.current_module() is not None:
        return True
    multiprocessing = sys.modules.get("multiprocessing")
    if multiprocessing is None or multiprocessing.parent_process() is None:
        return False
    return any(each in sys.modules for each in _MULTIPROCESSING_SERVERS)


def uvicorn_master() -> int | None:
    """The parent process, if this one is a worker of `uvicorn --workers`."""
    server = main_thread.uvicorn_server()
    is_worker = server is not None and server.config.workers > 1 and may_have_master()
    return os.getppid() if is_worker else None
