"""Warns of two mistakes in a worker's setup that would otherwise show only after their harm."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from contextlib import suppress

from gossip._app.context import AppContext
from gossip._app.functions.feature import Calls
from gossip._app.ownership.feature import Ownership
from gossip._host.sigterm import may_be_killed_by_sigterm
from gossip._io.virtual_loop_marker import VirtualTimeLoop
from gossip.errors import ClosedError

SIGTERM_CHECK_SECONDS = 10.0
"""The program may set its handler of SIGTERM this long after the start of the app."""

_logged: set[str] = set()  # the causes belong to the process, which may run several apps


def check_setup(app: AppContext) -> None:
    """Call this when the app starts."""
    if not app.serve or _is_test(app):
        return
    _check_variables(app)
    calls: Calls | None = app.features.get(Calls)
    if calls is not None and app.store is None:
        functions = [name for name, spec in calls.declared.items() if spec.handover is not None]
        if functions:
            app.spawn(_check_sigterm(app, calls.ownership, functions))


def _check_variables(app: AppContext) -> None:
    """Warns if a variable names a safeguard that the node lacks. An agent reads these variables,
    but a node does not. Other variables may be meant for an agent or for the program."""
    config = app.node.config
    is_set = {
        "cidrs_allowed": bool(config.cidrs_allowed),
        "keyring_file": bool(app.node.keyring.keys or config.plaintext),
    }
    for setting in is_set:
        variable = f"GOSSIP_{setting.upper()}"
        if not is_set[setting] and os.environ.get(variable, "").strip():
            _warn_once(
                app,
                f"ignores the environment variable {variable}: pass {setting} to its node, or put "
                f"{variable} into the settings of Django or Flask",
            )


async def _check_sigterm(app: AppContext, ownership: Ownership, functions: Sequence[str]) -> None:
    """Warns if SIGTERM would lose entries that another worker could take."""

    def can_hand_over() -> bool:
        # A worker that stops is no longer listed, and may have removed its handler.
        servers = (ownership.view.servers(each).names for each in functions)
        return any(len(names) > 1 and app.node.name in names for names in servers)

    await asyncio.sleep(SIGTERM_CHECK_SECONDS)
    with suppress(ClosedError):
        await app.until(can_hand_over)
        if may_be_killed_by_sigterm():
            _warn_once(
                app,
                "would lose its entries at SIGTERM, which this process does not handle: pass "
                "handle_signals=True to its node. For a web server, see docs/embedding.md",
            )


def _is_test(app: AppContext) -> bool:
    return "_GOSSIP_ISOLATED" in os.environ or isinstance(app.loop, VirtualTimeLoop)


def _warn_once(app: AppContext, text: str) -> None:
    if text not in _logged:
        _logged.add(text)
        app.warn(text)
