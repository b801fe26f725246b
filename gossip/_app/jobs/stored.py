"""Claims the slots of jobs in the store, so that no slot runs twice, even if a job has two owners.

Each job has one row with its claimed slots and its history. A member runs a slot only after it has
added the slot to that row by compare-and-set. Only apps with a store import this module.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import NamedTuple

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.jobs.history import History
from gossip._app.jobs.runner import JobRunner
from gossip._app.jobs.schedule import now
from gossip._app.jobs.slots import Ranges, Slots
from gossip._app.ownership.view import key_bytes
from gossip._app.values.codec import Codec
from gossip._store.rows import Conflict, StoreError
from gossip._store.store import Store
from gossip.errors import WrongTypeError


class _Value(NamedTuple):
    """The value of a row. `claim` is the latest slot that was claimed here, and the random ID of
    its claimant. By that ID a member recognizes its own write if the store's answer was lost."""

    slots: Ranges = ()
    claim: tuple[int, int] = (0, 0)
    history: History = History()


_VALUE = Codec(_Value, "the row of a job")


class _UnreadableRow(Exception):
    pass


class StoredJobs:
    """The rows of an app's jobs. An error of the store is kept in `JobRunner.error`, not raised."""

    def __init__(self, app: AppContext, store: Store) -> None:
        self._app, self._store, self._space = app, store, f"jobs/{app.name}"
        self._id = int.from_bytes(os.urandom(7))
        self._saved: dict[str, History] = {}

    def is_behind(self, job: JobRunner) -> bool:
        """Whether a run has ended since this member last synced the job."""
        return job.name in self._saved and job.history.ended != self._saved[job.name].ended

    async def sync(self, job: JobRunner) -> bool:
        """Merges what the row and this member know, into both. Returns whether that worked."""
        return await self._try(job, None) is not None

    async def save_history(self, job: JobRunner) -> None:
        """For a stopping member, whose last run may not be in the row yet."""
        if self.is_behind(job):
            await self.sync(job)

    async def claim(self, job: JobRunner, slot: int, owns: Callable[[], bool]) -> bool:
        """Returns whether this member may run the slot. While the store fails, it tries again for
        as long as the slot may run here."""
        while (won := await self._try(job, slot)) is None:
            if job.stopping or not owns() or not 0 <= now() - slot <= job.spec.grace * 1000:
                job.alert(
                    f"could not claim the slot {job.spec.schedule.as_text(slot)}: {job.error}"
                )
                return False
            await self._app.until(lambda: job.stopping, limits.JOB_RETRY_SECONDS)
        return won

    async def _try(self, job: JobRunner, slot: int | None) -> bool | None:
        """Returns the result of `_update`, or None if the store fails."""
        while True:
            try:
                won = await self._update(job, slot)
            except Conflict:
                continue
            except StoreError:  # the store reports the reason
                job.error = "the store fails"
                return None
            except _UnreadableRow:
                job.error = "its row in the store cannot be read"
                return None
            job.error = ""
            return won

    async def _update(self, job: JobRunner, slot: int | None) -> bool:
        """Syncs the job, and claims the slot if one is given. Returns whether it has won."""
        key = key_bytes(job.name)
        row = await self._store.get(self._space, key)
        old = _Value() if row.value is None else self._decode(key, row.value)
        job.slots = job.slots.union(old.slots, now())
        job.begin()
        job.record(old.history)
        if old.claim == (slot, self._id):
            return True
        new = _Value(job.slots.ranges, old.claim, job.history)
        if slot is not None and slot not in job.slots:
            slots = job.slots.with_slot(job.spec.schedule, slot)
            new = _Value(slots.ranges, (slot, self._id), job.history)
        if new != old:
            await self._store.swap(self._space, key, row.version, _VALUE.encode(new))
        self._saved[job.name] = new.history
        return new.claim == (slot, self._id)

    def _decode(self, key: bytes, data: bytes) -> _Value:
        """A row that cannot be read stops its job, because any slot may have run."""
        try:
            value: _Value = _VALUE.decode(data)
            Slots.checked(value.slots), value.history.checked()
        except WrongTypeError as error:
            self._store.report_unreadable(self._space, key, str(error))
            raise _UnreadableRow from None
        return value
