"""Programs that write and read while servers are killed, and what must be left of that."""

from __future__ import annotations

import asyncio
import json
import tempfile
import time
from collections.abc import Coroutine
from contextlib import suppress
from itertools import count, pairwise
from typing import Any

from tests.interop.engine.pool import WITHIN, Member, Pool, go_test
from tests.interop.lab.child import Refused


class Clients:
    """One writes a chain that shows a write that is lost or applied twice; the others write and
    read two keys, for a history that is checked for linearizability."""

    def __init__(self, ctl: Pool, writer: Member) -> None:
        self.ctl = ctl
        self.writer = writer  # which lives on
        self.written = 0
        self.answered: list[float] = []
        self.history: list[dict[str, Any]] = []
        self.running = True
        self._progress = asyncio.Event()

    def work(self, size: int) -> list[Coroutine[Any, Any, None]]:
        return [self.chain(), *(self.mix(number) for number in range(1, size + 1))]

    async def chain(self) -> None:
        """Each write needs the version of the one before: one applied twice would conflict."""
        member, version = self.writer, 0
        while self.running:
            value = str(self.written + 1)
            version = await member.call("set", key="count", value=value, if_version=version)
            self.answered.append(time.monotonic())
            self.written += 1
            if self.written % 10 == 0:
                await member.call("set", key=f"mark-{self.written}", value="x")
            self._progress.set()
            self._progress = asyncio.Event()
        self._progress.set()

    async def mix(self, number: int) -> None:
        name = f"ctl-{number}"
        for turn in count():
            await self._progress.wait()
            if not self.running:
                return
            if name not in self.ctl.members:
                continue
            key, write = f"mixed-{turn % 2}", turn % 3 == 0
            request = {"client": number, "key": key, "write": write, "ended": 0}
            request |= {"value": f"{name}: {turn}" if write else "", "sent": time.monotonic_ns()}
            self.history.append(request)
            member = self.ctl.members[name]
            with suppress(AssertionError, Refused):  # killed before it answered: nobody knows
                if write:
                    await member.call("set", key=key, value=request["value"])
                else:
                    request["value"] = (await member.call("get", key=key) or [""])[0]
                request["ended"] = time.monotonic_ns()

    async def go_on(self, steps: int) -> None:
        goal = self.written + steps
        while self.written < goal:
            await asyncio.wait_for(self._progress.wait(), WITHIN)

    @property
    def longest_gap(self) -> float:
        """Seconds between two answers of the chain."""
        return max(later - before for before, later in pairwise(self.answered))

    def check(self, found: dict[str, str]) -> None:
        """All that was acknowledged is in the map."""
        assert found["count"] == str(self.written)
        marks = {key for key in found if key.startswith("mark")}
        assert marks == {f"mark-{n}" for n in range(10, self.written + 1, 10)}

    async def check_history(self) -> None:
        """What all of them saw fits one order."""
        await check_linearizable(self.history)


async def check_linearizable(history: list[dict[str, Any]]) -> None:
    with tempfile.NamedTemporaryFile("w") as file:
        file.writelines(json.dumps(request) + "\n" for request in history)
        file.flush()
        await go_test("-run=TestHistory", GOSSIP_HISTORY=file.name)
