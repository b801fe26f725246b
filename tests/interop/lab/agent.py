"""`gossip agent` as a process of its own, which serves HTTP at port 8500 of its address."""

import signal
import sys

import gossip
from tests.interop.engine.pool import PACKAGES, SITE, WITHIN
from tests.interop.lab.process import Process
from tests.support.http_client import ask

GOSSIP = ["env", f"PYTHONPATH={SITE}:{PACKAGES}", sys.executable, "-m", "gossip"]


class Agent(Process):
    def __init__(self, name, host, folder, *options):
        super().__init__(name)
        self.folder = folder / name
        self.address = gossip.Address(host, 8500)
        places = {"bind": f"{host}:7946", "http": self.address, "rpc-addr": host}
        self.options = [f"--{name}={value}" for name, value in places.items()]
        self.options += [f"--name={name}", f"--data-dir={self.folder / 'data'}", *options]

    async def start(self, *before, site=None):
        """before: what its command begins with. site: the build of a release."""
        self.log.clear()
        self._silent = False
        other = "env", f"PYTHONPATH={site}", sys.executable, "-P", "-m", "gossip"
        await self.begin(
            [*before, *(other if site else GOSSIP), "agent", *self.options], self.started
        )

    async def started(self):
        await self.until(
            "a start", WITHIN, lambda: any(" started " in line for line in self.log) or None
        )

    async def stop(self):
        self.signal(signal.SIGTERM)
        await self.ended(WITHIN)
        await self.close()

    async def says(self, path, body=None):
        """Asks until there is a leader."""
        while (reply := await ask(self.address, path, body)).status != 200:
            assert "No cluster leader" in reply.text
        return reply
