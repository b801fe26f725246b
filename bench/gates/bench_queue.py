"""The transmit-limited queue: what it costs to fill a packet of 1,400 bytes."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from bench.support import lab
from bench.support.cores import filling
from bench.support.figures import Figures


def test_a_packet_from_ten_and_a_hundred_thousand(
    compare: Any, reference: Callable[[], float], figures: Figures, extra: dict[str, Any]
) -> None:
    small, large, unit = compare(filling(10_000), filling(100_000), reference)
    figures.put("fill_10000", small, unit)
    figures.put("fill_100000", large / small)
    extra["fill"] = {"10000": small, "100000": large}


def test_a_packet_beside_go(compare: Any, figures: Figures, extra: dict[str, Any]) -> None:
    (ours,), theirs = compare(filling(10_000)), lab.go_times("queue")
    figures.put("fill_go", theirs["10000"] / ours)
    extra["fill_go"] = theirs
