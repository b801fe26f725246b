"""Answers `/v1/gossip/page`, the only request by which the web page reads from the agent."""

from __future__ import annotations

import asyncio
import time
from collections import ChainMap
from collections.abc import Sequence
from contextlib import suppress
from secrets import token_hex
from typing import Any

import gossip
from gossip import _internal
from gossip._admin import app_view
from gossip._admin.agent_pool import AgentPool
from gossip._admin.connectivity import uptime_of
from gossip._admin.context import AdminContext
from gossip._admin.roster import ask_witnesses, is_isolated, judge
from gossip._io.cleanup_steps import close_all
from gossip._io.randomness import rng
from gossip._io.slices import Pace, Sliced
from gossip._io.tasks import cancel_and_wait, spawn
from gossip._serf.crash_log import Crash
from gossip._util.jsonable import to_jsonable
from gossip.catalog import ANYTHING
from gossip.events import InternalUpdate
from gossip.servers.http.params import HTTPError
from gossip.servers.http.ui_feed import FEED_EVENTS, UIFeed
from gossip.servers.http.ui_readings import Reading, Readings, Report
from gossip.servers.http.ui_reports import REPORTS
from gossip.servers.http.ui_state import Row, UIState
from gossip.servers.http.ui_verdict import Known, verdict

CATALOG_INTERVAL = 0.25
"""Minimum seconds between two updates of the tables from the catalog."""

SYNC_SECONDS = 2.0
"""How long the records of the pool may take to follow its members into the tables."""

NAMES_PER_SECOND, NAMES_PAUSE_MAX = 100, 60.0
"""All agents ask the first worker of a new app for its name. They spread their requests to about
`NAMES_PER_SECOND`, and repeat a failed one after at most `NAMES_PAUSE_MAX` seconds."""

QUICK_SECONDS = 0.1
"""How long a request waits for the reads that it has started. Most end within that time."""


