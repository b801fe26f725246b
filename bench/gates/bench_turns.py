"""The gates of `bench/turns`, whose docstring has the method."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import pytest

from bench.support.figures import Figures
from bench.turns.times import Play, all_plays, measure

SHORT = {"entries": "asyncio", "expiry": "uvloop", "fastapi": "asyncio", "limits": "uvloop"}
SHORT_MARGIN = 1.5
"""The short form decides whether a change lands. On a busy machine, cold caches slow a turn more
than the yardstick, and some rows are near the goal. So it fails only above 3 ms."""


def slow_rows(plays: Iterable[Play], capsys: Any, **options: int) -> int:
    slow = [row for rows in measure(plays, **options) for row in rows if row.fails]
    with capsys.disabled():
        for row in slow:
            print(row.play, row, sep="\n")
    return len(slow)


@pytest.mark.core
def test_a_few_scenes_keep_their_turns_short(figures: Figures, capsys: Any) -> None:
    plays = [Play(*each, margin=SHORT_MARGIN) for each in SHORT.items()]
    figures.put("turns_short", slow_rows(plays, capsys, tries=5, at_once=2))


def test_no_scene_holds_the_event_loop(figures: Figures, capsys: Any) -> None:
    figures.put("turns_all", slow_rows(all_plays(), capsys))
