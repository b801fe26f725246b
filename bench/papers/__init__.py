"""Published experiments, repeated on the production core: `python -m bench.papers NAME`."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from bench.papers import lifeguard_tables, rapid, serf_convergence, swim, vivaldi
from bench.papers.effort import Effort
from bench.papers.lifeguard_tables import prepare
from bench.papers.result import Result

__all__ = ["PAPERS", "prepare"]


def plain(run: Callable[[bool, int], Result]) -> Callable[[Effort], Result]:
    """Adapts an experiment whose function takes only `quick` and `jobs`."""
    return lambda effort: run(effort.quick, effort.jobs)


PAPERS: Mapping[str, Callable[[Effort], Result]] = {
    "lifeguard-fp": lifeguard_tables.false_positives,
    "lifeguard-latency": lifeguard_tables.latency,
    "lifeguard-load": lifeguard_tables.load,
    "lifeguard-sweep": lifeguard_tables.sweep,
    "swim": plain(swim.run),
    "serf-convergence": plain(serf_convergence.run),
    "rapid": plain(rapid.run),
    "vivaldi": plain(vivaldi.run),
}
