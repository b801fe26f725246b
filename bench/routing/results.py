"""The figures of a run, their tables, and the gate."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterator
from typing import NamedTuple

from bench.routing.clients import ADAPTERS, RIVALS, kind_of
from bench.routing.faults import MIXED, OF_ONE_SERVER, Request

MOST_BAD, MOST_BAD_TUNED = 0.4, 0.2
"""The gates of each adapter: the percentage of bad requests over the faults of one server."""

MOST_BAD_MIXED = 1.0
"""The gate for each scenario with mixed requests."""

_TITLES = {"pick": "`pick`", "haproxy": "HAProxy", "httpx-sync": "httpx, threads"}


class Outcome(NamedTuple):
    request: Request
    seconds: float
    error: str
    runs: int

    @property
    def is_bad(self) -> bool:
        return bool(self.error) or self.seconds > (2 if self.request.work > 1 else 1)


Results = dict[str, dict[str, list[Outcome]]]
"""The outcomes by fault and client."""


def bad_percent(outcomes: list[Outcome]) -> float:
    return 100 * sum(each.is_bad for each in outcomes) / len(outcomes)


def milliseconds(outcomes: list[Outcome], quantile: float) -> float:
    """A failed request counts as endless."""
    times = sorted(math.inf if each.error else each.seconds for each in outcomes)
    return 1000 * times[int(quantile * len(times))]


def total(results: Results, client: str) -> list[Outcome]:
    return [it for fault in results.keys() & OF_ONE_SERVER for it in results[fault][client]]


def is_complete(results: Results) -> bool:
    return results.keys() >= OF_ONE_SERVER.keys()


def table(by_client: dict[str, list[Outcome]]) -> Iterator[str]:
    yield f"  {'':18} requests    bad %  p50 ms  p99 ms  errors"
    for client, outcomes in by_client.items():
        errors = Counter(f"{it.request.method} {it.error}" for it in outcomes if it.error)
        times = "".join(f"{milliseconds(outcomes, each):8.0f}" for each in (0.5, 0.99))
        notes = ", ".join(f"{count} {error}" for error, count in errors.most_common(4))
        yield f"  {client:18}{len(outcomes):9}{bad_percent(outcomes):9.2f}{times}  {notes}"


def failures(results: Results, clients: list[str]) -> Iterator[str]:
    """The share of bad requests is judged only if all faults of one server were run."""
    for client in (each for each in clients if kind_of(each) in ADAPTERS):
        outcomes = (it for by_client in results.values() for it in by_client[client])
        if twice := sum(it.request.method == "POST" and it.runs > 1 for it in outcomes):
            yield f"FAILED {client}: {twice} POST requests ran twice"
        gate = MOST_BAD if client in ADAPTERS else MOST_BAD_TUNED
        if is_complete(results) and (bad := bad_percent(total(results, client))) > gate:
            yield f"FAILED {client}: {bad:.2f} % of the requests were bad, at most {gate} %"
        for fault in sorted(results.keys() & MIXED):
            if (bad := bad_percent(results[fault][client])) > MOST_BAD_MIXED:
                yield f"FAILED {client}: {bad:.2f} % bad in {fault}, at most {MOST_BAD_MIXED} %"


def recipe_table(results: Results) -> str:
    """The table of docs/internals/routing.md. It needs all clients."""
    kinds = RIVALS + ADAPTERS

    def percent(outcomes: list[Outcome]) -> str:
        share = bad_percent(outcomes)
        return f"{share:.{2 if share < 1 else 1}f} %"

    def p99(outcomes: list[Outcome]) -> str:
        found = milliseconds(outcomes, 0.99)
        return "failed" if found == math.inf else f"{found:.0f} ms"

    figures: dict[str, Callable[[str], str]] = {
        "bad requests": lambda client: percent(total(results, client)),
        "bad beside a blocked loop": lambda client: percent(results["blocked"][client]),
        "p99 at 80 % load": lambda client: p99(results["busy"][client]),
    }
    rows = [["", *(_TITLES.get(kind, kind) for kind in kinds)], ["---"] * (1 + len(kinds))]
    for title, figure in figures.items():
        rows.append([f"{title}, defaults", *map(figure, kinds)])
        rows.append([f"{title}, tuned", *(figure(f"{kind}-tuned") for kind in kinds)])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)
