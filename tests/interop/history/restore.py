"""The fault in which an old snapshot is restored: refused, interrupted, and then whole."""

from __future__ import annotations

import asyncio
import json
import signal
import sys
import time
from asyncio.subprocess import Process
from collections import defaultdict
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import replace
from itertools import pairwise, product
from pathlib import Path
from typing import TYPE_CHECKING, Any

from tests.interop.engine.pool import PACKAGES, ROOT, WITHIN
from tests.interop.history.check import SPREAD_SECONDS
from tests.interop.history.recovery import python
from tests.interop.lab.agents import process
from tests.support import snapshots
from tests.support.waiting import until

if TYPE_CHECKING:
    from tests.interop.history.run import Agent, Run

CLIENT = "tests.interop.history.restore_client"

# Both sets deny the calls of SOURCES, but by different rules: most mixtures allow one of them.
SOURCES = [f"s{number}" for number in range(20)]
SAVED_RULES = {**{f"{source} db": "deny" for source in SOURCES}, "* cache": "deny"}
LATER_RULES = {"* db": "deny", **{f"{each} cache": "deny" for each in SOURCES}, "* cache": "allow"}


async def _client(agent: Agent, action: str, argument: object) -> Any:
    return json.loads(await python(agent, CLIENT, agent.port, action, json.dumps(argument)))


def _started(agent: Agent, *words: object) -> AbstractAsyncContextManager[Process]:
    begin = "env", f"PYTHONPATH={PACKAGES}:{ROOT}", sys.executable, "-P", "-m"
    return process(*agent.inside, *begin, *map(str, words))


async def _snapshot(agent: Agent, verb: str, file: Path) -> tuple[int | None, str]:
    address = f"--http-addr=127.0.0.1:{agent.port}"
    async with (
        asyncio.timeout(WITHIN),
        _started(agent, "gossip", "snapshot", verb, file, address) as command,
    ):
        said = (await command.communicate())[0].decode()
    return command.returncode, said


async def _all_have(run: Run, wanted: Mapping[str, Any]) -> None:
    async def has(agent: Agent) -> bool:
        has_keys = not run.raft or agent.name.startswith("raft")
        found = await _client(agent, "look", has_keys)
        return bool(found == {**wanted, "keys": wanted["keys"] if has_keys else {}})

    await run.all(lambda agent: until(lambda: has(agent), WITHIN))


async def _collect(watcher: Process, seen: list[dict[str, str]]) -> None:
    assert watcher.stdout is not None
    async for line in watcher.stdout:
        seen.append(json.loads(line))


def _allowed(rules: Mapping[str, str]) -> list[tuple[str, str]]:
    """The calls of SOURCES that these rules allow."""
    return [
        (source, target)
        for source, target in product(SOURCES, ("db", "cache"))
        if rules.get(f"{source} {target}", rules.get(f"* {target}")) != "deny"
    ]


async def restored(run: Run, agent: Agent) -> None:
    """No agent ever allows a call that both sets of rules deny, and fences only grow."""
    good, bad = run.folder / "good.snap", run.folder / "bad.snap"
    bad.write_bytes(snapshots.snapshot(snapshots.key("r/bad"), snapshots.key("k" * 2000)))
    other, *_, third = (each for each in run.agents if each is not agent)
    fences: defaultdict[str, list[int]] = defaultdict(list)

    async def lock(*keys: str) -> None:
        for key, tokens in (await _client(other, "lock", keys) if run.raft else {}).items():
            fences[key] += tokens

    async def change(rules: Mapping[str, str], before: Mapping[str, str], **keys: str) -> Any:
        data = {"rules": dict.fromkeys(before) | dict(rules), "keys": keys}
        await _client(agent, "write", data)
        found = await _client(agent, "look", True)
        assert found["rules"] == rules
        await _all_have(run, found)
        return found

    await lock("saved-lock")
    saved = await change(SAVED_RULES, {}, **{"r/a": "saved"})
    begin = time.monotonic() - SPREAD_SECONDS
    assert (await _snapshot(agent, "save", good))[0] == 0
    await lock("saved-lock", "later-lock")
    later = await change(LATER_RULES, SAVED_RULES, **{"r/a": "later", "r/b": "later"})

    seen: dict[str, list[dict[str, str]]] = {each.name: [] for each in run.agents}
    async with asyncio.TaskGroup() as tasks, AsyncExitStack() as watchers:
        for each in run.agents:
            watcher = await watchers.enter_async_context(
                _started(each, CLIENT, each.port, "watch", "null")
            )
            reading = tasks.create_task(_collect(watcher, seen[each.name]))
            watchers.push_async_callback(asyncio.wait, [reading])
            watchers.callback(reading.cancel)
        await until(lambda: all(seen.values()), WITHIN)

        code, said = await _snapshot(agent, "restore", bad)
        assert (code, "nothing was restored" in said) == (1, True), said
        assert await _client(agent, "look", True) == later

        assert third.process is not None
        third.process.send_signal(signal.SIGSTOP)  # the restore waits for it between two steps
        restoring = tasks.create_task(_snapshot(agent, "restore", good))
        await until(lambda: seen[other.name][-1] != LATER_RULES, WITHIN)
        await agent.end(signal.SIGKILL)
        third.process.send_signal(signal.SIGCONT)
        code, said = await restoring
        assert (code, "the restore was interrupted" in said) == (3, True), said
        await agent.start()
        await agent.answers()
        await lock("saved-lock", "later-lock")

        await _client(agent, "look", True)  # waits until the agent is ready
        code, said = await _snapshot(agent, "restore", good)
        assert (code, "WARNING" in said) == (0, False), said
        end = time.monotonic()
        await _all_have(run, saved)
        await lock("saved-lock", "later-lock")

    for name, history in seen.items():
        assert not any(map(_allowed, history)), (name, history)
    for key, tokens in fences.items():
        assert all(a < b < 2**31 for a, b in pairwise(tokens)), (key, tokens)
    await run.all(lambda each: each.answers())
    _forget(run, begin, end)


def _forget(run: Run, begin: float, end: float) -> None:
    """A restore takes back the writes and the locks since the snapshot, but no others."""
    for calls in run.calls.values():
        calls[:] = [
            replace(call, status=0, did="write" if call.did == "write" else "taken back")
            if call.did in ("write", "hold") and call.ended > begin and call.sent < end
            else call
            for call in calls
        ]
