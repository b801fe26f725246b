"""Compares `transport="tcp"`, in a network that passes no UDP, with a pool that has UDP.

    python -m bench.reports.transport_times              ten workers on five machines in each pool
    python -m bench.reports.transport_times --sidecars   the same, with a proxy on each machine
    python -m bench.reports.transport_times --rest 90    processor time at rest among 90 members

Both pools run at the same time, so that they meet the same load. A time lasts until the last member
knows, and is the median of the tries. The first two forms need root, and take about two minutes.

Each machine is a network namespace, and a sidecar is a proxy in Python that forwards its TCP. The
sidecars can overload two cores, so compare only the figures of one run. In pools of more than 128
members most probes dial, which none of these forms shows.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import resource
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import AsyncExitStack
from pathlib import Path
from statistics import median

import gossip
from tests.interop.lab import sidecar
from tests.interop.lab.child import Child
from tests.interop.lab.machines import Machines
from tests.interop.lab.process import Process

TRANSPORTS = "tcp", "udp"
MACHINES, TRIES = 5, 3
PATIENCE, SETTLE_SECONDS, REST_SECONDS = 120.0, 15.0, 30.0
KEY = "AAECAwQFBgcICQoLDA0ODw=="
NO_UDP = """table ip firewall {
    chain incoming { type filter hook input priority 0; iif != lo meta l4proto udp drop; }
}"""

WORKER = """
import asyncio, json, sys, time, gossip

KINDS = gossip.MemberJoined, gossip.MemberUpdated, gossip.MemberSilent, gossip.MemberFailed

def write(**line):
    print(json.dumps({"time": time.monotonic(), **line}), flush=True)

async def report(events):
    async for event in events:
        write(event=type(event).__name__, name=event.member.name)

async def main(name, transport, key):
    seeds = ["10.0.0.1", "10.0.0.2"]
    node = gossip.Node(name, bind="0.0.0.0:7946-7977", seeds=seeds, key=key, transport=transport)
    reporting = asyncio.create_task(report(node.events(*KINDS, snapshot=False)))
    write(event="starting")
    async with node, gossip.App("site").run(node):
        write(event="started")
        while await asyncio.to_thread(sys.stdin.readline):
            write(event="tagging")
            await node.update_tags(role="new")

