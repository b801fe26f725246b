"""Warns when an app without key and label meets a worker of another Unix user.

All nodes of a machine form one pool by default, so two projects may run each other's calls.
"""

from __future__ import annotations

import os

from gossip._app.context import AppContext
from gossip._io.socket_owner import find_listening_user
from gossip._io.virtual_loop_marker import VirtualTimeLoop


class OtherUsers:
    """Warns at most once."""

    def __init__(self, app: AppContext) -> None:
        self._app = app
        self._is_due = not (app.node.config.label or isinstance(app.loop, VirtualTimeLoop))

    def check(self, name: str) -> None:
        """Called for each member that serves the app."""
        node = self._app.node
        if not self._is_due or node.keyring.keys or (member := node.member(name)) is None:
            return
        user = find_listening_user(member.address)
        if user is None or user == os.geteuid():
            return
        self._is_due = False
        text = (
            f"shares its calls and its state with {name}, which runs as another user (uid {user}). "
            "If that is another project, give each project its own GOSSIP_LABEL; if not, give both "
            "the same label or key"
        )
        self._app.warn(text)
        node._require_open().problems.note("user", name, f"app {self._app.name} {text}")
