"""Timers beside APScheduler, among 100,000 that wait. bench/reports/due_times.py has the method."""

from __future__ import annotations

from typing import Any

import apscheduler  # noqa: F401 (due_times needs it)

from bench.reports import due_times
from bench.support.figures import Figures
from tests.support.postgres import Postgres


def test_timers_in_memory(benchmark: Any, figures: Figures) -> None:
    ours, theirs = benchmark.pedantic(due_times.measure)
    for name in "bytes", "lateness", "burst":
        figures.put(f"timer_{name}", ours[name] / theirs[name])


def test_timers_in_postgres(benchmark: Any, figures: Figures) -> None:
    with Postgres() as server:
        url = server.url_of(server.new_database())
        ours, theirs = benchmark.pedantic(due_times.measure, kwargs={"store": url})
    figures.put("timer_burst_postgres", ours["burst"] / theirs["burst"])
