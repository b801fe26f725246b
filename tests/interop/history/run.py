"""Agents that are killed, stopped, cut off and replaced while clients write and read."""

from __future__ import annotations

import asyncio
import json
import os
import resource
import shutil
import signal
import sqlite3
import sys
import tempfile
import time
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, closing, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from tests.interop.engine.pool import KEY, PACKAGES, ROOT, SITE
from tests.interop.history import client
from tests.interop.history.check import Call, wrong_answers, wrong_end
from tests.interop.history.recovery import ledger, recovered
from tests.interop.history.restore import restored
from tests.interop.lab.cable import Cable, Side
from tests.interop.lab.releases import LAST, site_of
from tests.support.waiting import fault_lasts

WITHIN = 90.0
FAKETIME = ROOT / "tests/interop/peers/bin/libfaketime.so.1"
HOUR = 3600
DAY = 24 * HOUR


class Agent:
    """An agent with its folder, and a client that asks only it."""

    def __init__(self, run: Run, number: int, side: Side, raft: bool) -> None:
        self.run = run
        self.name = f"{'raft' if raft else 'plain'}-{number}"
        self.folder = run.folder / self.name
        self.site = PACKAGES
        self.clock = 0
        self.port = 8500 + number
        self.inside = run.cable.inside(side)
        self.address = run.cable.host(side, number)
        self.process: Process | None = None
        self._raft = ["--raft", str(self.folder / "raft")] if raft else []
        self._progress = asyncio.Event()
        self.folder.mkdir()

    async def start(self, *before: str) -> None:
        """before: what its command begins with."""
        environment = [f"PYTHONPATH={SITE}:{self.site}"]
        if self.clock:
            environment += [f"LD_PRELOAD={FAKETIME}", f"FAKETIME={self.clock:+d}"]
            environment += ["FAKETIME_DONT_FAKE_MONOTONIC=1"]
        with (self.folder / "log").open("ab") as log:
            self.process = await asyncio.create_subprocess_exec(
                *(*self.inside, *before, "env", *environment),
                *(sys.executable, "-P", "-m", "gossip", "agent"),
                *("--name", self.name, "--bind", f"{self.address}:7946"),
                *("--key-file", str(self.run.folder / "key")),
                *("--data-dir", str(self.folder / "data"), "--http", f"127.0.0.1:{self.port}"),
                *("--dns", f"127.0.0.1:{self.port + 100}"),
                *("--rpc-addr", f"127.0.0.1:{self.port + 200}"),
                *("--config-dir", str(self.run.folder / "config"), *self._raft),
                *(f"--join={each.address}:7946" for each in self.run.agents if each is not self),
                stdout=log,
                stderr=log,
            )

    async def end(self, how: signal.Signals) -> None:
        assert self.process is not None
        self.process.send_signal(how)
        if how == signal.SIGKILL:
            self.run.crashes[self.name].append(time.monotonic())
        await asyncio.wait_for(self.process.wait(), WITHIN)

    async def answers(self) -> None:
        """Waits until a write that its client sends from now on is done."""
        now = time.monotonic()
        async with asyncio.timeout(WITHIN):
            while not any(
                call.status == 200 and call.sent > now and call.did in ("write", "register")
                for call in self.run.calls[self.name][-20:]
            ):
                self._progress.clear()
                await self._progress.wait()

    async def load(self, *what: str) -> None:
        """Runs its client until the end of the run."""
        command = *self.inside, sys.executable, client.__file__, self.name, str(self.port), *what
        process = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE)
        assert process.stdout is not None
        self.run.clients.append(process)
        async for line in process.stdout:
            self.run.calls[self.name].append(Call(**json.loads(line)))
            self._progress.set()

    async def look(self) -> Any:
        command = *self.inside, sys.executable, client.__file__, self.name, str(self.port), "look"
        process = await asyncio.create_subprocess_exec(*command, stdin=DEVNULL, stdout=PIPE)
        told, _ = await process.communicate()
        return json.loads(told)


