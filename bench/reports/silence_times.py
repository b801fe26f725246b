"""How soon real agents know of a silent machine, and what listening for it costs at rest.

    python -m bench.reports.silence_times --machines 10 30

Each machine is a network namespace, so this needs root and iproute2. A size takes about three
minutes, and a quiet machine.

With `--victims 6` it disconnects three agents and pauses three, four times each. It prints the
seconds until the pool, HTTP and DNS show the fault. The times grow, because the pool waits longer
after each interruption.
"""

from __future__ import annotations

import argparse
import asyncio
import ctypes
import json
import os
import signal
import socket
import sys
import time
import urllib.request
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from bench.reports.silence_faults import ROOT
from tests.interop.lab.machines import Machines

KEY = "AAECAwQFBgcICQoLDA0ODw=="
HITS = 4
"""How often each victim is hit. It gets more time to answer after each of the first three hits."""

PATIENCE = 60.0
REST = 20.0
DNS_QUESTION = bytes.fromhex("0001 0000 0001 0000 0000 0000") + b"\3web\7service\6consul\0\0\1\0\1"

NODE = """
import asyncio, json, sys, gossip

async def main(name, bind, seed, key):
    async with gossip.Node(name, bind=bind, seeds=[seed], key=key) as node:
        loop = asyncio.get_running_loop()
        while await loop.run_in_executor(None, sys.stdin.readline):
            print(json.dumps([len(node.alive()), node.stats().packets_sent]), flush=True)

asyncio.run(main(*sys.argv[1:]))
"""
"""A program that answers each line with its members and its packets."""

Process = asyncio.subprocess.Process


def address(number: int) -> str:
    return f"10.79.0.{number + 1}"


@asynccontextmanager
async def running(
    size: int, arguments: Callable[[int], Sequence[str]], site: Path = ROOT
) -> AsyncIterator[tuple[Machines, list[Process]]]:
    """Runs Python with these arguments on each of `size` new machines."""
    processes: list[Process] = []
    with Machines() as machines:
        try:
            for number in range(size):
                machines.machine(str(number), lan=address(number))
                command = [*machines.inside(str(number)), sys.executable, "-P", *arguments(number)]
                process = await asyncio.create_subprocess_exec(
                    *command,
                    stdin=asyncio.subprocess.PIPE,
                    stdout=asyncio.subprocess.PIPE,
                    stderr=asyncio.subprocess.DEVNULL,
                    env=os.environ | {"PYTHONPATH": str(site)},
                )
                processes.append(process)
            yield machines, processes
        finally:
            for process in processes:
                if process.returncode is None:
                    process.kill()
                await process.wait()


# How soon.


def enter(namespace: str) -> None:
    """Moves this thread into a machine, where it can ask the agent on loopback."""
    with open(f"/run/netns/{namespace}") as file:
        if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), 0):
            raise OSError(ctypes.get_errno(), "setns")


def by_http() -> set[str]:
    with urllib.request.urlopen("http://127.0.0.1:8500/v1/health/service/web?passing") as answer:
        return {each["Node"]["Address"] for each in json.load(answer)}


def by_dns() -> set[str]:
    """Over TCP, where the answer has all addresses."""
    with socket.create_connection(("127.0.0.1", 8600)) as server, server.makefile("rb") as stream:
        server.sendall(len(DNS_QUESTION).to_bytes(2) + DNS_QUESTION)
        answer = stream.read(int.from_bytes(stream.read(2)))
    return {address(n) for n in range(250) if b"\0\4" + socket.inet_aton(address(n)) in answer}


def wait_for(ask: Callable[[], set[str]], is_right: Callable[[set[str]], bool]) -> float:
    """Waits until the answer is right, and returns that time."""
    deadline = time.monotonic() + PATIENCE
    while time.monotonic() < deadline:
        try:
            if is_right(ask()):
                return time.monotonic()
        except OSError:
            pass  # the agent is still starting
        time.sleep(0.01)
    raise TimeoutError(f"{ask.__name__}: no right answer in {PATIENCE} s")


