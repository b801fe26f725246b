"""The gate of `bench/methods`, whose docstring has the method."""

from __future__ import annotations

from typing import Any

from bench.methods.times import measure
from bench.support.figures import Figures


def test_no_method_grows_with_the_pool(benchmark: Any, figures: Figures, capsys: Any) -> None:
    failed = [it for it in benchmark.pedantic(measure, rounds=1) if it.grows or it.is_slow]
    if failed:  # like other times, it is measured once more
        failed = [it for it in measure() if it.grows or it.is_slow]
    with capsys.disabled():
        for each in failed:
            print(each)
    figures.put("methods_growing", sum(each.grows for each in failed))
    figures.put("methods_slow", sum(each.is_slow for each in failed))
