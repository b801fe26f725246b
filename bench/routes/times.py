"""Times the rows, and judges them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from bench.reports.consul_times import Figure
from bench.routes import rows
from bench.routes.scene import Scene, scene

SMALL, LARGE, ROUNDS = 100, 10_000, 9
GROWTH_MAX, NOISE_MS, NEW_CONNECTION_MAX = 1.5, 0.1, 1.3
COMPARED = 10


class Timing(NamedTuple):
    row: str
    small_ms: float
    large_ms: float

    @property
    def reason(self) -> str:
        return (rows.GROWS | rows.LONG).get(self.row, "")

    @property
    def grows(self) -> bool:
        if self.row == rows.NEW_CONNECTION:
            return self.large_ms > NEW_CONNECTION_MAX * self.small_ms
        return self.large_ms > GROWTH_MAX * self.small_ms + NOISE_MS and not self.reason

    def __str__(self) -> str:
        verdict = "GROWS" if self.grows else self.reason
        return f"{self.row:58}{self.small_ms:9.3f}{self.large_ms:9.3f}  {verdict}".rstrip()


def _once(name: str, s: Scene) -> float:
    row = rows.ROWS[name]
    try:
        s.change()
        row.prepare(s)
        before = s.agent.time_asleep()
        row.request(s)
    except RuntimeError as error:
        error.add_note(f"in the row {name}")
        raise
    return (s.agent.time_asleep() - before) / 1000


def milliseconds(name: str, *scenes: Scene) -> list[float]:
    """The agents take turns, because the speed of a virtual machine drifts."""
    turns = [[_once(name, s) for s in scenes] for _ in range(1 if name in rows.LONG else ROUNDS)]
    return [*map(min, zip(*turns, strict=True))]


def _timing(name: str, small: Scene, large: Scene) -> Timing:
    """Like other times, one that fails is measured once more."""
    found = Timing(name, *milliseconds(name, small, large))
    return Timing(name, *milliseconds(name, small, large)) if found.grows else found


def _by_kind(names: Sequence[str]) -> Iterator[tuple[bool, list[str]]]:
    """The rows for an agent without Raft, and those for one with it."""
    for raft in False, True:
        if found := [name for name in names if name.endswith(rows.WITH_RAFT) == raft]:
            yield raft, found


def measure(words: Sequence[str] = ()) -> Iterator[Timing]:
    """The times of the rows whose names contain one of the words, or of all rows."""
    chosen = [name for name in rows.ROWS if not words or any(word in name for word in words)]
    for raft, names in _by_kind(chosen):
        with scene(SMALL, 0, raft=raft) as small, scene(LARGE, 1, raft=raft) as large:
            yield from (_timing(name, small, large) for name in names)


def beside_consul(consul: Path, timings: Sequence[Timing]) -> Iterator[Figure]:
    """The slowest of the requests that Consul has too, at two large agents in turn."""
    slowest = sorted(timings, key=lambda each: -each.large_ms)
    chosen = [each.row for each in slowest if rows.is_in_consul(each.row)][:COMPARED]
    with scene(LARGE, 0, consul, raft=False) as theirs:
        for raft, names in _by_kind(chosen):
            with scene(LARGE, 1, raft=raft) as ours:
                for name in names:
                    yield Figure(f"`{name}`", "ms", *milliseconds(name, theirs, ours))
