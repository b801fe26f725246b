"""The processes of both kinds of agent, and HTTP requests to them."""

import json
import signal
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import aiohttp
from yarl import URL

from tests.interop.engine.pool import ROOT, WITHIN
from tests.interop.lab.agent import GOSSIP
from tests.interop.lab.process import Process
from tests.support.waiting import until

CONSUL = ROOT / "build/consul/consul"


class Reply(NamedTuple):
    status: int
    body: object = None
    index: int = 0


class Agent(Process):
    """seed: the address of the first agent, which is the only Raft voter."""

    def __init__(self, name, host, seed, folder, options):
        super().__init__(name)
        self.host = host
        self.seed = seed
        self.folder = folder
        self.options = options

    async def __aenter__(self):
        self._client = aiohttp.ClientSession(skip_auto_headers=["Accept-Encoding"])
        return self

    async def __aexit__(self, kind, error, traceback):
        await self._client.close()
        await self.close()
        if isinstance(error, Exception):
            error.add_note(self.report())

    async def start(self):
        await self.begin(self.command(), self.ready)

    async def ready(self):
        async def serves():
            with suppress(aiohttp.ClientConnectionError):
                has_keys = (await self.get("kv/missing")).status == 404
                node = await self.get(f"health/node/{self.name}")
                return has_keys and node.status == 200 and node.body

        await until(serves, 2 * WITHIN, every=0.2)

    async def restart(self):
        """Restarts without leaving the pool."""
        self.signal(self.restart_signal)
        await self.ended(WITHIN)
        await self.close()
        await self.start()

    async def request(self, method, path, body=None, seconds=WITHIN):
        url = URL(f"http://{self.host}:{self.http_port}/v1/{path}", encoded=True)
        timeout = aiohttp.ClientTimeout(seconds)
        async with self._client.request(method, url, data=body, timeout=timeout) as response:
            text = await response.text()
        is_json = text and response.content_type == "application/json"
        index = int(response.headers.get("X-Consul-Index", 0))
        return Reply(response.status, json.loads(text) if is_json else text, index)

    async def get(self, path, query="", seconds=WITHIN):
        if query:
            path += ("&" if "?" in path else "?") + query
        return await self.request("GET", path, seconds=seconds)


class GossipAgent(Agent):
    http_port = 8500
    dns_port = 8600
    restart_signal = signal.SIGQUIT

    def command(self):
        program = GOSSIP
        if self.options.plant:
            planted = Path(__file__).with_name("planted.py")
            program = [*GOSSIP[: GOSSIP.index("-m")], "-P", planted, self.options.plant]
        words = [*program, "agent", f"--name={self.name}", f"--bind={self.host}:7946"]
        words += [f"--http={self.host}:{self.http_port}", f"--dns={self.host}:{self.dns_port}"]
        words += ["--serve=off", f"--data-dir={self.folder}/data"]
        if self.host != self.seed:
            words += [f"--join={self.seed}:7946"]
        if self.options.raft:
            words += [f"--raft={self.folder}/raft", "--raft-expect=1"]
        if self.options.truncate:
            words += ["--dns-enable-truncate"]
        return words


class ConsulAgent(Agent):
    http_port = 18500
    dns_port = 18600
    restart_signal = signal.SIGKILL

    async def request(self, method, path, body=None, seconds=WITHIN):
        """Denies a call without a rule, as our agent does. This Consul needs ACLs for that."""
        reply = await super().request(method, path, body, seconds)
        if path.startswith("connect/intentions/check") and reply.body == {"Allowed": True}:
            source, name = (URL(path).query[each] for each in ("source", "destination"))
            rules = await self.get("connect/intentions/match", f"by=destination&name={name}")
            has_rule = any(rule["SourceName"] in (source, "*") for rule in rules.body[name] or ())
            return reply._replace(body={"Allowed": has_rule})
        return reply

    def command(self):
        settings = (
            "disable_update_check = true",
            f"dns_config {{ enable_truncate = {json.dumps(self.options.truncate)} }}",
            f"ports {{ http = {self.http_port}, dns = {self.dns_port}, grpc_tls = -1 }}",
            "performance { raft_multiplier = 1 }",
            "gossip_lan { suspicion_mult = 60 }",  # so that a restart is no failure
        )
        role = ["-server", "-bootstrap"] if self.host == self.seed else [f"-retry-join={self.seed}"]
        words = [CONSUL, "agent", f"-node={self.name}", f"-data-dir={self.folder}", *role]
        words += [f"-bind={self.host}", f"-client={self.host}"]
        return words + [f"-hcl={each}" for each in settings]
