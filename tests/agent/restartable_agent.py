"""An in-process agent that reads a configuration file, and can be reloaded and restarted."""

from __future__ import annotations

import asyncio
import json
import signal

from gossip.agent import lifecycle
from gossip.agent.config.merge_sources import load_settings
from tests.support import wan_agents
from tests.support.nodes import SERF

FLAGS = SERF | {"serve": False, "http": "127.0.0.1:0"}


class RestartableAgent(wan_agents.Agent):
    def __init__(self, folder, name="a", **settings):
        self._file, self._flags = folder / f"{name}.toml", FLAGS | {"name": name}
        self.configure(**settings)

    def configure(self, **settings):
        """Replaces the whole file."""
        lines = (f"{name} = {json.dumps(value, default=str)}" for name, value in settings.items())
        self._file.write_text("\n".join(["# settings", *lines]))

    async def __aenter__(self):
        self._agent = lifecycle.Agent(
            lambda: load_settings(self._flags, [str(self._file)], environment={}), reloads=True
        )
        started = asyncio.get_running_loop().create_future()
        self._task = asyncio.create_task(
            self._agent.run(lambda *_: started.done() or started.set_result(None))
        )
        await next(asyncio.as_completed([started, self._task]))
        super().__init__(self._agent.context)
        return self

    async def __aexit__(self, *_):
        self._agent.stop(signal.SIGQUIT)
        await self._task

    async def reload(self):
        await self._agent.reload()
        assert self.context.reloaded

    async def restart(self):
        await self.__aexit__()
        await self.__aenter__()

    async def now_and_after_reload_and_restart(self):
        yield "now"
        await self.reload()
        yield "after a reload"
        await self.restart()
        yield "after a restart"

    def address(self, server):
        return self.context.servers[server].address

    async def status(self, token, path="agent/self"):
        return (await self.ask(path, X_Consul_Token=token)).status
