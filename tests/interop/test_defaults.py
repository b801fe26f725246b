"""With only a label, a key, `GOSSIP_BIND` and seeds, deploys lose no count and get none wrong."""

import asyncio
import itertools
from collections import Counter

import httpx
import pytest

from tests.interop.lab.site import SERVERS, WORKERS, site_with
from tests.interop.lab.web_server import SECONDS_MAX
from tests.support.processes import need
from tests.support.waiting import fault_lasts, until

DJANGO = "tests.interop.django_views"
COMMANDS = {
    "uvicorn": SERVERS["uvicorn"],
    "django": f"gunicorn {DJANGO}:application --workers {WORKERS} --bind unix:http",
}
CLIENTS = 4
PAGES = 40
SLOW_SECONDS = 25
"""Longer than a node's join takes to give up, and shorter than an app's wait for its pool."""


class Load:
    """Clients that count pages at all machines in turn, and check each count.

    Attributes:
        machines: those that get requests, as from a load balancer.
    """

    def __init__(self, machines):
        self.machines, self.counts, self.unread = [*machines], Counter(), 0
        self._running, self._is_over = Counter(), False
        self._clients = [asyncio.create_task(self._client(each)) for each in range(CLIENTS)]

    async def _client(self, first):
        pages = itertools.cycle(range(first, PAGES, CLIENTS))
        while not self._is_over:
            page = next(pages)
            machine = self.machines[self.counts[page] % len(self.machines)]
            self._running[machine] += 1
            try:
                count = await machine.post(f"/views/page-{page}")
            except (httpx.RemoteProtocolError, httpx.ReadError, httpx.WriteError):
                # A stopping worker of uvicorn closes a connection that it has not read from yet. If
                # it had counted the request, the next count would be too high.
                self.unread += 1
            else:
                self.counts[page] += 1
                assert count == self.counts[page], f"page {page} at {machine.name}"
            finally:
                self._running[machine] -= 1
            await fault_lasts(0.01)

    async def go_on(self):
        """Returns when each machine has answered for each page again."""
        goal = {page: self.counts[page] + len(self.machines) + 1 for page in range(PAGES)}

        def is_reached():
            for client in self._clients:
                if client.done():
                    client.result()
            return all(self.counts[page] >= goal[page] for page in goal)

        await until(is_reached, SECONDS_MAX, every=0.05)

    async def replace(self, old, new):
        """As a platform does: the old machine stops as soon as the new one serves."""
        await new.start()
        self.machines[self.machines.index(old)] = new
        await until(lambda: not self._running[old], SECONDS_MAX)
        old.server.terminate()
        await asyncio.wait_for(old.server.wait(), SECONDS_MAX)
        await self.go_on()

    async def end(self):
        self._is_over = True
        await asyncio.gather(*self._clients)


@pytest.mark.cell(processes=9, seconds=100)
@pytest.mark.parametrize("server", COMMANDS)
async def test_a_reload_a_replaced_machine_and_a_slow_seed_keep_all_counts(server):
    need(server)
    async with site_with(COMMANDS[server]) as site:
        del site.environment["GOSSIP_SEED_WAIT"]
        site.environment["GOSSIP_LABEL"] = "shop"
        assert {*site.environment} == {
            f"GOSSIP_{x}" for x in ("LABEL", "KEY_FILE", "BIND", "SEEDS")
        }
        first, second, third, late = (site.add_machine() for _ in range(4))
        await asyncio.gather(first.start(), second.start())
        load = Load([first, second])
        try:
            await load.go_on()
            await first.reload()
            await load.go_on()
            await asyncio.gather(first.reload(), second.reload())
            await load.go_on()

            await load.replace(first, third)

            site.network.cables(late.name, plugged=False)
            plug = asyncio.get_running_loop().call_later(
                SLOW_SECONDS, lambda: site.network.cables(late.name, plugged=True)
            )
            try:
                await load.replace(second, late)
            finally:
                plug.cancel()
        finally:
            await load.end()
        print(f"{load.counts.total()} right counts, {load.unread} unread requests")
        assert "its start waits up to 45 s" in late.log()
        for machine in site.machines:
            assert "Traceback" not in machine.log()
