"""The round trips of an app's operations, which loopback hides from the other benchmarks."""

from __future__ import annotations

from typing import Any

import pytest

from bench.reports import round_trips
from bench.support.figures import Figures

pytestmark = pytest.mark.core


def test_round_trips(benchmark: Any, figures: Figures) -> None:
    measured = benchmark.pedantic(round_trips.measure, rounds=1)
    for name in "call", "stored_call", "take", "busy_take", "drop":
        figures.put(f"round_trips_{name}", measured[name][0])
