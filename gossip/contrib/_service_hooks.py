"""Hooks into web servers, to register a worker's service when the server listens, and to drain the
service before the server stops.

| server | registers | drains |
|---|---|---|
| uvicorn, also as a worker of gunicorn | before `Server.main_loop` | after `Server.main_loop` |
| gunicorn | after `post_worker_init` | before its handler of SIGTERM |
| uWSGI, development servers | when they begin to serve | no |
| others | when the named port accepts a connection | no |
"""

from __future__ import annotations

import asyncio
import functools
import logging
import os
import select
import signal
import sys
import traceback
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

import gossip
from gossip._io.patching import may_patch
from gossip._io.tasks import hold, spawn
from gossip.contrib._worker_service import WorkerService, addresses_of, is_under_pytest

_ASGI_SERVERS = ("uvicorn", "gunicorn", "hypercorn", "granian", "daphne")
_TEST_CLIENTS = ("starlette.testclient", "werkzeug.test")
_BOOT_ERROR = 3  # with this exit code, the master of gunicorn or uvicorn starts no new worker
_POLL_SECONDS = 0.02

_log = logging.getLogger("gossip")
_by_uvicorn_config: WeakKeyDictionary[object, list[WorkerService]] = WeakKeyDictionary()
_wrapped: WeakSet[type] = WeakSet()
_drains: set[asyncio.Task[None]] = set()


def attach(service: WorkerService, name: str, server: Any) -> None:
    """Registers the service, now or once the server listens, in the way that suits the server
    `name`. Call this when the server begins to serve. It blocks, and may raise ConfigError."""
    wait = service.started.wait
    if name == "uvicorn":
        _attach_to_uvicorn(service, server.config)
    elif name == "gunicorn":
        # A gunicorn worker that has no SIGTERM handler is a uvicorn worker. Skip it here, because
        # `attach` is called for it again later, with the name "uvicorn".
        if callable(signal.getsignal(signal.SIGTERM)):
            _attach_to_gunicorn(service, server)
    elif name == "development":
        wait(service.register, addresses_of([server.socket]))
    elif name == "uwsgi":  # uWSGI's sockets may not speak HTTP, so the setting must name the port
        wait(service.register, [])
    else:
        wait(service.register_when_listening, name)


def attach_at_request(service: WorkerService) -> None:
    """Registers the service at the first request, under a server whose start we cannot detect. A
    wrong setting is only logged, so that it does not fail the request."""
    try:
        service.started.wait(service.register_when_listening, "this server")
    except gossip.ConfigError as error:
        _log.error("this worker is not registered: %s", error)


async def attach_in_lifespan(service: WorkerService) -> None:
    """Arranges for the service to be registered if a web server runs this ASGI lifespan.

    Inspects the call stack, because nothing else tells a server from a test or a command.
    """
    if is_under_pytest() or is_test_client():
        return
    callers = _callers()
    if "uvicorn.lifespan.on" in callers and may_patch():
        _attach_to_uvicorn(service, callers["uvicorn.lifespan.on"].f_locals["self"].config)
    elif servers := [name for name in callers if name.partition(".")[0] in _ASGI_SERVERS]:
        await service.started.call(service.register_when_listening, servers[0].partition(".")[0])
    elif service.setting is not None:
        text = "service %s is not registered, because no known web server runs this lifespan"
        _log.warning(text, service.setting.name)


def is_test_client() -> bool:
    return not _callers().keys().isdisjoint(_TEST_CLIENTS)


def _callers() -> dict[str, Any]:
    """Returns a frame of each module on the stack."""
    frames = traceback.walk_stack(sys._getframe())
    return {frame.f_globals.get("__name__", ""): frame for frame, _ in frames}


def _attach_to_uvicorn(service: WorkerService, config: object) -> None:
    _by_uvicorn_config.setdefault(config, []).append(service)
    kind = sys.modules["uvicorn.server"].Server
    if kind not in _wrapped:
        _wrapped.add(kind)
        kind.main_loop = _wrap_main_loop(kind.main_loop)


def _wrap_main_loop(main_loop: Callable[[Any], Awaitable[None]]) -> Callable[..., Awaitable[None]]:
    """Wraps uvicorn's `main_loop`, to register the services before it and drain them after it. At
    both points, uvicorn's sockets are listening."""

    @functools.wraps(main_loop)
    async def register_and_drain(server: Any) -> None:
        services = _by_uvicorn_config.pop(server.config, [])
        try:
            for service in services:
                sockets = [each for listener in server.servers for each in listener.sockets]
                await service.started.call(service.register, addresses_of(sockets))
        except gossip.GossipError as error:
            logging.getLogger("uvicorn.error").error("This worker cannot register: %s", error)
            await server.shutdown()
            sys.exit(_BOOT_ERROR)
        await main_loop(server)
        for service in services:
            if service.has_registered() and not server.force_exit:
                with suppress(gossip.ClosedError):
                    await service.started.call(service.drain)

    return register_and_drain


def _attach_to_gunicorn(service: WorkerService, worker: Any) -> None:
    # Install the handler first, because callers may connect before `register` has returned.
    _drain_at_sigterm(service, worker)
    if worker.alive:  # false if SIGTERM came while the worker was starting
        service.started.wait(service.register, addresses_of(worker.sockets))


def _drain_at_sigterm(service: WorkerService, worker: Any) -> None:
    """Wraps the SIGTERM handler of a gunicorn worker, so that the service drains first.

    The drain runs on the node's thread while the worker keeps serving. Then it sends SIGTERM again,
    which reaches gunicorn's handler. A SIGTERM during the drain is ignored, because systemd and
    gunicorn's master each send one.
    """
    stop: Any = signal.getsignal(signal.SIGTERM)
    process, has_begun, is_drained = os.getpid(), False, False

    async def drain() -> None:
        nonlocal is_drained
        try:
            await service.drain()
            await _until_accepted(worker.sockets, worker.cfg.graceful_timeout / 2)
        finally:
            is_drained = True
            os.kill(process, signal.SIGTERM)

    def handle(*arguments: object) -> None:
        nonlocal has_begun
        if is_drained or os.getpid() != process or not service.has_registered():
            stop(*arguments)
        elif not has_begun:
            has_begun = True
            service.started.soon(lambda: hold(_drains, spawn(drain())))

    signal.signal(signal.SIGTERM, handle)
    signal.siginterrupt(signal.SIGTERM, False)  # as gunicorn has set it


async def _until_accepted(sockets: list[Any], seconds: float) -> None:
    """Waits up to `seconds` until the listen backlog is empty. Connections queue there while all
    workers are busy, and stopping the server would reset them."""
    # OSError and ValueError mean that the sockets are already closed.
    with suppress(TimeoutError, OSError, ValueError):
        async with asyncio.timeout(seconds):
            while select.select(sockets, [], [], 0)[0]:
                await asyncio.sleep(_POLL_SECONDS)
