"""README's service on several machines, set up as docs/production.md says, with real web servers.

Each machine is a network namespace behind a firewall that opens only the range of ports. A test
calls steps, such as `machine.reload()`, and checks, such as `site.is_one_pool()`, in any order.
A new fault is a method of `Machine`, and a new check one of `Site`.
"""

import asyncio
import contextlib
import itertools
import json
import os
import shutil
import signal
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

import httpx

import gossip
from tests.interop.lab.cable import not_here
from tests.interop.lab.machines import Machines
from tests.interop.lab.web_server import SECONDS_MAX, web_server
from tests.support.manual import ROOT, block
from tests.support.waiting import until

WORKERS = 2
MODULE = "tests.interop.site_worker"
SERVERS = {
    "uvicorn": f"uvicorn {MODULE}:app --workers {WORKERS} --uds http --no-access-log",
    "gunicorn": f"gunicorn {MODULE}:app --workers {WORKERS} --bind unix:http --preload -k asgi",
}
MERGE_SECONDS = 15
"""Time for all workers to find each other. It is too short for the periodic healing to help."""

FIREWALL = """table inet site {
    chain input {
        type filter hook input priority 0; policy drop;
        iif lo accept
        ct state established,related accept
        meta l4proto { tcp, udp } th dport PORTS accept
    }
}"""


@dataclass(frozen=True)
class Worker:
    """What a worker that serves requests has last reported."""

    pid: int
    name: str
    host: str
    port: int
    alive: list[str]
    known_hosts: list[str]
    problems: list[list[str]]


class Machine:
    """One machine, and its web server.

    Attributes:
        environment: the variables of the server's next start.
        inside: what a command begins with that is to run on this machine.
    """

    def __init__(self, site, name, host):
        self.name, self.host, self.folder = name, host, site.folder / name
        self.environment = dict(site.environment)
        self.server = None
        self._site, self._running = site, contextlib.AsyncExitStack()
        self.folder.mkdir()
        self.inside = site.network.inside(name)
        site.connect(self)

    def nft(self, rules):
        command = [*self.inside, "nft", "--file", "-"]
        subprocess.run(command, input=rules, text=True, check=True)

    def workers(self):
        found = []
        for path in sorted(self.folder.glob("*.worker")):
            with contextlib.suppress(FileNotFoundError):
                found.append(Worker(int(path.stem), **json.loads(path.read_text())))
        return [each for each in found if runs(each.pid)]

    def log(self):
        return (self.folder / "log").read_text()

    async def post(self, path):
        transport = httpx.AsyncHTTPTransport(uds=str(self.folder / "http"), verify=False)
        async with httpx.AsyncClient(transport=transport, timeout=SECONDS_MAX) as client:
            response = await client.post(f"http://site{path}")
        return response.raise_for_status().json()

    @contextlib.asynccontextmanager
    async def replacing(self, workers):
        """At its end, waits until all workers serve, and none of them is one of these."""
        old = {each.pid for each in workers}

        def replaced():
            assert self.server.returncode is None, self.log()
            serving = {each.pid for each in self.workers()}
            return len(serving) == self._site.workers_each and not any(map(runs, old))

        yield
        await until(replaced, SECONDS_MAX, every=0.1)

    # Steps. Each returns when the machine has all its workers again.

    async def start(self):
        async with self.replacing([]):
            await self.launch()

    async def launch(self):
        """Starts the server, and does not wait for its workers."""
        site = self._site
        (self.folder / "http").unlink(missing_ok=True)  # uvicorn leaves it behind when it is killed
        paths, variables = (site.folder, os.environ["PYTHONPATH"], ROOT), self.environment
        server = web_server(
            site.command, self.folder, "", *paths, inside=self.inside, environment=variables
        )
        self.server = await self._running.enter_async_context(server)

    async def reload(self):
        async with self.replacing(self.workers()):
            self.server.send_signal(signal.SIGHUP)

    async def end_worker(self, worker, way):
        async with self.replacing([worker]):
            os.kill(worker.pid, way)

    async def restart(self):
        async with self.replacing(self.workers()):
            self.server.terminate()
            await asyncio.wait_for(self.server.wait(), SECONDS_MAX)
            await self.kill()
            await self.start()

    async def lose_power(self):
        """Nothing tells the other machines that the processes have ended."""
        async with self.replacing(self.workers()):
            self._site.network.cables(self.name, plugged=False)
            await self.kill()
            self._site.network.cables(self.name, plugged=True)
            await self.start()

    async def kill(self):
        """Ends the server and all its workers at once."""
        await self._running.aclose()
        await until(lambda: not self.workers())


class Site:
    """The machines of one service. The first three are its seeds.

    Attributes:
        environment: the variables of machines that are added from now on.
    """

    workers_each = WORKERS

    def __init__(self, command, folder, network, source):
        self.command, self.folder, self.network = command, folder, network
        self.machines = []
        self._pages = itertools.count()
        exports = block("docs/production.md", "GOSSIP_SEEDS=").splitlines()
        self.environment = dict(line.split()[1].split("=") for line in exports)
        self.environment["GOSSIP_KEY_FILE"] = str(folder / "key")
        self.environment["GOSSIP_SEED_WAIT"] = "0"  # most tests start one of the seeds alone
        self.ports = self.environment["GOSSIP_BIND"].rpartition(":")[2]
        (folder / "key").write_text(gossip.encode_key(gossip.generate_key()))
        (folder / "key").chmod(0o600)
        (folder / "views.py").write_text(block("README.md", "handover=views") + source)

    def add_machine(self):
        number = 5 + len(self.machines)
        self.machines.append(Machine(self, f"web{number}", f"10.0.0.{number}"))
        return self.machines[-1]

    def connect(self, machine):
        """Creates the namespace of a new machine; `lab/networks.py` has other networks."""
        self.network.machine(machine.name, lan=machine.host)
        machine.nft(FIREWALL.replace("PORTS", self.ports))

    def workers(self):
        return [worker for machine in self.machines for worker in machine.workers()]

    # Checks.

    async def is_one_pool(self):
        """Each worker soon knows all others, and later no member that has ended."""

        def missing():
            workers = self.workers()
            return any({each.name for each in workers} - {*one.alive} for one in workers)

        def extra():
            workers = self.workers()
            return any(len(each.alive) != len(workers) for each in workers)

        try:
            await until(lambda: not missing(), MERGE_SECONDS, every=0.1)
            await until(lambda: not missing() and not extra(), SECONDS_MAX, every=0.1)
        except TimeoutError:
            raise AssertionError(f"not one pool: {self.workers()}") from None

    async def counts_right(self):
        """New pages are counted once, whichever machines get the requests."""
        running = [each for each in self.machines if each.workers()]
        for page in itertools.islice(self._pages, 2 * len(self.workers())):
            counts = [await each.post(f"/views/{page}") for each in running]
            assert counts == [*range(1, len(running) + 1)], f"page {page}: {counts}"


@contextlib.asynccontextmanager
async def site_with(command, source="", kind=Site):
    """Yields a `Site` without machines. `source` is appended to README's program."""
    if shutil.which("nft") is None:
        not_here("the firewalls need nft")
    with tempfile.TemporaryDirectory() as folder, Machines() as network:
        site = kind(command, Path(folder), network, source)
        try:
            yield site
        except Exception as error:
            for machine in (each for each in site.machines if each.server):
                error.add_note(f"The log of {machine.name} ends:\n{machine.log()[-3000:]}")
            raise
        finally:
            for machine in site.machines:
                await machine.kill()


def runs(pid):
    return os.path.exists(f"/proc/{pid}/cwd")  # a zombie has no working directory
