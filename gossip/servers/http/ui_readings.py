"""Reads the reports that open pages show, once for all of them.

A read can take seconds, so it runs in the background, and a request gets the latest result. Only a
request starts a read, so nothing is read while no page is open.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from math import inf
from secrets import token_hex
from typing import Any, NamedTuple

import gossip
from gossip._admin.context import AdminContext
from gossip._io.tasks import cancel_and_wait, hold, spawn

KEEP_SECONDS = 10.0
"""For how long a result is kept after the last request for it. So a page that is opened later, or
has lost its connection, does not begin with an old result."""

READINGS_MAX = 64
"""Number of results that are kept. Beyond it: the one that was asked for longest ago is dropped."""


@dataclass(slots=True)
class Reading:
    """One report with one argument.

    Attributes:
        memory: what one read leaves for the next.
        result: the `value` or the `error` of the last read that has ended; empty before that.
        version: changes with the result, and is unique to this process.
        at: the Unix time at which that read began.
        took: its seconds; 0 if it has failed.
        began: the loop's time at which the latest read began.
        task: the running read.
        expiry: drops this reading.
    """

    admin: AdminContext
    argument: str
    memory: dict[Any, Any] = field(default_factory=dict)
    result: dict[str, Any] = field(default_factory=dict)
    version: str = ""
    at: float | None = None
    took: float = 0.0
    began: float = -inf
    task: asyncio.Task[None] | None = None
    expiry: asyncio.TimerHandle | None = None

    def as_json(self, known: str) -> dict[str, Any]:
        """Leaves out the result if the browser has this version of it."""
        return {
            "version": self.version,
            "at": self.at,
            "took": round(self.took, 1),
            **({} if known == self.version else self.result),
        }


class Report(NamedTuple):
    """read: returns JSON, or raises GossipError. pause: the seconds between the starts of reads."""

    read: Callable[[Reading], Awaitable[Any]]
    pause: Callable[[Reading], float]


class Readings:
    """The readings that pages have asked for lately."""

    def __init__(self, admin: AdminContext, reports: Mapping[str, Report]) -> None:
        self._admin = admin
        self._reports = reports
        self._readings: dict[tuple[str, str], Reading] = {}  # the latest request last
        self._tasks: set[asyncio.Task[Any]] = set()

    def ask(self, name: str, argument: str) -> tuple[Reading, bool]:
        """Returns a reading, and whether this call has started a read."""
        key, loop, report = (name, argument), asyncio.get_running_loop(), self._reports[name]
        reading = self._readings.pop(key, None) or Reading(self._admin, argument)
        self._readings[key] = reading
        if len(self._readings) > READINGS_MAX:
            self._drop(next(iter(self._readings)))
        if reading.expiry is not None:
            reading.expiry.cancel()
        reading.expiry = loop.call_later(KEEP_SECONDS, self._drop, key)
        is_due = reading.task is None and loop.time() >= reading.began + report.pause(reading)
        if is_due:
            reading.began = loop.time()
            reading.task = hold(self._tasks, spawn(_read(report, reading)))
        return reading, is_due

    def _drop(self, key: tuple[str, str]) -> None:
        reading = self._readings.pop(key)
        for each in reading.task, reading.expiry:
            if each is not None:
                each.cancel()

    async def close(self) -> None:
        for key in [*self._readings]:
            self._drop(key)
        await cancel_and_wait(*self._tasks)


async def _read(report: Report, reading: Reading) -> None:
    at, took = time.time(), 0.0
    result: dict[str, Any] = {"error": "the read has failed: see the agent's log"}
    try:
        result = {"value": await report.read(reading)}
        took = asyncio.get_running_loop().time() - reading.began
    except gossip.GossipError as error:
        result = {"error": str(error) or type(error).__name__}
    finally:
        reading.task, reading.at, reading.took = None, at, took
        if result != reading.result:
            reading.result, reading.version = result, token_hex(8)