asyncio.run(main(*sys.argv[1:]))
"""
"""A worker that reports its events with their times, and changes a tag at each line of input."""


class Pool:
    """Two workers on each machine."""

    def __init__(self, stack: AsyncExitStack, transport: str) -> None:
        self._stack, self._transport = stack, transport
        self._machines = stack.enter_context(Machines())
        self._workers: list[Child] = []
        self.figures: dict[str, list[float]] = defaultdict(list)

    async def start(self, *, sidecars: bool) -> None:
        for number in range(MACHINES):
            await self._add_machine(number, sidecars=sidecars)
            for name in f"w{number}a", f"w{number}b":
                self._workers.append(await self._start_worker(name, number))
        for worker in self._workers:
            await self._last_heard(self._others(worker), "MemberJoined", worker.name)

    async def rest(self) -> None:
        await asyncio.sleep(SETTLE_SECONDS)
        before, warnings = processor_seconds(self._workers), self._warnings()
        await asyncio.sleep(REST_SECONDS)
        spent = (processor_seconds(self._workers) - before) / len(self._workers)
        self.figures["processor time at rest, ms/s"].append(spent / REST_SECONDS * 1000)
        self.figures["warnings at rest"].append(self._warnings() - warnings)

    async def join_tag_and_kill(self, number: int) -> None:
        new = await self._start_worker(f"new{number}", number % MACHINES)
        began = (await new.saw("starting", PATIENCE))["time"]
        await self._measure("join, s", began, "MemberJoined", new.name)
        new.write(b"")
        began = (await new.saw("tagging", PATIENCE))["time"]
        await self._measure("tag, s", began, "MemberUpdated", new.name)
        began = time.monotonic()
        new.kill()
        await self._measure("kill -9, s", began, "MemberFailed", new.name)

    async def cut_power(self) -> None:
        *self._workers, first, second = self._workers
        self._machines.cables(str(MACHINES - 1), plugged=False)
        began = time.monotonic()
        for kind, figure in ("MemberSilent", "silent"), ("MemberFailed", "failed"):
            heard = [
                await self._last_heard(self._workers, kind, it.name, began)
                for it in (first, second)
            ]
            self.figures[f"power cut: {figure}, s"].append(max(heard) - began)
        wrong = (a.count("MemberFailed", name=b.name) for a in self._workers for b in self._workers)
        self.figures["wrong failures"].append(sum(wrong))

    async def _add_machine(self, number: int, *, sidecars: bool) -> None:
        self._machines.machine(str(number), lan=f"10.0.0.{number + 1}")
        inside = self._machines.inside(str(number))
        if self._transport == "tcp":
            subprocess.run([*inside, "nft", NO_UDP], check=True)
        if sidecars:
            proxy = Process("sidecar")
            self._stack.push_async_callback(proxy.close)
            await proxy.spawn([*inside, sys.executable, "-P", sidecar.__file__])
            await proxy.until("ready", PATIENCE, lambda: "ready" in proxy.log or None)
            subprocess.run([*inside, "nft", sidecar.RULES], check=True)

    async def _start_worker(self, name: str, machine: int) -> Child:
        worker = Child(name)
        self._stack.push_async_callback(worker.close)
        command = [*self._machines.inside(str(machine)), sys.executable, "-c", WORKER]
        await worker.spawn([*command, name, self._transport, KEY])
        await worker.saw("started", PATIENCE)
        return worker

    async def _measure(self, figure: str, began: float, kind: str, name: str) -> None:
        heard = await self._last_heard(self._workers, kind, name, began)
        self.figures[figure].append(heard - began)
        await asyncio.sleep(4)

    async def _last_heard(
        self, workers: Sequence[Child], kind: str, name: str, since: float = 0.0
    ) -> float:
        times: list[float] = []
        for each in workers:
            earlier = sum(event["time"] < since for event in each.events)
            times.append((await each.saw(kind, PATIENCE, earlier, name=name))["time"])
        return max(times)

    def _others(self, worker: Child) -> list[Child]:
        return [each for each in self._workers if each is not worker]

    def _warnings(self) -> int:
        """Without those that only say that the machine is busy."""
        return sum("event loop" not in line for each in self._workers for line in each.log)


def processor_seconds(workers: Sequence[Child]) -> float:
    files = (path for each in workers for path in Path(f"/proc/{each.id}/task").glob("*/schedstat"))
    return sum(int(path.read_text().split()[0]) for path in files) / 1e9


async def compare(*, sidecars: bool) -> None:
    async with AsyncExitStack() as stack:
        pools = [Pool(stack, each) for each in TRANSPORTS]
        await asyncio.gather(*(each.start(sidecars=sidecars) for each in pools))
        await asyncio.gather(*(each.rest() for each in pools))
        for number in range(TRIES):
            await asyncio.gather(*(each.join_tag_and_kill(number) for each in pools))
        await asyncio.gather(*(each.cut_power() for each in pools))
    print("| | TCP | UDP |\n|---|---|---|")
    for name in pools[0].figures:
        print(f"| {name} |", *(f"{median(each.figures[name]):.3g} |" for each in pools))


async def rest_among(size: int, transport: gossip.config.TransportChoice) -> str:
    """All members run in this process, on loopback."""
    network = f"127.{TRANSPORTS.index(transport) + 1}"
    binds = [f"{network}.{at // 250}.{at % 250 + 1}:7946" for at in range(size)]
    nodes = [
        gossip.Memberlist(
            bind, bind=bind, key=KEY, transport=transport, driver="thread", loop_lag_bound=0
        )
        for bind in binds
    ]
    for node in nodes:
        await node.start()
    for node in nodes[1:]:
        await node.join(binds[0])
    await asyncio.sleep(SETTLE_SECONDS + size / 2)  # most connections are open by then
    before = time.process_time()
    await asyncio.sleep(REST_SECONDS)
    spent = (time.process_time() - before) / REST_SECONDS / size
    descriptors = len(os.listdir("/dev/fd")) / size
    assert all(len(node.alive()) == size for node in nodes)
    await asyncio.gather(*(node.close() for node in nodes))
    return f"{transport}: {spent * 1000:.3f} ms/s and {descriptors:.0f} descriptors for each member"


def rest_in_process(size: int, transport: gossip.config.TransportChoice) -> str:
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    return asyncio.run(rest_among(size, transport))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sidecars", action="store_true")
    parser.add_argument("--rest", type=int, metavar="MEMBERS")
    given = parser.parse_args()
    if given.rest:
        with ProcessPoolExecutor(len(TRANSPORTS)) as processes:
            print(*processes.map(rest_in_process, [given.rest] * 2, TRANSPORTS), sep="\n")
    else:
        asyncio.run(compare(sidecars=given.sidecars))
    print(f"load: {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
