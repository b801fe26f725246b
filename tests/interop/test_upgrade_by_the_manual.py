"""Three machines with agents, Raft and web workers are upgraded and rolled back under load.

The steps are those of docs/upgrading.md, without the pause after each agent's restart. As with pip,
a release replaces the files of the one that still runs.
"""

import asyncio
import base64
import contextlib
import os
import signal
import sys
import tempfile
from itertools import count, cycle
from pathlib import Path

import pytest

import gossip
from tests.interop.engine.pool import engine_site
from tests.interop.lab.addresses import Network
from tests.interop.lab.agent import Agent
from tests.interop.lab.releases import KEY, last_release, site_of
from tests.interop.lab.web_server import SECONDS_MAX, web_server
from tests.support.http_client import ask
from tests.support.waiting import repeat, until

MACHINES = 3
WORKERS = 2
PAGES = 20
LIMIT = 100
SERVER = f"uvicorn views:app --host HOST --workers {WORKERS} --no-access-log"
PROGRAM = f"""
from fastapi import FastAPI

import gossip
from gossip.contrib.fastapi import lifespan

site = gossip.App("site")
app = FastAPI(lifespan=lifespan(gossip.Node, site))
logins = site.limit("logins", {LIMIT}, per=86400 * 30)
views = gossip.Entries[str, int]()

@site.function(handover=views)
async def count(page: str) -> int:
    views[page] = views.get(page, 0) + 1
    return views[page]

@site.every(1)
async def report(slot) -> None:
    with open("../slots", "a") as file:
        print(int(slot.timestamp()), file=file)

@app.put("/views/{{page}}")
async def view(page: str) -> int:
    return await count.at_owner(page)

@app.put("/logins/{{user}}")
async def login(user: str) -> int:
    return (await logins.take(user)).remaining
"""


async def wait(condition):
    return await until(condition, SECONDS_MAX, every=0.1)


class Machine:
    def __init__(self, folder, number, network):
        self.host = network.host(number)
        options = [f"--raft={folder}/m{number}/raft", f"--dns={self.host}:8600"]
        options.append(f"--agent-grace={SECONDS_MAX}")  # a busy machine restarts it slowly
        self.agent = Agent(f"m{number}", self.host, folder, *options)
        self.folder = self.agent.folder
        self.folder.mkdir()
        (self.folder / "views.py").write_text(PROGRAM)
        self.path = f"{self.folder}/engine:{self.folder}/library"
        seeds = ",".join(network.host(each + 1) for each in range(MACHINES))
        key = base64.b64encode(bytes.fromhex(KEY)).decode()
        self.for_agent = {"GOSSIP_KEY": key, "GOSSIP_SEEDS": seeds}
        self.variables = self.for_agent | {
            "GOSSIP_BIND": f"{self.host} or free",
            "GOSSIP_STORE": f"{folder}/store",
            "GOSSIP_RPC_ADDR": self.host,
            "GOSSIP_HTTP_ADDR": str(self.agent.address),
            "PYTHONPATH": self.path,
        }
        self.agent_log = []

    def install(self, release):
        for name, site in ("engine", engine_site(release)), ("library", site_of(release)):
            (self.folder / "next").symlink_to(site)
            (self.folder / "next").replace(self.folder / name)

    async def gossip(self, command):
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "gossip", *command.split()),
            cwd=self.folder,
            env=os.environ | self.variables,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        output, _ = await process.communicate()
        assert process.returncode == 0, output.decode()

    async def start_agent(self):
        variables = (f"{name}={value}" for name, value in self.for_agent.items())
        await self.agent.start("env", *variables, site=self.path)

    async def restart_agent(self):
        self.agent.signal(signal.SIGQUIT)  # as examples/systemd does
        assert await self.agent.ended(SECONDS_MAX) == 0
        await self.agent.close()
        self.agent_log += self.agent.log
        await self.start_agent()

    async def start_server(self, stack):
        server = web_server(SERVER, self.folder, self.host, environment=self.variables)
        self.server = await stack.enter_async_context(server)
        await wait(lambda: self.log.count("startup complete") == WORKERS)

    async def reload_server(self):
        goal = self.log.count("Finished server process") + WORKERS
        self.server.send_signal(signal.SIGHUP)
        await wait(lambda: self.log.count("Finished server process") == goal)
        await wait(lambda: self.log.count("startup complete") == goal + WORKERS)

    @property
    def log(self):
        return (self.folder / "log").read_text()

    async def put(self, path):
        while True:
            # A stopping worker of uvicorn closes a connection that it has not read from yet. If it
            # had counted the request, the next count would be too high.
            with contextlib.suppress(ConnectionError, IndexError):
                reply = await ask(gossip.Address(self.host, 8000), path, b"")
                assert reply.status == 200, reply.text
                return reply.json


