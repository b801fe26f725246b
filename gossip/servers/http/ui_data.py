"""Answers `/v1/gossip/page`, the only request by which the web page reads from the agent."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from secrets import token_hex
from typing import Any

from gossip._admin.context import AdminContext
from gossip._io.tasks import cancel_and_wait, spawn
from gossip._util.jsonable import to_jsonable
from gossip.catalog import ANYTHING
from gossip.servers.http.params import HTTPError
from gossip.servers.http.ui_feed import FEED_EVENTS, UIFeed
from gossip.servers.http.ui_readings import Readings
from gossip.servers.http.ui_reports import REPORTS
from gossip.servers.http.ui_state import UIState

CATALOG_INTERVAL = 0.25
"""Minimum seconds between two updates of the tables from the catalog."""

QUICK_SECONDS = 0.1
"""How long a request waits for the reads that it has started. Most end within that time."""


class UIData:
    """Tracks the pool between `start` and `close`."""

    def __init__(self, admin: AdminContext, datacenter: str) -> None:
        self._admin = admin
        self._datacenter = datacenter
        self._run = token_hex(8)  # tells its versions from those before a restart
        self._state = UIState()
        self._readings = Readings(admin, REPORTS)
        self._tasks: list[asyncio.Task[None]] = []
        self.feed = UIFeed(self._state)

    def start(self) -> None:
        follow = self._follow_members(), self._follow_services()
        self._tasks = [spawn(each) for each in follow]

    async def close(self) -> None:
        await cancel_and_wait(*self._tasks)
        await self._readings.close()

    async def read(self, since: str, wanted: Sequence[str]) -> dict[str, Any]:
        """Returns the agent's state, the rows that have changed, and the state of some reports.

        Args:
            since: the `version` of the last response, or anything else to get all rows.
            wanted: each `NAME:VERSION:ARGUMENT`, with the version that the browser has, if any.
        """
        parts = [each.split(":", 2) for each in wanted]
        if len(parts) > len(REPORTS) or any(len(it) < 3 or it[0] not in REPORTS for it in parts):
            raise HTTPError(400, "the page is of another release than its agent: reload it")
        asked = [(*self._readings.ask(name, argument), known) for name, known, argument in parts]
        if started := [each.task for each, is_new, _ in asked if is_new and each.task]:
            await asyncio.wait(started, timeout=QUICK_SECONDS)
        run, _, version = since.partition("-")
        is_ours = run == self._run and version.isdecimal() and len(version) < 20
        changes = self._state.changes(int(version)) if is_ours else None
        return {
            "agent": self._agent(),
            "version": f"{self._run}-{self._state.version}",
            "complete": changes is None,
            "tables": self._state.all() if changes is None else changes,
            "reports": [each.as_json(known) for each, _, known in asked],
        }

    def _agent(self) -> dict[str, Any]:
        node = self._admin.node
        return {
            "name": to_jsonable(node.name),
            "address": str(node.address),
            "label": to_jsonable(node.config.label),
            "encrypted": bool(node.keyring.keys),
            "datacenter": self._datacenter,
            "ready": self._admin.ready(),
            "not_synced": self._admin.not_synced(),
            "isolated": node.isolated,
            "now": round(time.time(), 1),
        }

    async def _follow_members(self) -> None:
        async for event in self._admin.node.events(*FEED_EVENTS):
            now = time.time()
            self.feed.apply_event(event, now, now - time.monotonic())

    async def _follow_services(self) -> None:
        services = self._admin.catalog
        while True:
            catalog = services.look()
            index = catalog.index_of(ANYTHING)
            self.feed.apply_catalog(catalog, time.time())
            await asyncio.sleep(CATALOG_INTERVAL)
            await services.changed(ANYTHING, index)
