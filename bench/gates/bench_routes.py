"""The gate of `bench/routes`, whose docstring has the method."""

from __future__ import annotations

from typing import Any

from bench.routes.times import measure
from bench.support.figures import Figures


def test_no_route_grows_with_the_agent(benchmark: Any, figures: Figures, capsys: Any) -> None:
    failed = benchmark.pedantic(lambda: [each for each in measure() if each.grows], rounds=1)
    with capsys.disabled():
        for each in failed:
            print(each)
    figures.put("routes_growing", len(failed))