class Load:
    """Counts pages and writes keys, at one machine after another."""

    def __init__(self, machines):
        self._machines = machines
        self._numbers = count()
        self._agents = cycle(each.agent for each in machines)
        self._end = asyncio.Future()
        self.views = 0
        self.keys = set()
        self.clients = [
            asyncio.create_task(repeat(each, until=self._end, every=0.05))
            for each in (self._view, self._write)
        ]

    async def _view(self):
        earlier, page = divmod(self.views, PAGES)
        machine = self._machines[self.views % MACHINES]
        assert await machine.put(f"/views/{page}") == earlier + 1
        self.views += 1

    async def _write(self):
        key = f"load/{next(self._numbers)}"
        with contextlib.suppress(ConnectionError, IndexError):  # the agent restarts
            if (await ask(next(self._agents).address, f"kv/{key}", b"1")).status == 200:
                self.keys.add(key)

    async def go_on(self):
        views = self.views + PAGES
        keys = len(self.keys) + PAGES

        def has_gone_on():
            for client in self.clients:
                if client.done():
                    client.result()
            return self.views >= views and len(self.keys) >= keys

        await wait(has_gone_on)

    async def end(self):
        self._end.set_result(None)
        await asyncio.gather(*self.clients)


@pytest.mark.cell(MACHINES * (WORKERS + 3), seconds=60)
@last_release
async def test_a_site_with_agents_is_upgraded_and_rolled_back_and_loses_nothing(release):
    async with contextlib.AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        network = stack.enter_context(contextlib.closing(Network()))
        machines = [Machine(folder, each + 1, network) for each in range(MACHINES)]
        first = machines[0]
        for machine in machines:
            machine.install(release)
            stack.push(lambda _, error, __, it=machine.agent: error and error.add_note(it.report()))
            stack.push_async_callback(machine.agent.close)
        await asyncio.gather(*(each.start_agent() for each in machines))
        for machine in machines:
            await machine.start_server(stack)
        await first.agent.says("agent/service/register", {"Name": "db", "Check": {"TTL": "1h"}})
        await first.agent.says("agent/check/pass/service:db", b"")
        session = (await first.agent.says("session/create", {})).json["ID"]
        assert (await first.agent.says(f"kv/leader?acquire={session}", b"m1")).json is True
        load = Load(machines)
        for client in load.clients:
            stack.callback(client.cancel)
        logins = count(1)

        async def check(machine):
            await load.go_on()
            remaining = LIMIT - next(logins)
            for user in range(PAGES):
                assert await machine.put(f"/logins/{user}") == remaining
            keys = {*load.keys}
            assert keys <= {*(await machine.agent.says("kv/load/?keys")).json}
            assert (await machine.agent.says("kv/leader")).json[0]["Session"] == session
            assert len((await machine.agent.says("health/service/db?passing")).json) == 1

        await check(first)
        await first.gossip(f"store backup {folder}/backup")
        await first.gossip(f"snapshot save {folder}/snapshot")
        for version in None, release:
            for machine in machines:
                machine.install(version)
                await machine.restart_agent()
                await check(machine)
                await machine.reload_server()
                await check(machine)
                await machine.gossip("doctor")
        await load.end()

        slots = sorted(map(int, (folder / "slots").read_text().split()))
        assert slots == [*range(slots[0], slots[-1] + 1)]
        for machine in machines:
            log = "\n".join([machine.log, *machine.agent_log, *machine.agent.log])
            assert "Traceback" not in log, log
