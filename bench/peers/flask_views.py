"""README's counter of page views in Flask, for gunicorn: with a function of an app, or Redis."""

from __future__ import annotations

import os
from collections.abc import Callable

import flask
import redis


def post_worker_init(_worker: object) -> None:
    """A hook of gunicorn, whose configuration this module is too."""
    os.write(1, b"started\n")


def application(count: Callable[[str], object]) -> flask.Flask:
    app = flask.Flask(__name__)
    app.add_url_rule("/views/<page>", "view", lambda page: str(count(page)), methods=["POST"])
    return app


def with_gossip() -> flask.Flask:
    import gossip.blocking
    from gossip.contrib.flask import init_app

    site = gossip.blocking.App("site")
    views = gossip.Entries[str, int]()

    @site.function(handover=views, serial=True)
    def count(page: str) -> int:
        views[page] = views.get(page, 0) + 1
        return views[page]

    app = application(count.at_owner)
    init_app(app, site)
    return app


def with_redis(port: int) -> flask.Flask:
    return application(redis.Redis("127.0.0.1", port).incr)
