"""Bursts of member events until a reader has them, beside Go's Serf. The docstring of
bench/reports/beside_peers.py describes both nodes."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest

from bench.support import member_events
from bench.support.figures import Figures
from bench.support.member_events import our_node, their_node


@pytest.mark.parametrize("name", ["push_pull", "new_tags", "failures"])
def test_until_a_reader_has_them(name: str, compare: Any, figures: Figures) -> None:
    work = getattr(member_events, name)
    ours, theirs = compare(partial(work, our_node), partial(work, their_node))
    figures.put(f"reader_{name}", ours / theirs)