class Agents:
    """Agents that each run the service `web`. The first one is asked by HTTP and DNS."""

    def __init__(self, machines: Machines, processes: list[Process]) -> None:
        self.machines, self.processes = machines, processes
        self.clients = ThreadPoolExecutor(2, initializer=enter, initargs=machines.inside("0")[-1:])
        self._silent: list[set[str]] = [set() for _ in processes]
        self._changed = asyncio.Condition()
        self.readers = [asyncio.create_task(self._read(n)) for n in range(len(processes))]

    async def _read(self, number: int) -> None:
        lines = self.processes[number].stdout
        assert lines is not None
        async for line in lines:
            event = json.loads(line)
            if "member" in event and event["event"] != "pool_joined":
                member, silent = event["member"], self._silent[number]
                out = "silent" in member or member["status"] == "failed"
                (silent.add if out else silent.discard)(member["name"])
                async with self._changed:
                    self._changed.notify_all()

    async def _all_know(self, victim: int, out: bool) -> float:
        others = [each for number, each in enumerate(self._silent) if number != victim]
        async with asyncio.timeout(PATIENCE), self._changed:
            await self._changed.wait_for(
                lambda: all((f"m{victim}" in each) == out for each in others)
            )
        return time.monotonic()

    async def ask(self, is_right: Callable[[set[str]], bool]) -> list[float]:
        loop = asyncio.get_running_loop()
        asked = (
            loop.run_in_executor(self.clients, wait_for, a, is_right) for a in (by_http, by_dns)
        )
        return await asyncio.gather(*asked)

    async def change(self, victim: int, fault: str, out: bool) -> tuple[float, float]:
        """Begins or ends a fault. Returns the seconds until all agents know, and until the first
        one's answers by HTTP and DNS are right."""
        began = time.monotonic()
        if fault == "cable":
            self.machines.cables(str(victim), plugged=not out)
        else:
            self.processes[victim].send_signal(signal.SIGSTOP if out else signal.SIGCONT)
        known, answered = await asyncio.gather(
            self._all_know(victim, out), self.ask(lambda found: (address(victim) in found) != out)
        )
        return known - began, max(answered) - began


async def times(size: int, victims: int) -> Mapping[str, list[tuple[float, float]]]:
    found = defaultdict(list)
    with TemporaryDirectory() as folder:
        file = Path(folder, "web.json")
        file.write_text(json.dumps({"service": {"name": "web", "port": 80}}))

        def arguments(number: int) -> list[str]:
            place = ["--name", f"m{number}", "--bind", address(number), "--join", address(0)]
            return [
                "-m",
                "gossip",
                "agent",
                *place,
                "--key",
                KEY,
                "--json",
                "--data-dir=off",
                f"--config-file={file}",
            ]

        async with running(size, arguments) as started:
            agents = Agents(*started)
            await agents.ask(lambda found: len(found) == size)
            await asyncio.sleep(REST)
            for hit in range(HITS):
                for victim in range(1, victims + 1):
                    fault = "cable" if victim % 2 else "stop"
                    await asyncio.sleep(2 + victim * 0.37 % 1)  # at any moment between two pulses
                    found[f"{fault}, hit {hit + 1}"].append(
                        await agents.change(victim, fault, True)
                    )
                    await asyncio.sleep(0.5)
                    found[f"{fault}, back"].append(await agents.change(victim, fault, False))
            agents.clients.shutdown()
    return found


# At rest.


def processor_ns(process: Process) -> int:
    threads = Path(f"/proc/{process.pid}/task").glob("*/schedstat")
    return sum(int(each.read_text().split()[0]) for each in threads)


async def counters(process: Process) -> list[int]:
    assert process.stdin is not None
    assert process.stdout is not None
    process.stdin.write(b"\n")
    told: list[int] = json.loads(await process.stdout.readline())
    return told


async def at_rest(size: int, site: Path) -> tuple[float, float]:
    """Packets, and milliseconds of processor time, per node and second."""

    def arguments(number: int) -> list[str]:
        return ["-c", NODE, f"m{number}", address(number), address(0), KEY]

    async with running(size, arguments, site) as (_, processes):
        async with asyncio.timeout(PATIENCE):
            for process in processes:
                while (await counters(process))[0] < size:
                    await asyncio.sleep(0.5)
        await asyncio.sleep(REST / 2)
        packets = -sum([(await counters(each))[1] for each in processes])
        spent, began = -sum(map(processor_ns, processes)), time.monotonic()
        await asyncio.sleep(REST)
        spent += sum(map(processor_ns, processes))
        packets += sum([(await counters(each))[1] for each in processes])
        each_and_second = size * (time.monotonic() - began)
        return packets / each_and_second, spent / 1e6 / each_and_second


async def report(size: int, victims: int) -> None:
    print(f"{size} machines; load of this machine: {os.getloadavg()[0]:.1f}")
    print("seconds, median (longest)   all know       HTTP and DNS")
    for name, pairs in sorted((await times(size, min(victims, size - 1))).items()):
        cells = (f"{median(each):.2f} ({max(each):.2f})" for each in zip(*pairs, strict=True))
        print(f"  {name:26}{'    '.join(cells)}", flush=True)
    packets, spent = await at_rest(size, ROOT)
    print(f"at rest, a second and node: {packets:.1f} packets, {spent:.2f} ms of processor time")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--machines", type=int, nargs="+", default=[10, 30])
    parser.add_argument("--victims", type=int, default=8, help="half of them lose their cable")
    options = parser.parse_args()
    for size in options.machines:
        asyncio.run(report(size, options.victims))


if __name__ == "__main__":
    main()
