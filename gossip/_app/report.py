"""Describes a running app for `gossip app`; see `AppReport` for the fields."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from gossip._app.context import AppContext
from gossip._app.feature import Feature
from gossip._app.metrics import Description
from gossip._app.ownership.feature import Ownership
from gossip._link.channel import announcing
from gossip._runtime.remote.report_request import FAILED_REPORTED_MAX
from gossip.errors import ArgumentError
from gossip.members import UP, Member


def describe_app(
    app: AppContext, features: Sequence[Feature[Any]], key: str | None, *, stopping: bool
) -> dict[str, object]:
    workers = announcing(app.node.members(), app.channel_name)
    others = {each.name for each in workers if each.status in UP} - {app.local.name}
    failed = _failed(app, workers)
    return {
        "phase": "stopping" if stopping else _phase(app, features),
        "unconnected": app.runners_among(others - app.peers.keys()),
        "failed": [(each.name, str(each.address), each.meta.hex()) for each in failed],
        "declared": {each.kind: found for each in features if (found := _describe(each, key))},
        "store": {} if app.store is None else app.store.status(),
        "uptime": app.loop.time() - app.started_at,
    }


def _failed(app: AppContext, workers: list[Member]) -> list[Member]:
    """A push/pull lists a failed member for only 30 s, but one that hangs may still run."""
    if failed := [each for each in workers if each.status == "failed"]:
        in_use = {member.address for member in app.node.alive()}
        failed = [each for each in failed if each.address not in in_use]
    return sorted(failed, key=lambda member: member.since)[-FAILED_REPORTED_MAX:]


def _phase(app: AppContext, features: Sequence[Feature[Any]]) -> str:
    if not app.serve:
        return "client"
    phases = {each.phase for each in features if isinstance(each, Ownership)}
    return "starting" if "starting" in phases else "serving"


def _describe(feature: Feature[Any], key: str | None) -> Mapping[str, Description]:
    try:
        return feature.describe(key)
    except ArgumentError:  # the feature can have no such key
        return feature.describe(None)
