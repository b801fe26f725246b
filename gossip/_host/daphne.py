"""daphne. Nodes start before `Server.run`, and interpreter_exit.py reports the stop. A service
stays in lookups until its node leaves."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from gossip._host.development_servers import has_reloader
from gossip._host.hooks import Serve, Service, expect_no_successor, wrap_once


def watch_start(module: Any, serve: Serve) -> None:
    wrap_once(module.Server, "run", partial(_wrap_run, serve))


def _wrap_run(serve: Serve, run: Callable[..., None]) -> Callable[..., None]:
    def serve_and_run(server: Any, *args: Any, **kwargs: Any) -> None:
        if has_reloader():
            expect_no_successor()
        serve(_attach)
        run(server, *args, **kwargs)

    return serve_and_run


def _attach(service: Service) -> None:
    service.started.wait(service.register_when_listening, "daphne")
