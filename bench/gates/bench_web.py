"""The requests that a uvicorn worker serves with a node and an app inside, and their p99."""

from __future__ import annotations

import os
from typing import Any

import httptools  # noqa: F401 (uvicorn needs it)

from bench.reports import web_times
from bench.support import lab
from bench.support.figures import Figures


def test_a_node_costs_a_web_service_few_requests(benchmark: Any, figures: Figures) -> None:
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {lab.LOAD_CORE})
    try:
        with web_times.child("--pool", "at rest") as (_, seed):
            requests, p99 = benchmark.pedantic(web_times.compare, [seed, 1], rounds=1)
    finally:
        os.sched_setaffinity(0, cores)
    figures.put("web_requests", requests)
    figures.put("web_p99", p99)
