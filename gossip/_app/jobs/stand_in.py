"""Lets another member claim the overdue slots of a job with `failover=True`. The store decides each
claim, so no slot runs twice."""

from __future__ import annotations

import asyncio
from math import inf

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.jobs.runner import JobRunner
from gossip._app.jobs.schedule import now
from gossip._app.ownership.failover import Failover
from gossip._app.ownership.view import key_bytes


class StandIn:
    """It claims only overdue slots, so an owner that recovers has its job back at once."""

    def __init__(self, app: AppContext, job: JobRunner, failover: Failover) -> None:
        self._app, self._job, self._failover = app, job, failover
        self._is_chosen = False
        self._paused_until = -inf

    def may_claim(self) -> bool:
        return self._is_chosen and self._seconds_left() <= 0

    async def watch(self) -> None:
        """It has a timer of its own, because the checks of the `Watchdog` are too far apart."""
        while not self._job.stopping:
            seconds = self._seconds_left()
            self._is_chosen = seconds <= 0 and await self._comes_first()
            if self._is_chosen:
                self._app.notify()
            pause = seconds if seconds > 0 else self._failover.patience
            await asyncio.sleep(min(pause, limits.CLOCK_CHECK_SECONDS))

    def _seconds_left(self) -> float:
        """Until the next slot that may still run is overdue."""
        job, moment = self._job, now()
        last = max(job.slots.reached(moment) or job.since, moment - round(job.spec.grace * 1000))
        slot = job.slots.first_free(job.spec.schedule, last)
        return (slot - moment) / 1000 + min(self._failover.patience, job.spec.grace / 2)

    async def _comes_first(self) -> bool:
        name, key, own = self._job.name, key_bytes(self._job.name), self._app.local.name
        ranking = self._failover.ranking(name, key)
        if await self._failover.first_ready(ranking) != own:
            return False
        if ranking[0] == own:
            return await self._failover.waits_in_vain(name, key)
        return not self._job_blocks(ranking[: ranking.index(own)])

    def _job_blocks(self, passed_over: list[str]) -> bool:
        """Whether the members in `passed_over` seem to be late because the job blocks them. This
        member must not take the job over then, or it would be blocked too."""
        job, moment = self._job, self._app.loop.time()
        hanging = [*filter(self._hangs_in_run, passed_over)]
        if len(hanging) >= limits.HANGING_RUNS_MAX:
            job.alert(f"gets no further stand-in: {' and '.join(hanging)} hang in its runs")
            # Keep refusing for a while: when a hanging run ends, its member needs a moment to pass
            # the readiness check, or to claim the next slot.
            self._paused_until = moment + 3 * self._failover.patience
        return moment < self._paused_until

    def _hangs_in_run(self, member: str) -> bool:
        """Whether the member seems to hang in the job: it has an unfinished run, it is not silent,
        and its store works."""
        has_other_fault = member in self._app.silent or self._failover.store_fails(member)
        return member in self._job.unended and not has_other_fault
