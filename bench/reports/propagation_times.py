"""How long it takes until all members know: of a user event, new tags, a join, a crash.

    python -m bench.reports.propagation_times --nodes 10 30 100 --write

takes a quarter of an hour, and writes a table and a picture of docs/internals/benchmarks.md. Pools
of `serf agent` v0.11.0 and of `gossip agent` get the same treatment, one after the other, with the
default timers for a LAN. Each agent is a process. A time ends when the last agent's own output has
told the news; serf's is its log, since it holds events back for a second. A crash is a SIGKILL.
Each cell has the median and the longest of ten runs.

The table also has a node's datagrams, including heartbeats, and its milliseconds of processor time
for each second with one change. Datagrams are counted for the whole network, so this makes one of
its own, which needs `unshare`.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import platform
import sys
import time
from collections.abc import Awaitable, Callable, Iterable
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from statistics import median

from bench.support import children
from gossip.rpc import Client
from tests.interop.lab.addresses import Network
from tests.interop.lab.node import PEERS

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/internals/benchmarks.md"
PICTURE = ROOT / "docs/internals/pictures/news.svg"
BEGIN, END = "<!-- news: begin -->", "<!-- news: end -->"
ALONE = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
PATIENCE = 120.0
PACE = 1.03
"""Seconds from one piece of news to the next, so that both kinds of pools tell as much.

Serf gossips every 200 ms. With a multiple of that interval, all samples would wait equally long for
the next round, and a run's median would be anything from 0 to 200 ms."""
SCALE = os.sysconf("SC_CLK_TCK")

SERF, OURS = "serf agent", "gossip agent"
COMMANDS = {
    SERF: (str(PEERS / "serf"), "agent", "-log-level=debug"),
    OURS: (sys.executable, "-m", "gossip", "agent", "--serf", "--json", "--serve=off"),
}
# What an agent prints, by whether it is Serf's.
TOLD = {
    True: {
        "event": "messageUserEventType: {}",
        "tags": "EventMemberUpdate: {}",
        "crash": "EventMemberFailed: {}",
        "join": "EventMemberJoin: {}",
    },
    False: {
        "event": '"user_event", "name": "{}"',
        "tags": '"member_updated", "member": {{"name": "{}"',
        "crash": '"member_failed", "member": {{"name": "{}"',
        "join": '"member_joined", "member": {{"name": "{}"',
    },
}
NEWS = {"event": "a user event", "tags": "new tags", "join": "a join", "crash": "a crash"}


class Agent:
    """A process, and when it told what somebody waits for."""

    def __init__(self, kind: str, number: int, host: str) -> None:
        self.kind = kind
        self.is_serf = kind == SERF
        self.name = f"node-{number:04}"
        self.address, self.rpc = f"{host}:7946", f"{host}:7373"
        self._awaited: list[tuple[str, asyncio.Future[float]]] = []

    async def start(self) -> None:
        name, bind = ("-node", "-bind") if self.is_serf else ("--name", "--bind")
        rpc = "-rpc-addr" if self.is_serf else "--rpc-addr"
        self.process = await asyncio.create_subprocess_exec(
            *COMMANDS[self.kind],
            f"{name}={self.name}",
            f"{bind}={self.address}",
            f"{rpc}={self.rpc}",
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.DEVNULL,
            limit=1 << 24,
        )
        started = self.saw("running" if self.is_serf else '"started"')
        self._reader = asyncio.create_task(self._read())
        await started

    def saw(self, text: str) -> asyncio.Future[float]:
        """When the next line with that text comes."""
        future: asyncio.Future[float] = asyncio.get_running_loop().create_future()
        self._awaited.append((text, future))
        return future

    async def _read(self) -> None:
        assert self.process.stdout is not None
        async for line in self.process.stdout:
            now, text = time.monotonic(), line.decode()
            for wanted, future in self._awaited:
                if wanted in text and not future.done():
                    future.set_result(now)
            self._awaited = [each for each in self._awaited if not each[1].done()]

    async def end(self) -> None:
        with suppress(ProcessLookupError):
            self.process.kill()
        await self.process.wait()
        await self._reader

    def processor_time(self) -> float:
        """Seconds so far, in the process and in the system for it."""
        stat = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(stat[11]) + int(stat[12])) / SCALE


def datagrams() -> int:
    """All that were sent in this network so far."""
    lines = Path("/proc/net/snmp").read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith("Udp:"))
    return int(values[names.index("OutDatagrams")])


async def known(agents: Iterable[Agent], what: str, name: str, act: Awaitable[object]) -> float:
    """Milliseconds from when `act` begins until the last of these agents has told the news."""
    told = [agent.saw(TOLD[agent.is_serf][what].format(name)) for agent in agents]
    began = time.monotonic()
    acting = asyncio.ensure_future(act)
    async with asyncio.timeout(PATIENCE):
        last = max(await asyncio.gather(*told))
        await acting
    return 1000 * (last - began)


async def join(agent: Agent, seed: Agent) -> None:
    async with Client(agent.rpc) as client:
        await client.join(seed.address)


async def crash(agent: Agent) -> None:
    agent.process.kill()


