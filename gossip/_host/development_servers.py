"""Django's and Werkzeug's development servers. Nodes start before `serve_forever`, and
interpreter_exit.py reports the stop. A service stays in lookups until its node leaves."""

from __future__ import annotations

import importlib
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from gossip._host.hooks import Serve, Service, expect_no_successor, is_main_thread, wrap_once


def import_servers() -> None:
    """A command or a script may import its server only after the application."""
    if sys.modules.keys().isdisjoint(("gunicorn.config", "uwsgi", "uvicorn")):
        with suppress(ImportError):
            importlib.import_module("werkzeug.serving")
    if "django" in sys.modules:
        importlib.import_module("django.core.servers.basehttp")


def watch_django(module: Any, serve: Serve) -> None:
    wrap_once(module.WSGIServer, "serve_forever", partial(_wrap_serve_forever, serve))


def watch_werkzeug(module: Any, serve: Serve) -> None:
    wrap_once(module.BaseWSGIServer, "serve_forever", partial(_wrap_serve_forever, serve))


def has_reloader() -> bool:
    """Whether Django's or Werkzeug's reloader has started this process."""
    return "true" in (os.environ.get("RUN_MAIN"), os.environ.get("WERKZEUG_RUN_MAIN"))


def _wrap_serve_forever(serve: Serve, serve_forever: Callable[..., None]) -> Callable[..., None]:
    def serve_first(server: Any, *args: Any, **kwargs: Any) -> None:
        # Without a reloader, a server in another thread is usually the live server of a test.
        if is_main_thread() or has_reloader():
            expect_no_successor()
            serve(partial(_attach, server))
        serve_forever(server, *args, **kwargs)

    return serve_first


def _attach(server: Any, service: Service) -> None:
    service.started.wait(service.register_sockets, [server.socket])
