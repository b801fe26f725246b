"""Decides how well an app is, for `gossip app` and for each view of the web page."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from gossip._util.problem_codes import FAIL, WARN

_LOST = "failed", "blocked"
_TROUBLED = "suspect", "silent", "unstable"


def is_down(statuses: Collection[str]) -> bool:
    """Whether an app has lost all its workers. A client serves nothing, and neither does a worker
    that is still starting."""
    serving = [each for each in statuses if each not in ("client", "starting")]
    return bool(serving) and all(each in _LOST for each in serving)


def app_health(
    statuses: Mapping[str, str], findings: Sequence[Mapping[str, Any]]
) -> dict[str, Any]:
    """Returns the level of the app and of each worker; a level is None if nothing is wrong.

    `fault` is the text of the worst finding, apart from failed members, which the page words
    itself; `advice` is that of their worst. `well` counts the workers without a problem. A client
    is no worker.

    Args:
        statuses: those of the workers, by name.
        findings: those of the app, the worst first.
    """
    faults = [it for it in findings if it["level"] in (FAIL, WARN) and it["code"] != "members"]
    serving = {name: each for name, each in statuses.items() if each != "client"}
    levels = {name: WARN if each in _TROUBLED else None for name, each in serving.items()}
    for fault in reversed(faults):
        levels |= {name: fault["level"] for name in fault.get("workers", ()) if name in levels}
    levels |= {name: FAIL for name, each in statuses.items() if each in _LOST}
    level = WARN if any(levels.values()) else None
    if faults:
        level = faults[0]["level"]
    has_none = is_down(statuses.values())
    return {
        "level": FAIL if has_none else level,
        "is_down": has_none,
        "has_lost": "failed" in statuses.values(),
        "advice": next((it["text"] for it in findings if it["code"] == "members"), None),
        "fault": faults[0]["text"] if faults else None,
        "workers": levels,
        "well": sum(each is None for each in levels.values()),
    }
