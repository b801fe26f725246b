"""The agents of one side, which carry out steps with their own IDs and indexes."""

import json
import re
from contextlib import AsyncExitStack, asynccontextmanager
from tempfile import TemporaryDirectory

from tests.support.waiting import fault_lasts

from .agents import Reply
from .steps import AGENTS, EXTERNAL_NODES

UNKNOWN_ID = "00000000-0000-0000-0000-000000000001"
PLACEHOLDER = re.compile(r"<(\w+) ?(.*?)>")


@asynccontextmanager
async def running_pool(kind, network, options):
    """Both pools must use the same network, because responses contain their addresses."""
    async with AsyncExitStack() as stack:
        agents = {}
        for number, name in enumerate(AGENTS, 1):
            folder = stack.enter_context(TemporaryDirectory())
            agent = kind(name, network.host(number), network.host(1), folder, options)
            agents[name] = await stack.enter_async_context(agent)
            await agent.start()
        yield Pool(agents)


class Pool:
    """aliases: for each session's ID, a name that is the same in both pools."""

    def __init__(self, agents):
        self.agents = agents
        self.aliases = {}
        self._first = agents[AGENTS[0]]
        self._run = 0
        self._sessions = {}
        self._remembered = {}

    async def reset(self):
        """Deletes all data, which is much quicker than starting new agents."""
        for agent in self.agents.values():
            for kind in "service", "check":
                for id in (await agent.get(f"agent/{kind}s")).body:
                    await agent.request("PUT", f"agent/{kind}/deregister/{id}")
        first = self._first
        for node in *EXTERNAL_NODES, *map(str.upper, EXTERNAL_NODES):
            await first.request("PUT", "catalog/deregister", json.dumps({"Node": node}))
        for session in (await first.get("session/list")).body:
            await first.request("PUT", f"session/destroy/{session['ID']}")
        for entry in (await first.get("config/service-intentions")).body:
            await first.request("DELETE", f"config/service-intentions/{entry['Name']}")
        await first.request("DELETE", "kv/?recurse")
        self._run += 1
        for each in self.aliases, self._sessions, self._remembered:
            each.clear()

    async def get(self, read, query="", **more):
        """Agents ignore `run`. It keeps a stale cached response from failing later replays."""
        query = f"run={self._run}&{query}".rstrip("&")
        return await self.agents[read.agent].get(await self._fill(read.path), query, **more)

    async def apply(self, step):
        match step.method:
            case "REMEMBER":
                self._remembered[step.path] = await self._value("index", step.path)
            case "WAIT":
                await fault_lasts(float(step.path))
            case "RESTART":
                await self.agents[step.agent].restart()
                for agent in self.agents.values():
                    await agent.ready()
            case _:
                return await self._request(step)
        return Reply(200)

    async def _request(self, step):
        body = json.dumps(step.body) if isinstance(step.body, dict | list) else step.body or ""
        path = await self._fill(step.path)
        reply = await self.agents[step.agent].request(step.method, path, await self._fill(body))
        if path == "session/create" and reply.status == 200:
            self._sessions[step.body["Name"]] = reply.body["ID"]
            self.aliases[reply.body["ID"]] = f"session {len(self.aliases)}"
        return reply

    async def _fill(self, text):
        for found in PLACEHOLDER.finditer(text):
            value = await self._value(*found.groups())
            text = text.replace(f'"{found[0]}"', json.dumps(value)).replace(found[0], str(value))
        return text

    async def _value(self, placeholder, argument):
        match placeholder:
            case "run":
                return f"r{self._run}"
            case "long":
                return "more than a packet " * 90
            case "session":
                return self._sessions.get(argument, UNKNOWN_ID)
            case "remembered":
                return self._remembered.get(argument, 1)
            case "index":
                found = await self._first.get(f"kv/r{self._run}/{argument}")
                return found.body[0]["ModifyIndex"] if found.status == 200 else 0
            case "intention":
                query = "source={}&destination={}".format(*argument.split())
                found = await self._first.get("connect/intentions/exact", query)
                return found.body["ID"] if found.status == 200 else UNKNOWN_ID
        raise ValueError(f"there is no placeholder <{placeholder}>")
