"""examples/controller: a scheduler whose leading instance is killed, and another goes on."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
import tempfile
import time
from collections.abc import Collection
from contextlib import AsyncExitStack
from pathlib import Path

from examples.controller import controller
from examples.controller.ledger import DONE, MISSED, UNFINISHED, Ledger
from tests.interop.engine.pool import PACKAGES, SITE, WITHIN
from tests.interop.lab.addresses import Network
from tests.interop.lab.process import Process


async def start(number: int, network: Network, folder: str, *, has_input: bool = True) -> Process:
    instance = Process(f"ctl-{number}")
    seed = network.host(number - 1 or 2)
    if not has_input:
        instance.inside = ["sh", "-c", 'exec "$@" < /dev/null', "sh"]
    program = [sys.executable, controller.__file__, instance.name]
    path = f"PYTHONPATH={SITE}:{PACKAGES}"
    await instance.spawn(["env", path, *program, f"{network.host(number)}:7946", folder, seed])
    return instance


def jobs(instance: Process) -> int:
    return sum(line.endswith(" done") for line in instance.log)


async def one_more_job(instances: Collection[Process]) -> None:
    """Waits until one of them has done its job once more."""

    async def watch(instance: Process, before: int) -> None:
        await instance.until("a job", WITHIN, lambda: jobs(instance) > before or None)

    watching = [asyncio.create_task(watch(each, jobs(each))) for each in instances]
    done, _ = await asyncio.wait(watching, return_when=asyncio.FIRST_COMPLETED)
    for task in watching:
        task.cancel()
    done.pop().result()


async def answered(instance: Process) -> None:
    """Waits until it can ask the group."""
    instance.write(b"who")
    leads = " leads; alive: "
    await instance.until(
        "an answer", WITHIN, lambda: any(leads in line for line in instance.log) or None
    )


def engine_of(instance: Process) -> int:
    """The process id of the engine, which is the only child."""
    children = Path(f"/proc/{instance.id}/task/{instance.id}/children").read_text()
    return int(children.split()[0])


async def close(instances: dict[str, Process]) -> None:
    await asyncio.gather(*(instance.close() for instance in instances.values()))


async def leaders_killed(alone: int, with_engine: int) -> dict[str, float]:
    """No second is begun twice, and none is left out without a line that says so."""
    gaps: dict[bool, list[float]] = {False: [], True: []}
    async with AsyncExitStack() as stack:
        network = Network()
        stack.callback(network.close)
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        instances = {f"ctl-{n}": await start(n, network, folder) for n in (1, 2, 3)}
        stack.push_async_callback(close, instances)
        await one_more_job(instances.values())
        ledger = Ledger(Path(folder) / "ledger.db")
        for both in [False] * alone + [True] * with_engine:
            name = ledger.rows()[-1][3]
            leader = instances.pop(name)
            if both:
                os.kill(engine_of(leader), signal.SIGKILL)
            leader.kill()
            killed = time.monotonic()
            while ledger.rows()[-1][3] == name:
                await one_more_job(instances.values())
            gaps[both].append(time.monotonic() - killed)
            await leader.close()
            instances[name] = await start(int(name[-1]), network, folder)
            await answered(instances[name])
        seconds, states, fences, _ = zip(*ledger.rows(), strict=True)
    assert list(seconds) == list(range(seconds[0], seconds[0] + len(seconds)))
    assert list(fences) == sorted(fences)
    assert fences[0] < fences[-1]
    assert set(states[:-1]) <= {DONE, MISSED, UNFINISHED}
    return {
        "seconds": len(seconds),
        "of them missed": states.count(MISSED),
        "unfinished": states.count(UNFINISHED),
        "application killed: the next job after, s": max(gaps[False], default=0.0),
        "its engine, too: the next job after, s": max(gaps[True], default=0.0),
    }


async def all_replaced(size: int) -> None:
    """Each instance is replaced by one with an empty folder. The first has no standard input."""
    async with AsyncExitStack() as stack:
        network = Network()
        stack.callback(network.close)
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        instances: dict[str, Process] = {}
        stack.push_async_callback(close, instances)
        for number in range(1, 2 * size + 1):
            new = await start(number, network, folder, has_input=number > 1)
            instances[new.name] = new
            if number >= 3:
                await answered(new)
            if old := instances.get(f"ctl-{number - size}"):
                old.signal(signal.SIGTERM)
                await old.ended(WITHIN)
        await one_more_job([*instances.values()][size:])
        seconds, _, fences, _ = zip(*Ledger(Path(folder) / "ledger.db").rows(), strict=True)
    assert list(seconds) == list(range(seconds[0], seconds[0] + len(seconds)))
    assert list(fences) == sorted(fences)
    lines = [line for each in instances.values() for line in each.log]
    assert not [line for line in lines if "Traceback" in line or "is older than" in line]
