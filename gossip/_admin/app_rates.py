"""Computes the recent calls, errors and latency of functions from two reports of each worker.

Sums over the workers cannot be subtracted: in a deploy, they lose the counts of a worker that ends.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import TypeAlias

from gossip._admin.by_worker import ByWorker
from gossip._admin.workers import Worker
from gossip._io.slices import Sliced
from gossip._runtime.remote.report_request import AppReport, Fields, Report, number

NEW_SECONDS = 10.0
"""All that a worker has counted is recent if it is this young. Others need an earlier report."""

_OF_CALLS = "calls_total", "errors_total", "call_seconds"
_OF_TIMERS = "runs_total", "exceptions_total", "run_seconds"
"""A function with `due` has no caller, so only its runs are counted."""

Counters: TypeAlias = dict[str, Report | None]
"""The last report of each worker that was asked; None if it has sent none yet."""


async def recent_rates(
    workers: Sequence[Worker], counters: Counters
) -> dict[tuple[str, str], Fields]:
    """Returns `calls` and `errors` a second, and the fields of `latency`, by app and function.
    They cover the time since the reports in `counters`, which this call replaces."""
    before, changes = dict(counters), defaultdict[tuple[str, str], ByWorker](ByWorker)
    counters.clear()
    async for worker in Sliced(workers):
        name, report = worker.member.name, worker.report
        last = counters[name] = before.pop(name, None)  # frees the old reports one by one
        if report is None:
            continue
        counters[name] = report
        for app, now in report.apps.items():
            earlier = last.apps.get(app) if last and last.pid == report.pid else None
            if earlier or now.uptime < NEW_SECONDS:
                for function, change in _changes(earlier, now).items():
                    changes[app, function].add(name, change)
    return {
        key: {
            "calls": by.sum("calls"),
            "errors": by.sum("errors"),
            **(by.latency("call_seconds") or {}),
        }
        async for key, by in Sliced(changes.items())
    }


def _changes(earlier: AppReport | None, now: AppReport) -> dict[str, Fields]:
    seconds = now.uptime - (earlier.uptime if earlier else 0.0)
    if seconds <= 0:
        return {}
    found = {}
    for name, fields in now.declared.get("function", {}).items():
        old = earlier.declared.get("function", {}).get(name, {}) if earlier else {}
        growth = _growth(old, fields)
        calls, errors, took = _OF_TIMERS if "due_entries" in fields else _OF_CALLS
        found[name] = {
            "calls": growth.get(calls, 0) / seconds,
            "errors": growth.get(errors, 0) / seconds,
            "call_seconds": _growth(old.get(took), fields.get(took)),
        }
    return found


def _growth(old: object, new: object) -> dict[str, float]:
    """By how much each number in a mapping has grown."""
    if not isinstance(new, dict):
        return {}
    before = old if isinstance(old, dict) else {}
    return {
        name: max(0.0, (number(value) or 0) - (number(before.get(name)) or 0))
        for name, value in new.items()
    }
