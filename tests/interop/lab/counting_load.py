"""Requests for README's service on the machines of `site.py`."""

import asyncio
import itertools
from collections import Counter

import httpx

from tests.interop.lab.web_server import SECONDS_MAX
from tests.support.waiting import fault_lasts, until

CLIENTS = 4
PAGES = 40


class Load:
    """Clients that count pages at all machines in turn, and check each count.

    Attributes:
        machines: those that get requests, as from a load balancer.
        expects_errors: a request may get an error, and must then not be counted.
        errors: how many have got one.
    """

    def __init__(self, machines):
        self.machines, self.counts, self.unread = [*machines], Counter(), 0
        self.expects_errors = False
        self.errors = 0
        self._running, self._is_over = Counter(), False
        self._clients = [asyncio.create_task(self._client(each)) for each in range(CLIENTS)]

    async def _client(self, first):
        pages = itertools.cycle(range(first, PAGES, CLIENTS))
        while not self._is_over:
            page = next(pages)
            machine = self.machines[self.counts[page] % len(self.machines)]
            self._running[machine] += 1
            may_fail = self.expects_errors
            try:
                count = await machine.post(f"/views/page-{page}")
            except (httpx.RemoteProtocolError, httpx.ReadError, httpx.WriteError):
                # A stopping worker of uvicorn closes a connection that it has not read from yet. If
                # it had counted the request, the next count would be too high.
                self.unread += 1
            except httpx.HTTPStatusError:
                if not (may_fail or self.expects_errors):
                    raise
                self.errors += 1
            else:
                self.counts[page] += 1
                assert count == self.counts[page], f"page {page} at {machine.name}"
            finally:
                self._running[machine] -= 1
            await fault_lasts(0.01)

    async def go_on(self):
        """Returns when each machine has answered for each page again."""
        goal = {page: self.counts[page] + len(self.machines) + 1 for page in range(PAGES)}
        await self._until(lambda: all(self.counts[page] >= goal[page] for page in goal))

    async def get_errors(self):
        """Returns when as many more requests have got an error as there are pages."""
        goal = self.errors + PAGES
        await self._until(lambda: self.errors >= goal)

    async def _until(self, condition):
        def is_reached():
            for client in self._clients:
                if client.done():
                    client.result()
            return condition()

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
