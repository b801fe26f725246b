"""What must hold of a history: the calls of all clients, and what agents have at the end."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

SPREAD_SECONDS = 2.0
"""Without Raft an agent that crashes may lose what it acknowledged within this time before."""


@dataclass(frozen=True, slots=True)
class Call:
    """A call of a client; status 0: nobody knows whether it was done."""

    at: str
    did: str
    key: str
    value: int
    status: int
    sent: float
    ended: float


def wrong_end(
    calls: Sequence[Call],
    crashes: Mapping[str, Sequence[float]],
    ends: Mapping[str, Any],
    raft: bool,
) -> list[str]:
    """What agents have at the end, and should not."""
    wrong = []
    by_key: defaultdict[tuple[str, str], list[Call]] = defaultdict(list)
    for call in calls:
        if call.did in ("write", "register"):
            by_key[call.did, call.key].append(call)
    for (did, key), some in by_key.items():
        at = some[0].at
        safe = [
            call.value
            for call in some
            if call.status == 200
            and (raft or did == "register" or not _crashed(crashes.get(at, ()), call))
        ]
        least = max(safe, default=0)
        allowed = {call.value for call in some if call.status in (0, 200) and call.value >= least}
        for name, end in ends.items():
            if did == "register" and name != at:
                continue
            if did == "write" and end["keys"] is None:
                continue
            has = (end["keys"] if did == "write" else end["own"]).get(key, 0)
            if has not in allowed and (least or has):
                wrong.append(f"{name} has {has} of {key}; acknowledged was {least}")
    return wrong


def _crashed(times: Iterable[float], call: Call) -> bool:
    """Whether the agent crashed so soon after its answer. The client may read that answer only
    after the crash."""
    return any(call.sent <= time < call.ended + SPREAD_SECONDS for time in times)


def wrong_answers(calls: Sequence[Call], raft: bool) -> list[str]:
    """Answers that a client should not have got."""
    wrong = [f"{call.at} found no service" for call in calls if _found_none(call)]
    known: defaultdict[str, int] = defaultdict(int)
    for call in sorted(calls, key=lambda call: call.ended) if raft else ():
        if call.did == "write" and call.status == 200:
            known[call.key] = max(known[call.key], call.value)
        elif call.did == "read" and call.status in (200, 404) and call.value < known[call.key]:
            wrong.append(f"{call.at} read {call.value} of {call.key} after {known[call.key]}")
    holds = sorted(
        (call.sent, call.sent + call.value / 1000, call.at) for call in calls if call.did == "hold"
    )
    for before, after in pairwise(holds):
        if after[0] < before[1]:
            wrong.append(f"{before[2]} and {after[2]} had the lock at once")
    return wrong


def _found_none(call: Call) -> bool:
    return call.did == "find" and call.status == 200 and call.value == 0
