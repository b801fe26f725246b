"""A server that replaces its only worker after some requests is refused if it would lose state."""

import os
import sys
from types import SimpleNamespace

import pytest

import gossip
import gossip.sim
from gossip._app import recycled_worker
from gossip._host import gunicorn_master, siblings


def with_dict(app):
    @app.function(handover=gossip.Entries[str, int]())
    async def count(page: str) -> None: ...


def with_limit(app):
    app.limit("logins", 5, per=60)


def without_state(app):
    @app.function()
    async def echo(page: str) -> None: ...


@pytest.mark.parametrize(
    ("declare", "settings", "serve", "is_refused"),
    [
        (with_dict, {}, True, True),
        (with_limit, {}, True, True),
        (without_state, {}, True, False),
        (with_dict, {}, False, False),
        (with_dict, {"store": "postgresql://db/site"}, True, False),
        (with_dict, {"seeds": ["test"]}, True, False),
    ],
)
@gossip.sim.test(seeds=1)
async def test_only_state_without_another_place_is_refused(
    world, monkeypatch, declare, settings, serve, is_refused
):
    monkeypatch.setattr(recycled_worker, "recycles_only_worker", lambda: True)
    declare(app := gossip.App("site"))
    refusal = ""
    async with gossip.Node(**settings) as node:
        try:
            async with app.run(node, serve=serve):
                pass
        except gossip.ConfigError as error:
            refusal = str(error)
    assert ("Set GOSSIP_STORE, run two workers" in refusal) == is_refused


@pytest.mark.parametrize("server", ["gunicorn", "uwsgi"])
@pytest.mark.parametrize(("workers", "requests"), [(1, 100), (1, 0), (2, 100)])
def test_only_one_worker_with_max_requests_is_recycled(monkeypatch, server, workers, requests):
    if server == "uwsgi":
        options = {"max-requests": b"%d" % requests}
        module = SimpleNamespace(worker_id=lambda: 1, numproc=workers, opt=options)
        monkeypatch.setitem(sys.modules, "uwsgi", module)
    else:
        config = SimpleNamespace(workers=workers, max_requests=requests)
        worker = SimpleNamespace(cfg=config, pid=os.getpid())
        module = SimpleNamespace(Worker=SimpleNamespace)
        monkeypatch.setitem(sys.modules, "gunicorn.workers.base", module)
        monkeypatch.setattr(gunicorn_master, "hooked_worker", worker)
    assert siblings.recycles_only_worker() == ((workers, requests) == (1, 100))