class Run:
    """Three agents, one of them at the far end of a cable, and with Raft a fourth one without."""

    def __init__(self, folder: Path, cable: Cable, raft: bool) -> None:
        self.folder = folder
        self.cable = cable
        self.raft = raft
        self.calls: defaultdict[str, list[Call]] = defaultdict(list)
        self.crashes: defaultdict[str, list[float]] = defaultdict(list)
        self.clients: list[Process] = []
        self.agents: list[Agent] = []
        (folder / "config").mkdir()
        (folder / "key").write_text(KEY)
        (folder / "key").chmod(0o600)
        steady = {"service": {"name": "steady", "port": 80}}
        (folder / "config/steady.json").write_text(json.dumps(steady))
        sides: Sequence[Side] = ("here", "here", "there", "there")
        for number, side in enumerate(sides[: 3 + raft], 1):
            self.agents.append(Agent(self, number, side, raft and number < 4))

    async def all(self, call: Callable[[Agent], Awaitable[None]]) -> None:
        await asyncio.gather(*map(call, self.agents))

    async def check(self) -> dict[str, float]:
        """Ends the clients, waits until all agents say the same, and judges."""
        for process in self.clients:
            assert process.stdin is not None
            process.stdin.close()
            await process.wait()
        calls = [call for some in self.calls.values() for call in some]
        ends: dict[str, Any] = {}
        wrong = ["nobody has looked"]
        until = time.monotonic() + WITHIN
        while wrong and time.monotonic() < until:
            ends = {agent.name: await agent.look() for agent in self.agents}
            wrong = self._apart(ends) or wrong_end(calls, self.crashes, ends, self.raft)
        wrong += wrong_answers(calls, self.raft)
        assert not wrong, "\n".join(wrong[:20])
        done = [call for call in calls if call.status == 200]
        kinds = ("write", "read", "register", "find", "hold")
        return {f"{kind}s": sum(call.did == kind for call in done) for kind in kinds}

    def _apart(self, ends: Mapping[str, Any]) -> list[str]:
        """Agents that do not answer yet, or have something else than the others."""
        agreeing = [end for name, end in ends.items() if not self.raft or name.startswith("raft")]
        if any(end["keys"] is None for end in agreeing) or any(
            not end["own"] for end in ends.values()
        ):
            return ["an agent does not answer"]
        if any(end["keys"] != agreeing[0]["keys"] for end in agreeing):
            return ["agents have different keys"]
        first = next(iter(ends.values()))
        return ["agents see different services"] * any(
            end["all"] != first["all"] for end in ends.values()
        )


# Faults. Each ends when the agents answer again.


async def killed(run: Run, agent: Agent) -> None:
    await agent.end(signal.SIGKILL)
    await agent.start()


async def stood_still(run: Run, agent: Agent) -> None:
    assert agent.process is not None
    agent.process.send_signal(signal.SIGSTOP)
    await fault_lasts(8.0)
    agent.process.send_signal(signal.SIGCONT)


async def disk_full(run: Run, agent: Agent) -> None:
    """No file gets longer: a limit stands for the full disk."""
    assert agent.process is not None
    hard = resource.prlimit(agent.process.pid, resource.RLIMIT_FSIZE)[1]
    resource.prlimit(agent.process.pid, resource.RLIMIT_FSIZE, (0, hard))
    await fault_lasts(4.0)
    resource.prlimit(agent.process.pid, resource.RLIMIT_FSIZE, (hard, hard))


async def started_full(run: Run, agent: Agent) -> None:
    """It crashes, and starts again with a full disk."""
    await agent.end(signal.SIGKILL)
    await agent.start("prlimit", "--fsize=0:")
    await fault_lasts(8.0)
    assert agent.process is not None
    resource.prlimit(agent.process.pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)


async def wiped(run: Run, agent: Agent) -> None:
    """A new machine takes its name and address."""
    former_id = (await ledger(agent, "voters", ""))[agent.name] if run.raft else ""
    await agent.end(signal.SIGKILL)
    for folder in filter(Path.is_dir, agent.folder.iterdir()):
        shutil.rmtree(folder)
    calls = run.calls[agent.name]  # its services are gone with its disk
    calls[:] = [replace(call, status=0) if call.did == "register" else call for call in calls]
    await agent.start()
    await agent.answers()
    if run.raft:  # the old engine has the same name, and keeps its vote until the new one has one
        assert agent.name in await ledger(agent, "voters", former_id)


async def engine_killed(run: Run, agent: Agent) -> None:
    assert agent.process is not None
    for thread in Path(f"/proc/{agent.process.pid}/task").iterdir():
        with suppress(FileNotFoundError):  # the thread has ended
            for child in (thread / "children").read_text().split():
                os.kill(int(child), signal.SIGKILL)


