"""Plays the scenes, and judges their rows."""

from __future__ import annotations

import json
import math
import subprocess
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from bench.support import children
from bench.turns import app_scenes, node_scenes, web_scenes  # noqa: F401
from bench.turns.reasons import excuse_of
from bench.turns.stage import PLAY, SCENES

GOALS_MS = {1: 2.0, 10: 5.0}
"""By the multiple of the usual size."""

BROKEN = "the scene has ended with an error"
HEADING = f"{'ms of processor time':46}{'turn':>7}{'GIL':>7}{'gc':>7}{'goal':>6}"


class Play(NamedTuple):
    scene: str
    interface: str
    multiple: int = 1
    margin: float = 1.0  # widens the goal

    @property
    def size(self) -> int:
        return SCENES[self.scene].usual_size * self.multiple

    def __str__(self) -> str:
        return f"{self.scene} {self.size} {self.interface} x{self.multiple}"


class Time(NamedTuple):
    """One figure of a row, with the goal that the yardstick of its step has set."""

    ms: float
    line: str
    goal_ms: float

    @property
    def share(self) -> float:
        return self.ms / self.goal_ms


class Row(NamedTuple):
    play: Play
    step: str
    turn: Time
    gil: Time
    collection_ms: float

    def above_goal(self) -> Iterator[tuple[str, str]]:
        """Yields where the time went, and its reason if it has one."""
        for time, is_gil in (self.turn, False), (self.gil, True):
            if time.share > 1:
                name = f"{self.play.scene} {self.play.size}: {self.step}"
                excuse = excuse_of(name, is_gil=is_gil)
                yield "GIL " * is_gil + time.line, excuse.reason.value if excuse else ""

    @property
    def fails(self) -> bool:
        return not all(reason for _, reason in self.above_goal())

    def best(self, other: Row) -> Row:
        turn = min(self.turn, other.turn, key=lambda it: it.share)
        return self._replace(turn=turn, gil=min(self.gil, other.gil, key=lambda it: it.share))

    def __str__(self) -> str:
        notes = [f"{line} ({why})" if why else f"SLOW {line}" for line, why in self.above_goal()]
        gil = "" if self.play.interface == "blocking" else f"{self.gil.ms:.1f}"
        figures = f"{self.turn.ms:7.1f}{gil:>7}{self.collection_ms:7.1f}{self.turn.goal_ms:6.1f}"
        return f"  {self.step:44}{figures}  {'; '.join(notes) or self.turn.line}".rstrip()


def all_plays() -> list[Play]:
    return [
        Play(name, interface, multiple)
        for name, scene in SCENES.items()
        for multiple in GOALS_MS
        for interface in scene.interfaces
    ]


def _once(play: Play) -> Iterator[Row]:
    command = *PLAY, play.scene, str(play.size), play.interface
    ended = subprocess.run(command, stdout=subprocess.PIPE)
    for line in ended.stdout.splitlines():
        step, turn, gil, collection_ms, yardstick_ms = json.loads(line)
        # Slices are timed by the clock, so a fast machine gets no lower goal.
        goal = GOALS_MS[play.multiple] * play.margin * max(1.0, yardstick_ms)
        yield Row(play, step, Time(*turn, goal), Time(*gil, goal), collection_ms)
    if ended.returncode:
        yield Row(play, BROKEN, Time(math.inf, "", 1), Time(0, "", 1), 0)


def _best(play: Play, tries: int) -> list[Row]:
    """A scene that breaks is not played again: that is no noise."""
    rows: dict[str, Row] = {}
    for _ in range(tries):
        rows |= {new.step: rows.get(new.step, new).best(new) for new in _once(play)}
        if BROKEN in rows or not any(row.fails for row in rows.values()):
            break
    return [*rows.values()]


def measure(plays: Iterable[Play], tries: int = 3, at_once: int = 1) -> Iterator[list[Row]]:
    """Yields the rows of each play."""
    children.set_import_path()
    with ThreadPoolExecutor(at_once) as threads:
        yield from threads.map(lambda play: _best(play, tries), plays)
