"""Refuses a server that would lose an app's state after every few requests."""

from __future__ import annotations

from gossip._app.context import AppContext
from gossip._app.functions.feature import Calls
from gossip._host.siblings import recycles_only_worker
from gossip.errors import ConfigError


def require_successor(app: AppContext) -> None:
    """Such a master forks the next worker only after the exit of its only one, so no worker can
    take the state. Raises ConfigError."""
    if not app.serve or app.store is not None or app.node._retry_join.facts().seeds:
        return
    functions = app.features[Calls].declared.values() if Calls in app.features else ()
    has_limits = any(each.kind == "limit" for each in app.features)
    has_state = has_limits or any(each.handover is not None for each in functions)
    if has_state and recycles_only_worker():
        text = (
            "this server replaces its only worker after some requests, and would lose the entries "
            f"and limits of the app {app.name} each time. Set GOSSIP_STORE, run two workers, name "
            "another server in GOSSIP_SEEDS, or remove max-requests"
        )
        raise ConfigError({"store": text})