class UIData:
    """Tracks the pool between `start` and `close`."""

    def __init__(self, admin: AdminContext, datacenter: str) -> None:
        self._admin = admin
        self._datacenter = datacenter
        self._run = token_hex(8)  # tells its versions from those before a restart
        self._state = UIState()
        self._reports = ChainMap({"verdict": Report(self._verdict, lambda _: 0.0)}, REPORTS)
        self._readings = Readings(admin, self._reports)
        self._started = time.time()
        self._began = time.monotonic()
        self._has_synced = False
        self._younger: set[str] = set()  # members that have started after this agent
        self._has_met_older = False
        self._shown_version = 0  # of the crash log
        self._shown_crashes: set[tuple[str, int]] = set()
        self._shown_dismissals: dict[str, float] = {}
        self._is_in_doubt = asyncio.Event()
        self._members_changed = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []
        self.feed = UIFeed(
            self._state, self._is_news, self._predates_start, to_jsonable(admin.node.name)
        )

    def start(self) -> None:
        self.feed.add_start(self._started)
        self._has_synced = self._has_pool()
        follow = (
            self._follow_members(),
            self._follow_services(),
            self._await_first_sync(),
            self._learn_of_apps(),
        )
        self._tasks = [spawn(each) for each in follow]

    async def close(self) -> None:
        await close_all(lambda: cancel_and_wait(*self._tasks), self._readings.close)

    async def read(self, since: str, wanted: Sequence[str]) -> dict[str, Any]:
        """Returns the agent's state, the rows that have changed, and the state of some reports.

        Args:
            since: the `version` of the last response, or anything else to get all rows.
            wanted: each `NAME:VERSION:ARGUMENT`, with the version that the browser has, if any.
        """
        parts = [each.split(":", 2) for each in wanted]
        reports = self._reports
        if len(parts) > len(reports) or any(len(it) < 3 or it[0] not in reports for it in parts):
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

    async def _verdict(self, _: Reading) -> Row:
        """Joins the doctor's last result with what the agent knows now."""
        doctor, is_new = self._readings.ask("doctor", "")
        if is_new and doctor.task:
            await asyncio.wait([doctor.task], timeout=QUICK_SECONDS / 2)
        checked = doctor.result.get("value", {})
        checked_at, answers = doctor.at if checked else None, doctor.memory.get("answers", ())
        roster = await judge(self._admin.crashes, self._admin.node.members(), answers)
        agent = self._agent()
        reached = self._readings.ask("reached", "")[0].result if agent["isolated"] else {}
        apps = await app_view.overview(self._admin, roster, checked.get("apps", {}))
        booted = time.time() - time.monotonic()
        self._show_crash_log(booted)
        known = Known(
            agent,
            members=self._state.rows("members"),
            services=self._state.rows("services"),
            nodes=self._state.rows("nodes"),
            apps=apps,
            lost={to_jsonable(name): self._lost(it, booted) for name, it in roster.lost.items()},
            blocked={to_jsonable(it.member.name): it.pid for it in roster.asked if it.is_blocked},
            findings=checked.get("findings", []),
            checked_at=checked_at,
            error=doctor.result.get("error", ""),
            reached=reached.get("value"),
        )
        self.feed.set_replaced({*map(to_jsonable, roster.replaced)}, self._admin.catalog.look())
        return verdict(known)

    def _lost(self, crash: Crash, booted: float) -> Row:
        return {
            "since": int(crash.at + booted),
            "why": {"cause": "crashed"} if crash.has_ended else None,
            "app": to_jsonable(self._admin.crashes.names.get(crash.app)),
        }

    def _show_crash_log(self, booted: float) -> None:
        """Gives the feed the dismissals, and the crashes that this agent has only heard of, with
        their true times."""
        log = self._admin.crashes
        if log.version != self._shown_version:
            self._shown_version = log.version
            for each in sorted(log.latest(), key=lambda crash: crash.at):
                key = each.name, each.incarnation
                if each.at < self._began and key not in self._shown_crashes:
                    self._shown_crashes.add(key)
                    self.feed.add_earlier_failure(each.name, each.at + booted)
            shown, self._shown_dismissals = self._shown_dismissals, log.dismissals()
            for app, at in self._shown_dismissals.items() - shown.items():
                self.feed.add_dismissal(log.names.get(app, ""), at + booted)

    def _predates_start(self, node: str, key: str) -> bool:
        return _internal.serf(self._admin.node).predates_start(node, key)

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
            "isolated": is_isolated(node, self._admin.crashes),
            "started": round(self._started, 1),
            "now": round(time.time(), 1),
        }

    async def _follow_members(self) -> None:
        pace = Pace()
        async for event in self._admin.node.events(*FEED_EVENTS, InternalUpdate):
            now = time.time()
            for _ in self.feed.event_steps(event, now, now - time.monotonic()):
                if pace.is_over():
                    await pace.next_turn()
            self._members_changed.set()

    def _has_pool(self) -> bool:
        admin = self._admin
        return len(admin.node.alive()) > 1 and admin.ready() and not admin.not_synced()

    def _is_news(self, node: str) -> bool | None:
        """Whether a join or a registration on this node has happened just now; None until that is
        known. Those that the first sync with an older pool brings can be of any age."""
        if self._has_synced or node in self._younger:
            return True
        own = self._admin.node
        if node == to_jsonable(own.name) or not own.joined:
            return self._admin.ready()
        if self._has_met_older:
            return False
        self._is_in_doubt.set()
        return None

    async def _await_first_sync(self) -> None:
        with suppress(gossip.ClosedError):
            while not (self._has_synced or self._has_met_older):
                await self._is_in_doubt.wait()
                self._has_met_older = not await self._is_oldest()
                self._is_in_doubt.clear()
                self.feed.decide(are_news=not self._has_met_older)
            while not self._has_synced:
                has_pool = self._has_pool()
                await asyncio.sleep(SYNC_SECONDS)
                self._has_synced = has_pool

    async def _is_oldest(self) -> bool:
        """Whether all live members say that they have started after this agent. In a pool that has
        run before, the first answer mostly decides."""
        node = self._admin.node
        while True:
            others = {to_jsonable(it.name): it async for it in Sliced(node.alive())}
            others.pop(to_jsonable(node.name), None)
            self._younger.intersection_update(others)
            unknown = [*others.keys() - self._younger]
            if not unknown:
                return True
            for name in unknown:
                if await uptime_of(self._admin, others[name]) > time.monotonic() - self._began:
                    return False
                self._younger.add(name)

    async def _learn_of_apps(self) -> None:
        """Runs without a page, too. Once all workers of an app have failed, none can name it. And
        the members that have seen an earlier crash may be gone after the next deploy."""
        pause: float | None = None
        told: int | None = None  # how many names the witnesses have got
        with suppress(gossip.ClosedError):
            while True:
                with suppress(TimeoutError):
                    async with asyncio.timeout(pause):
                        await self._members_changed.wait()
                await asyncio.sleep(rng.random() * len(self.feed.names) / NAMES_PER_SECOND)
                self._members_changed.clear()
                is_complete = await app_view.learn_names(self._admin)
                names = len(self._admin.crashes.names)
                if names != told and len(alive := self._admin.node.alive()) > 1:
                    told = names
                    await ask_witnesses(AgentPool(self._admin), alive)
                pause = None if is_complete else min(2 * (pause or 0.25), NAMES_PAUSE_MAX)

    async def _follow_services(self) -> None:
        services = self._admin.catalog
        while True:
            catalog = services.look()
            index = catalog.index_of(ANYTHING)
            async for _ in Sliced(self.feed.catalog_steps(catalog, time.time())):
                pass
            await asyncio.sleep(CATALOG_INTERVAL)
            await services.changed(ANYTHING, index)