async def measure(
    kind: str, size: int, rounds: int, first_kind: str | None = None
) -> dict[str, list[float]]:
    """The times of all rounds; and datagrams and milliseconds of processor time, for each node and
    second, while there is news. first_kind: that of the first agent, if it is another one."""
    found: dict[str, list[float]] = {what: [] for what in NEWS}
    async with AsyncExitStack() as stack:
        network = Network()
        stack.callback(network.close)

        async def start(number: int) -> Agent:
            of_kind = first_kind if first_kind and number == 0 else kind
            agent = Agent(of_kind, number, network.host(number + 1))
            stack.push_async_callback(agent.end)
            await agent.start()
            return agent

        first = await start(0)
        others: list[Agent] = []
        for number in range(1, size):
            others.append(await start(number))
            await known([first], "join", others[-1].name, join(others[-1], first))
        await asyncio.sleep(size / 3)  # until the news of so many joins is old
        client = await stack.enter_async_context(Client(first.rpc))
        agents = [first, *others]
        sent, used = datagrams(), sum(agent.processor_time() for agent in agents)
        began = time.monotonic()
        for number in range(rounds):
            name = f"event-{number:04}."
            act: Callable[[], Awaitable[object]]
            for what, about, act in (
                ("event", name, lambda name=name: client.send_event(name, coalesce=False)),
                ("tags", first.name, lambda name=name: client.set_tags({"round": name})),
            ):
                pace = asyncio.create_task(asyncio.sleep(PACE))
                found[what].append(await known(others, what, about, act()))
                await pace
        node_seconds = size * (time.monotonic() - began)
        found["datagrams"] = [(datagrams() - sent) / node_seconds]
        spent = sum(agent.processor_time() for agent in agents) - used
        found["processor"] = [1000 * spent / node_seconds]
        for number in range(rounds):
            victim = others.pop(0)
            found["crash"].append(
                await known([first, *others], "crash", victim.name, crash(victim))
            )
            newcomer = await start(size + number)
            told = known([first, *others], "join", newcomer.name, join(newcomer, first))
            found["join"].append(await told)
            others.append(newcomer)
    return found


def milliseconds(times: list[float]) -> str:
    return f"{median(times):,.0f} ({max(times):,.0f})"


def row(size: int, kind: str, found: dict[str, list[float]]) -> str:
    cells = [f"{size} x `{kind}`", *(milliseconds(found[what]) for what in NEWS)]
    cells += [f"{found['datagrams'][0]:.1f}", f"{found['processor'][0]:.1f}"]
    return "| " + " | ".join(cells) + " |"


def picture(size: int, pools: dict[str, dict[str, list[float]]]) -> str:
    """Bars of one scale, by which a tenth of a second is as short as it is."""
    width, left, bar, pause = 720, 240, 22, 14
    longest = max(median(found["crash"]) for found in pools.values())
    height = 42 + len(pools) * (bar + pause)
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" '
        'font-family="sans-serif" font-size="14">',
        f'<rect width="{width}" height="{height}" fill="#ffffff"/>',
        f'<text x="8" y="22" font-weight="bold">Kill one of {size} processes: seconds until '
        "all others have it off their lists</text>",
    ]
    for number, (kind, found) in enumerate(pools.items()):
        seconds = median(found["crash"]) / 1000
        top, length = (
            42 + (bar + pause) * number,
            max(2, (width - left - 90) * 1000 * seconds / longest),
        )
        lines += [
            f'<text x="{left - 10}" y="{top + 16}" text-anchor="end">{kind}</text>',
            f'<rect x="{left}" y="{top}" width="{length:.1f}" height="{bar}" '
            f'fill="{"#3b6ea5" if kind == OURS else "#9aa5b1"}"/>',
            f'<text x="{left + length + 8:.1f}" y="{top + 16}">{seconds:.2g} s</text>',
        ]
    return "\n".join([*lines, "</svg>", ""])


def machine() -> str:
    model = (
        Path("/proc/cpuinfo").read_text().partition("model name")[2].split("\n")[0].strip(" \t:")
    )
    return (
        f"Measured on {time.strftime('%Y-%m-%d')}: {model}, {os.cpu_count()} cores, "
        f"Linux {platform.release().split('-')[0]}."
    )


async def main(given: argparse.Namespace) -> None:
    lines = [
        f"| | {' | '.join(NEWS.values())} | datagrams | processor time |",
        "|---" * (3 + len(NEWS)) + "|",
    ]
    drawn = ""
    for size in given.nodes:
        pools = {}
        for kind in COMMANDS:
            pools[kind] = await measure(kind, size, given.rounds)
            lines.append(row(size, kind, pools[kind]))
            print(lines[-1], flush=True)
        if given.mixed:
            found = await measure(SERF, size, given.rounds, OURS)
            print(row(size, f"{SERF}`, one of them `{OURS}", found), flush=True)
        if size == min(given.nodes, key=lambda size: abs(size - 30)):
            drawn = picture(size, pools)
    if given.write:
        PICTURE.write_text(drawn)
        body = "\n\n".join(
            [
                BEGIN,
                machine(),
                "\n".join(lines),
                "![Seconds until all others know of a killed process](pictures/news.svg)",
                END,
            ]
        )
        page = PAGE.read_text()
        PAGE.write_text(page[: page.index(BEGIN)] + body + page[page.index(END) + len(END) :])


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--nodes", type=int, nargs="+", default=[10, 30])
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--mixed", action="store_true", help="also one of ours among Serf's")
    parser.add_argument("--write", action="store_true", help="the page and its picture")
    parser.add_argument("--alone", action="store_true", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.alone:
        asyncio.run(main(given))
    else:
        children.set_import_path()
        command = [
            sys.executable,
            "-m",
            "bench.reports.propagation_times",
            "--alone",
            *sys.argv[1:],
        ]
        os.execvp(ALONE[0], [*ALONE, *command])
