"""uWSGI. Nodes start after the fork, or with `--lazy-apps` after the import. interpreter_exit.py
reports the stop. A service stays in lookups until its node leaves."""

from __future__ import annotations

import functools
import sys
import threading
import time
import traceback
from collections.abc import Callable
from typing import Any

from gossip._host.hooks import Serve, Service

_IMPORT_POLL_SECONDS = 0.02


def current_module() -> Any:
    """uWSGI's module, in one of its workers."""
    uwsgi: Any = sys.modules.get("uwsgi")
    return uwsgi if hasattr(uwsgi, "worker_id") and uwsgi.worker_id() else None


def watch_start(uwsgi: Any, serve: Serve) -> None:
    def after_fork() -> None:
        if uwsgi.worker_id():  # 0 in a mule or a spooler
            serve(_attach)

    if uwsgi.worker_id():
        _call_after_import(functools.partial(serve, _attach))
        return
    try:
        # Importing this module replaces `post_fork_hook`, so the application could remove ours.
        __import__("uwsgidecorators").postfork(after_fork)
    except Exception:  # it is not installed, or refuses to work without a master
        earlier = getattr(uwsgi, "post_fork_hook", lambda: None)

        def call_both() -> None:
            earlier()
            after_fork()

        uwsgi.post_fork_hook = call_both


def _call_after_import(serve: Callable[[], None]) -> None:
    """Calls `serve` in a thread, when the current thread has finished importing the application."""
    frames = [frame for frame, _ in traceback.walk_stack(sys._getframe())]
    importer = threading.get_ident()
    modules = [
        frame
        for frame in frames
        if frame.f_code.co_name == "<module>" and frame.f_globals.get("__name__") != "__main__"
    ]

    def is_importing() -> bool:
        top = sys._current_frames().get(importer)
        return top is not None and any(each in modules for each, _ in traceback.walk_stack(top))

    def wait_and_serve() -> None:
        while is_importing():
            time.sleep(_IMPORT_POLL_SECONDS)
        serve()

    threading.Thread(target=wait_and_serve, name="gossip start", daemon=True).start()


def _attach(service: Service) -> None:
    """uWSGI's sockets may not speak HTTP, so the setting must name the port."""
    service.started.wait(service.register_sockets, [])
