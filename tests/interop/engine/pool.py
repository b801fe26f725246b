"""Members of a pool, each a process with a node and a Raft engine of its own."""

from __future__ import annotations

import asyncio
import json
import os
import re
import signal
import sys
import tempfile
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import gossip
from tests.interop.engine import node
from tests.interop.lab.addresses import Network
from tests.interop.lab.child import Child
from tests.interop.lab.releases import site_of

ROOT = Path(__file__).resolve().parents[3]
PACKAGES = Path(gossip.__file__).parents[1]  # the nodes see what this does
ENGINE = ROOT / "engine"
SITE = ROOT / "build/engine/site"
KEY = bytes(range(32)).hex()
WITHIN = 60.0  # a busy machine may hold an election for seconds

_ELECTED = re.compile(r'election won term="?(\d+)')


def engine_site(release: str | None) -> Path:
    """Where the engine of a release is; None stands for the checkout."""
    return SITE.with_name(release) if release else SITE


class Member(Child):
    """A process with a node and its engine."""

    def __init__(
        self,
        name: str,
        host: str,
        directory: Path,
        inside: Sequence[str] = (),
        site: Path | None = None,
        release: str | None = None,
        **settings: Any,
    ) -> None:
        super().__init__(name)
        self.host = host
        self.directory = Path(directory)
        self.inside = inside  # a command that leads into another network, or to another disk
        self.site = site or engine_site(release)  # where its engine is
        self.packages = site_of(release) if release else PACKAGES
        self.settings = {"name": name, "bind": f"{host}:7946", "key": KEY, "driver": "thread"}
        self.settings |= {"directory": str(directory), **settings}

    async def start(self) -> None:
        path = f"PYTHONPATH={self.site}:{self.packages}"
        await self.begin(
            [*self.inside, "env", path, sys.executable, str(node.__file__)], self._started
        )

    async def _started(self) -> None:
        self.write(json.dumps(self.settings).encode())
        await self.saw("started", WITHIN)

    async def status(self, check: Callable[[dict[str, Any]], object]) -> dict[str, Any]:
        """Waits until the engine says of the group what is wanted; gives what it said last."""

        def wanted() -> dict[str, Any] | None:
            told = [event.fields for event in self.events if event.kind == "status"]
            return told[-1] if told and check(told[-1]) else None

        return await self.until("another status", WITHIN, wanted)

    async def engine(self) -> int:
        """The process id of its engine."""
        process: int = (await self.status(lambda status: status["process"]))["process"]
        return process

    async def stop(self) -> None:
        """An orderly shutdown."""
        self.write(b'{"do": "shutdown"}')
        assert await self.ended(2 * WITHIN) == 0
        await self.close()

    async def crash(self) -> None:
        """Kills the engine, and then the process, so that neither can say goodbye."""
        os.kill(await self.engine(), signal.SIGKILL)
        self.kill()

    def elections(self) -> list[int]:
        """The terms in which its engine was elected."""
        return [int(found[1]) for line in self.log if (found := _ELECTED.search(line))]


class Pool:
    """Members in one pool; the first three addresses are everybody's seeds."""

    def __init__(self, network: Network, folder: Path) -> None:
        self.network = network
        self.folder = folder
        self.members: dict[str, Member] = {}
        self.all: list[Member] = []  # those that are gone, too

    def place(self, number: int) -> Path:
        return self.folder / f"ctl-{number}"

    async def start(self, number: int, **settings: Any) -> Member:
        name, host = f"ctl-{number}", self.network.host(settings.pop("host", number))
        settings.setdefault("directory", self.place(number))
        seeds = [self.network.host(n) for n in range(1, 4) if self.network.host(n) != host]
        member = Member(name, host, **{"seeds": seeds, **settings})
        if name in self.members:
            await self.members[name].close()
        self.all.append(member)
        await member.start()
        self.members[name] = member
        return member

    async def led(self) -> Member:
        """The member whose engine leads."""
        any_of_them = next(iter(self.members.values()))
        status = await any_of_them.status(lambda s: s["leader"] in self.members)
        return self.members[status["leader"]]

    def check_elections(self) -> int:
        """No term had two leaders. Returns how many there were."""
        terms = [(term, member.name) for member in self.all for term in member.elections()]
        leaders = dict(terms)
        assert len(leaders) == len(set(terms)), sorted(terms)
        return len(leaders)


@asynccontextmanager
async def pool(size: int, **settings: Any) -> AsyncIterator[Pool]:
    async with AsyncExitStack() as stack:
        network = Network()
        stack.callback(network.close)
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        made = Pool(network, Path(folder))
        try:
            await asyncio.gather(*(made.start(n + 1, **settings) for n in range(size)))
            yield made
        except BaseException:
            for member in made.members.values():
                print(member.report())
            raise
        finally:
            await asyncio.gather(*(member.close() for member in made.members.values()))


async def gone(process: int) -> None:
    """Waits for the end of a process that is not ours."""
    with suppress(ProcessLookupError):
        end = os.pidfd_open(process)
        loop, ended = asyncio.get_running_loop(), asyncio.Event()
        loop.add_reader(end, ended.set)
        try:
            await asyncio.wait_for(ended.wait(), WITHIN)
        finally:
            loop.remove_reader(end)
            os.close(end)


async def go_test(*options: str, **settings: str) -> None:
    """Runs the engine's own tests."""
    go = await asyncio.create_subprocess_exec(
        *("go", "test", "-buildvcs=false", "-trimpath", *options, "."),
        cwd=ENGINE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        env={**os.environ, "CGO_ENABLED": "0", **settings},
    )
    said, _ = await go.communicate()
    assert go.returncode == 0, said.decode()
