"""The formulas of time against the numbers the library computes (vectors: formulas)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from gossip._core import (
    push_pull_scale_ns,
    retransmit_limit,
    suspicion_k,
    suspicion_min_ns,
    suspicion_timeout_ns,
)
from tests.support.vectors import load

SECOND = 1_000_000_000
FORMULAS: dict[str, Any] = load("formulas")[0]


def rows(name: str) -> Iterator[dict[str, int]]:
    assert FORMULAS[name]
    yield from FORMULAS[name]


def test_the_retransmit_limit_is_the_library_s() -> None:
    for row in rows("retransmit_limit"):
        assert retransmit_limit(row["retransmit_mult"], row["n"]) == row["limit"], row


def test_the_push_pull_interval_scales_as_the_library_s() -> None:
    for row in rows("push_pull_scale"):
        assert push_pull_scale_ns(row["interval_ns"], row["n"]) == row["scaled_ns"], row


def test_the_wanted_confirmations_are_the_library_s() -> None:
    for row in rows("suspicion_k"):
        assert suspicion_k(row["suspicion_mult"], row["n"]) == row["k"], row


def test_the_shortest_suspicion_is_the_library_s_to_the_nanosecond() -> None:
    for row in rows("suspicion_timeout"):
        shortest = suspicion_min_ns(row["suspicion_mult"], row["n"], row["probe_interval_ns"])
        assert shortest == row["timeout_ns"], row


def test_what_is_left_of_a_suspicion_is_the_library_s_to_the_nanosecond() -> None:
    for row in rows("remaining_suspicion_time"):
        timeout = suspicion_timeout_ns(row["k"], row["confirmations"], row["min_ns"], row["max_ns"])
        assert timeout - row["elapsed_ns"] == row["remaining_ns"], row


@pytest.mark.parametrize(("confirmations", "seconds"), [(0, 24.0), (1, 11.381), (2, 4.0)])
def test_five_nodes_with_lan_timers_need_so_long(confirmations: int, seconds: float) -> None:
    k = suspicion_k(4, 5)
    shortest = suspicion_min_ns(4, 5, SECOND)
    timeout = suspicion_timeout_ns(k, confirmations, shortest, 6 * shortest)
    assert timeout == round(seconds * 1000) * SECOND // 1000
