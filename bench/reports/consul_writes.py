"""How long a write to disk takes at `gossip agent` and at a Consul server, each alone in its pool.

`python -m bench.reports.consul_writes` prints a table, and exits 1 if a figure misses its gate.
It needs strace, which makes the slow disk by delaying each fsync, and the Consul that
`sh tests/interop/peers/consul.sh` builds. The folders are in /var/tmp, which must be on a disk.

A figure is the time from a request to its answer: the median of all writes. In brackets is the
agent's processor time for a write: the median of the rounds. The agents take turns in short rounds,
so that other load on the machine hits both alike.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import AsyncExitStack, closing
from statistics import median
from types import SimpleNamespace

from bench.support import lab
from tests.interop.differential.agents import Agent, ConsulAgent, GossipAgent
from tests.interop.lab.addresses import Network

ROUNDS, WRITES_PER_WRITER = 15, 5
SYNCS = "fsync,fdatasync"
SLOW = ("strace", "-D", "-f", "-qq", "-o", "/dev/null", "--seccomp-bpf", f"--trace={SYNCS}")
DISKS = {"fast": (), "20 ms": (*SLOW, f"--inject={SYNCS}:delay_exit=20000")}
GATES = {"fast": 1.5, "20 ms": 1.0}
"""Our time over Consul's. The target is 1 for both. Where an fsync takes a tenth of a millisecond,
processor time decides, and Python needs more for a request."""
PROCESSOR_GATE = 1.4
"""Our processor time over Consul's, on the fast disk."""
OPTIONS = SimpleNamespace(plant=None, raft=False, truncate=False)

Write = Callable[[int, int], tuple[str, str]]
WRITES: dict[str, Write] = {
    "a key": lambda writer, number: (f"kv/{writer}", f"{number:0100}"),
    "a service": lambda writer, number: (
        "agent/service/register",
        json.dumps({"Name": f"s{writer}", "Port": number % 60_000 + 1}),
    ),
}

_numbers = itertools.count()


async def one_round(agent: Agent, write: Write, writers: int) -> list[float]:
    times = []

    async def run(writer: int) -> None:
        for _ in range(WRITES_PER_WRITER if writers > 1 else 4 * WRITES_PER_WRITER):
            began = time.perf_counter()
            reply = await agent.request("PUT", *write(writer, next(_numbers)), seconds=120)
            if reply.status != 200:
                raise RuntimeError(f"{agent.name}: {reply}")
            times.append(1000 * (time.perf_counter() - began))

    await asyncio.gather(*map(run, range(writers)))
    return times


async def measure(network: Network, disk: str) -> bool:
    """Prints the rows of one disk, and returns whether they meet its gate."""
    is_met = True
    async with AsyncExitStack() as stack:
        agents: list[Agent] = []
        for number, kind in enumerate((ConsulAgent, GossipAgent), 1):
            folder = stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp"))
            host = network.host(number)
            agent = await stack.enter_async_context(kind(f"a{number}", host, host, folder, OPTIONS))
            agent.inside = DISKS[disk]
            await agent.start()
            agents.append(agent)
        for (what, write), writers in itertools.product(WRITES.items(), (1, 100)):
            times: list[list[float]] = [[], []]
            # Consul registers one service at a time, so a round on the slow disk takes a minute.
            rounds = 1 if (what, writers) == ("a service", 100) else ROUNDS
            costs: list[list[float]] = [[], []]
            for _, (agent, found, spent) in itertools.product(
                range(rounds), zip(agents, times, costs, strict=True)
            ):
                before = lab.cpu_ns(agent.id)
                found += (new := await one_round(agent, write, writers))
                spent.append((lab.cpu_ns(agent.id) - before) / 1e6 / len(new))
            consul, ours = map(median, times)
            consul_cost, our_cost = map(median, costs)
            figures = f"{consul:.1f} ms ({consul_cost:.2f}) | {ours:.1f} ms ({our_cost:.2f})"
            print(f"| {what} | {disk} | {writers} | {figures} |", flush=True)
            is_met &= ours <= GATES[disk] * consul
            is_met &= disk != "fast" or our_cost <= PROCESSOR_GATE * consul_cost
    return is_met


async def main() -> bool:
    print("| write | disk | writers | Consul 1.14.11 | `gossip agent` |\n|---|---|---|---|---|")
    with closing(Network()) as network:
        return all([await measure(network, disk) for disk in DISKS])


if __name__ == "__main__":
    sys.exit(not asyncio.run(main()))
