"""Workers that can be killed and frozen, an agent that can restart, and what each view says."""

import asyncio
import json
import signal
import time
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass

from click.testing import CliRunner

from gossip import rpc
from gossip._admin import limits
from gossip._admin.workers import runs_app
from gossip.catalog import Services
from gossip.cli.main import main
from gossip.servers.http import Server, ui_data, ui_reports
from tests.support.catalog_nodes import node, services
from tests.support.nodes import own_loopback
from tests.support.page_data import Page
from tests.support.processes import worker_process
from tests.support.waiting import until

SETTINGS = {
    "probe_interval": 0.5,
    "probe_timeout": 0.4,
    "gossip_interval": 0.05,
    "suspicion_mult": 3,
    "suspicion_max_timeout_mult": 1,
    "awareness_max_multiplier": 1,
    "leave_propagate_delay": 0.1,
}
SECONDS_MAX = 60


@dataclass(eq=False)
class Process:
    app: str
    name: str
    child: object


class Site:
    """One machine. `witness` is a member without apps that runs all the time, or None."""

    def __init__(self, stack, witness):
        self._stack, self._agent_stack = stack, AsyncExitStack()
        self.witness, self.workers = witness, []
        self.agent = self.rpc = None

    @property
    def node(self):
        return self.agent.services.node

    async def start_agent(self):
        """Stops the running one first. The new one has nothing of it."""
        await self.stop_agent()
        enter = self._agent_stack.enter_async_context
        seeds = [str(self.witness.node.address)] if self.witness else []
        own = await enter(node("agent", bind=f"{own_loopback()}:7900", seeds=seeds, **SETTINGS))
        self.agent = await enter(Server(await enter(Services(own)), f"{own_loopback()}:8500"))
        self.rpc = await enter(rpc.Server(own, "127.0.0.1:0", desk=self.agent.page._admin))

    async def stop_agent(self):
        await self._agent_stack.aclose()

    async def start(self, app, ports="7946-7977"):
        """Its name has its port, as that of a web worker does."""
        settings = {"bind": f"{own_loopback()}:{ports}", "seeds": [str(self.node.address)]}
        started = worker_process(app, **settings, **SETTINGS)
        child, name = await self._stack.enter_async_context(started)
        self.workers.append(worker := Process(app, name, child))
        await self._until_all(name, lambda it: it.status == "alive" and runs_app(it, app))
        return worker

    async def stop(self, worker):
        self.workers.remove(worker)
        worker.child.stdin.close()
        await asyncio.to_thread(worker.child.wait)
        await self._until_all(worker.name, lambda it: it.status == "left")

    async def kill(self, *workers):
        for each in workers:
            self.workers.remove(each)
            each.child.kill()
        for each in workers:
            await self._until_all(each.name, lambda it: it.status == "failed")

    async def freeze(self, *workers):
        for each in workers:
            each.child.send_signal(signal.SIGSTOP)
        for each in workers:
            await self._until_all(each.name, lambda it: it.status == "failed")

    async def thaw(self, worker):
        worker.child.send_signal(signal.SIGCONT)
        await self._until_all(worker.name, lambda it: it.status == "alive")

    async def _until_all(self, name, such):
        for each in self.node, *([self.witness.node] if self.witness else ()):
            await until(lambda at=each: at.member(name) and such(at.member(name)), SECONDS_MAX)

    async def verdict(self):
        """The page's, after a new look."""
        began, page = time.time(), Page(self.agent)
        return await page.value("verdict", such=lambda it: (it["checked_at"] or 0) > began)

    async def run(self, *arguments):
        """Returns a command's exit code, and its JSON if it has printed any."""
        invoke = CliRunner(catch_exceptions=False).invoke
        defaults = {"doctor": {"rpc_addr": f"{own_loopback()}:1"}}
        arguments = *arguments, "--format=json"
        done = await asyncio.to_thread(invoke, main, arguments, default_map=defaults)
        return done.exit_code, json.loads(done.stdout or "{}")

    async def doctor(self):
        return await self.run("doctor", f"--rpc-addr={self.rpc.address}")

    async def rows(self):
        """The status and the PID of each app's workers: on the page, and in `gossip app`."""
        began = time.time()
        page = await Page(self.agent).value("apps", such=lambda it: it["at"] > began)
        _, command = await self.run("app", "--timeout=2")
        return [
            {
                app["name"]: sorted((it["status"], it["name"], it["pid"]) for it in app["workers"])
                for app in each.get("apps", ())
            }
            for each in (page, command)
        ]


@asynccontextmanager
async def site(monkeypatch, *, has_witness=True):
    monkeypatch.setattr(limits, "QUERY_SECONDS", 2.0)
    monkeypatch.setattr(limits, "PING_SECONDS", 0.3)
    monkeypatch.setattr(ui_reports, "DOCTOR_SECONDS", 0.5)
    monkeypatch.setattr(ui_data, "SYNC_SECONDS", 0.5)
    monkeypatch.setenv("GOSSIP_BIND", f"{own_loopback()}:7900")
    for name in "GOSSIP_RPC_ADDR", "SERF_RPC_ADDR", "GOSSIP_KEY", "GOSSIP_KEY_FILE", "GOSSIP_LABEL":
        monkeypatch.delenv(name, raising=False)
    async with AsyncExitStack() as stack:
        witness = services("witness", bind=f"{own_loopback(1)}:0", **SETTINGS)
        found = Site(stack, await stack.enter_async_context(witness) if has_witness else None)
        try:
            await found.start_agent()
            yield found
        finally:
            await found.stop_agent()
