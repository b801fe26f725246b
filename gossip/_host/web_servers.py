"""Finds the web servers of this process, and installs their hooks.

Neither WSGI nor Django tells an application that a worker starts, and the servers' own hooks belong
to the user's configuration. So each server's file wraps a method. A wrapper runs only in a process
that will get requests: never in a master, in the parent of a reloader, or in a command.
"""

from __future__ import annotations

import logging
import sys
import traceback
from collections.abc import Callable
from types import FrameType
from typing import Any

from gossip._host import daphne, development_servers, gunicorn, uvicorn, uwsgi
from gossip._host.hooks import ASGI_SERVERS, Serve, Service
from gossip._io.patching import may_patch

_WATCHERS: dict[str, Callable[[Any, Serve], None]] = {
    "gunicorn.config": gunicorn.watch_start,
    "uwsgi": uwsgi.watch_start,
    "uvicorn": uvicorn.watch_start,
    "daphne.server": daphne.watch_start,
    "django.core.servers.basehttp": development_servers.watch_django,
    "werkzeug.serving": development_servers.watch_werkzeug,
}
_TEST_CLIENTS = ("starlette.testclient", "werkzeug.test")
_WORKERS = ("gunicorn.workers.base", "uvicorn.config")

_log = logging.getLogger("gossip")
_watched: set[str] = set()


def call_at_start(serve: Serve) -> None:
    """Has each server that is imported by now call `serve`. Always pass the same function."""
    names = ["uwsgi"]  # it has a hook of its own, and needs no wrapper
    if may_patch():
        development_servers.import_servers()
        names = list(_WATCHERS)
    for name in names:
        if name not in sys.modules or name in _watched:
            continue
        _watched.add(name)
        try:
            _WATCHERS[name](sys.modules[name], serve)
        except AttributeError as error:
            text = "gossip does not know this version of %s, so a node starts at its first use: %s"
            _log.warning(text, name.partition(".")[0], error)


async def attach_in_lifespan(service: Service) -> bool:
    """Has the server that runs this ASGI lifespan register the service. Returns False if there is
    no known server. Only the call stack tells a server from a command."""
    callers = _callers()
    if uvicorn.LIFESPAN_MODULE in callers and may_patch():
        uvicorn.attach_in_lifespan(callers[uvicorn.LIFESPAN_MODULE], service)
        return True
    for module in callers:
        package = module.partition(".")[0]
        if package in ASGI_SERVERS:
            await service.started.call(service.register_when_listening, package)
            return True
    return False


def is_test_client() -> bool:
    return not _callers().keys().isdisjoint(_TEST_CLIENTS)


def is_in_worker() -> bool:
    """Whether a server's worker runs the caller. Unlike the hooks, this covers its imports."""
    return not _callers().keys().isdisjoint(_WORKERS)


def _callers() -> dict[str, FrameType]:
    """Returns a frame of each module on the stack."""
    frames = traceback.walk_stack(sys._getframe())
    return {frame.f_globals.get("__name__", ""): frame for frame, _ in frames}
