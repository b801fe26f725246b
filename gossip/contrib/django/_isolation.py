"""Ends what a test leaves in limits and caches with that test, as Django does with its rows."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from gossip._app.cache.feature import Caches
from gossip._app.rate_limit.feature import RateLimits
from gossip._app.running import RunningApp
from gossip._io import clock
from gossip._io.patching import may_patch
from gossip.contrib._integration import runner
from gossip.errors import ClosedError


def watch_tests(**_: object) -> None:
    """Wraps each test of Django's classes, if they are imported. Our pytest plug-in wraps the
    others."""
    kind = getattr(sys.modules.get("django.test"), "SimpleTestCase", None)
    if kind is not None and not hasattr(kind.__call__, "_is_isolated") and may_patch():
        call = kind.__call__

        @functools.wraps(call)
        def call_isolated(*args: Any, **kwargs: Any) -> Any:
            with isolated():
                return call(*args, **kwargs)

        vars(call_isolated)["_is_isolated"] = True
        kind.__call__ = call_isolated


@contextmanager
def isolated() -> Iterator[None]:
    """It starts no node. If the test closes the node, the earlier state is gone too."""
    before: dict[object, Any] = {}
    _in_each_app(_save, before)
    try:
        yield
    finally:
        _in_each_app(_restore, before)
        if limits := sys.modules.get("gossip.contrib.limits"):
            limits.forget_last_hits()


def _in_each_app(step: Callable[..., None], before: dict[object, Any]) -> None:
    if runner.is_test_pool and may_patch():
        for run in [run for app in [*runner.apps.values()] if (run := app.run)]:
            with suppress(ClosedError):
                run.context.bridge.call(step, run, before)


def _save(run: RunningApp, before: dict[object, Any]) -> None:
    for feature in run.features.values():
        if isinstance(feature, Caches):
            before.update({store: dict(store.entries) for store in feature.all_stores()})
        elif isinstance(feature, RateLimits):
            feature.limiter.mark_all_changed(now := clock.monotonic_ns())
            position, rows = feature.limiter.export_changes(0, now)
            while position:
                position, more = feature.limiter.export_changes(position, now)
                rows += more
            before[feature] = now, rows


def _restore(run: RunningApp, before: dict[object, Any]) -> None:
    for feature in run.features.values():
        if isinstance(feature, Caches):
            # A value that the test has dropped stays dropped: its source may not be rolled back.
            for store in feature.all_stores():
                earlier = before.get(store, {})
                kept = {key: e for key, e in store.entries.items() if earlier.get(key) is e}
                store.clear()  # also discards the results of running loads
                store.entries.update(kept)
        elif isinstance(feature, RateLimits):
            now = clock.monotonic_ns()
            saved_at, rows = before.get(feature, (now, b""))
            feature.limiter.clear_all(now)
            feature.limiter.import_rows(rows, now, age=now - saved_at)
