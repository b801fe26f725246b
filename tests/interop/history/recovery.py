"""The fault in which two of three voters are lost, and the survivor is behind them. After the
recovery they come back with their disks."""

from __future__ import annotations

import asyncio
import json
import shutil
import signal
import sys
import time
from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise
from typing import TYPE_CHECKING, Any

from tests.interop.engine.pool import PACKAGES, ROOT, SITE, WITHIN
from tests.interop.lab.agents import process

if TYPE_CHECKING:
    from tests.interop.history.run import Agent, Run


async def python(agent: Agent, module: str, *arguments: object) -> str:
    """What a program prints in the network of an agent."""
    command = "env", f"PYTHONPATH={SITE}:{PACKAGES}:{ROOT}", sys.executable, "-P", "-m", module
    async with (
        asyncio.timeout(WITHIN),
        process(*agent.inside, *command, *map(str, arguments)) as running,
    ):
        said = (await running.communicate())[0].decode()
    assert running.returncode == 0, said
    return said


async def ledger(agent: Agent, action: str, argument: object) -> Any:
    said = await python(agent, "tests.interop.history.ledger", agent.port, action, argument)
    return json.loads(said)


async def old_voters_return(run: Run, lost: Sequence[Agent]) -> None:
    """They are a majority of the old group, and serve none of their clients, however often they
    start. They are down again afterwards."""
    back = time.monotonic()
    for _ in range(2):
        for each in lost:
            await each.start()
        for each in lost:
            assert "`gossip recover` made from this one" in await ledger(each, "refusal", "fenced")
        for each in lost:
            await each.end(signal.SIGKILL)
    served = [
        call
        for each in lost
        for call in run.calls[each.name]
        if call.sent > back and call.did in ("write", "read", "hold") and call.status in (200, 404)
    ]
    assert not served


async def recovered(run: Run, survivor: Agent) -> None:
    """Follows docs/recovery.md. No write is lost that the survivor had, and fences only grow."""
    if not run.raft:
        return
    lost = [each for each in run.agents[:3] if each is not survivor]
    safe_until = time.monotonic()
    before = await ledger(lost[0], "work", time.monotonic())
    had = await ledger(survivor, "stored", before["keys"][-1])
    await survivor.end(signal.SIGKILL)
    missed = await ledger(lost[0], "work", time.monotonic())
    for each in lost:
        await each.end(signal.SIGKILL)
    await python(survivor, "gossip", "recover", "--yes", survivor.folder / "raft")
    for calls in run.calls.values():  # what the survivor may lack is not promised any more
        calls[:] = [
            replace(call, status=0) if call.did == "write" and call.ended > safe_until else call
            for call in calls
        ]
    await survivor.start()
    await survivor.answers()
    await old_voters_return(run, lost)
    for each in lost:
        shutil.rmtree(each.folder / "raft")
        await each.start()
    after = await ledger(survivor, "work", time.monotonic())
    for token in "LockIndex", "ModifyIndex":
        fences = before[token] + missed[token] + after[token]
        assert all(a < b < 2**31 for a, b in pairwise(fences)), (token, fences)
    await ledger(survivor, "voters", "")
    for each in survivor, *lost:
        has = await ledger(each, "stored", after["keys"][-1])
        assert {*before["keys"], *had} <= {*has}, each.name
        assert not {*missed["keys"]} & {*has}, "the survivor was not behind"
