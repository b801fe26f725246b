"""Renews Django's database connections in the threads of an app, as Django does for a request."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable
from typing import Any


def is_needed() -> bool:
    return "django.conf" in sys.modules


def wrap(code: Callable[[], Any]) -> Callable[[], Any]:
    """A wrapper; see wrappers.py. Async code has no thread, and so no connection, of its own."""

    def run() -> Any:
        _renew()
        try:
            return code()
        finally:
            _renew()

    return code if inspect.iscoroutinefunction(code) else run


def _renew() -> None:
    """Closes the connections of this thread that are broken or older than `CONN_MAX_AGE`."""
    from django.conf import settings

    if settings.configured:
        from django import db

        db.reset_queries()
        db.close_old_connections()