async def all_killed(run: Run, agent: Agent) -> None:
    await run.all(lambda each: each.end(signal.SIGKILL))
    await run.all(lambda each: each.start())


async def most_stood_still(run: Run, agent: Agent) -> None:
    await asyncio.gather(*(stood_still(run, each) for each in run.agents if each is not agent))


async def cut_off(run: Run, agent: Agent) -> None:
    run.cable.cut()
    await fault_lasts(12.0)
    run.cable.mend()


async def clock_wrong(run: Run, agent: Agent) -> None:
    """An hour ahead, then behind, then right again."""
    assert FAKETIME.exists(), "tests/interop/peers/clocks.sh has not been run"
    for agent.clock in (HOUR, -HOUR, 0):
        await agent.end(signal.SIGTERM)
        await agent.start()
        await agent.answers()


async def cut_short(run: Run, agent: Agent) -> None:
    """A crash of the machine damaged its file of keys; the others have them."""
    await agent.end(signal.SIGKILL)
    file = agent.folder / "data/shared.db"
    os.truncate(file, file.stat().st_size // 2 + 100)
    await agent.start()


async def days_off(run: Run, agent: Agent) -> None:
    """All are stopped for three days."""
    await run.all(lambda each: each.end(signal.SIGTERM))
    for each in run.agents:
        days_pass(each.folder / "data/shared.db", 3)
    await run.all(lambda each: each.start())


async def replaced(run: Run, agent: Agent) -> None:
    """One agent after the other goes back to the release before, and then to this one."""
    for site in site_of(LAST), PACKAGES:
        for each in run.agents:
            each.site = site
            await each.end(signal.SIGTERM)
            await each.start()
            await each.answers()


Fault = Callable[[Run, Agent], Awaitable[None]]
FAULTS: Mapping[str, Fault] = {
    "killed": killed,
    "stopped": stood_still,
    "disk": disk_full,
    "cut": cut_off,
    "clock": clock_wrong,
    "short": cut_short,
    "restored": restored,
    "days": days_off,
    "replaced": replaced,
    "full-start": started_full,
    "wiped": wiped,
    "recovered": recovered,
    "engine": engine_killed,
    "all-killed": all_killed,
    "most-stopped": most_stood_still,
}


def days_pass(path: Path, days: int, hours: int = 0) -> None:
    """As if a file of shared records was written so long ago, and the pool had run for so many
    hours more since."""

    def earlier(stamp: bytes) -> bytes:
        at = int.from_bytes(stamp[:6], "big") - days * DAY * 1000
        return at.to_bytes(6, "big") + stamp[6:]

    with closing(sqlite3.connect(path)) as file, file:
        file.create_function("earlier", 1, earlier)
        file.execute("UPDATE records SET stamp = earlier(stamp)")
        file.execute("UPDATE written SET at = at - ?", (days * DAY,))
        file.execute("UPDATE hours SET at = at - ?, hour = hour + ?", (days * DAY, hours))


async def tried(raft: bool, faults: Sequence[str]) -> dict[str, float]:
    """Runs agents under load through these faults, and checks what came of it."""
    async with AsyncExitStack() as stack:
        cable = stack.enter_context(Cable())
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        run = Run(folder, cable, raft)
        try:
            await run.all(lambda agent: agent.start())
            loads = [asyncio.create_task(agent.load(*_load(agent))) for agent in run.agents]
            await run.all(lambda agent: agent.answers())
            for number, name in enumerate(faults):
                await FAULTS[name](run, run.agents[number % 3])
                await run.all(lambda agent: agent.answers())
                print(f"{time.strftime('%X')} {name}", flush=True)
            figures = await run.check()
            await asyncio.gather(*loads)
        except BaseException:
            for agent in run.agents:
                print(agent.name, (agent.folder / "log").read_text(errors="replace")[-3000:])
            raise
        finally:
            for process in [*run.clients, *(agent.process for agent in run.agents)]:
                if process is not None and process.returncode is None:
                    process.kill()
                    await process.wait()
        return figures


def _load(agent: Agent) -> Sequence[str]:
    if agent.name.startswith("raft"):
        return "write", "register", "find", "lock"
    return ("register", "find") if agent.run.raft else ("write", "register", "find")
