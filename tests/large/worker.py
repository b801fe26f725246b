"""Forks a worker for each line on stdin, and prints its process ID. Forked workers share the memory
of the imports. Each counts calls by key, and makes such calls.

Files in the folder of the first argument connect it to `pool.py`: `rate` has each worker's calls
per second, and `records` gets a line of JSON for all that a worker sees. SIGUSR1 asks for a report.
"""

import asyncio
import gc
import importlib
import json
import logging
import os
import random
import signal
import sys
import time
from pathlib import Path

import gossip

PAGES = [f"page-{number}" for number in range(2000)]
LATE_SECONDS = 8  # a call that has not begun gives up shortly before its timeout of 10 s


class Worker:
    def __init__(self, folder, name):
        self._name = name
        self._rate = os.open(folder / "rate", os.O_RDONLY)
        self._interval = 1.0
        self._records = os.open(folder / "records", os.O_WRONLY | os.O_APPEND)
        self._calls = set()
        self._site = gossip.App("site")
        views = gossip.Entries[str, int]()
        self._views = views.local

        @self._site.function(handover=views)
        async def count(page: str) -> int:
            views[page] = views.get(page, 0) + 1
            return views[page]

        self._count = count

    async def run(self, host, seeds, is_first):
        loop, stop = asyncio.get_running_loop(), asyncio.Event()
        loop.add_signal_handler(signal.SIGTERM, stop.set)
        loop.add_signal_handler(signal.SIGUSR1, self._report)
        began = time.monotonic()
        async with gossip.Node(self._name, bind=f"{host}:7946-7977", seeds=seeds) as node:
            watching = asyncio.create_task(self._watch(node))
            async with self._site.run(node):
                seconds = time.monotonic() - began
                if is_first:
                    await self._call_each_page()
                self.record("started", seconds=seconds, processor=time.process_time())
                self._keep_calling(stop)
                await stop.wait()
                await asyncio.gather(*self._calls)
            watching.cancel()
        self.record("stopped")

    def record(self, kind, **fields):
        fields |= {"kind": kind, "worker": self._name, "time": time.monotonic()}
        os.write(self._records, json.dumps(fields).encode() + b"\n")

    def _report(self):
        self.record("report", views=self._views, calls=len(self._calls))

    async def _watch(self, node):
        async for event in node.events(gossip.MemberFailed):
            if isinstance(event, gossip.MemberFailed):
                self.record("member failed", member=event.member.name)

    async def _call_each_page(self):
        for first in range(0, len(PAGES), 100):
            await asyncio.gather(*map(self._call, PAGES[first : first + 100]))

    def _keep_calling(self, stop):
        """Wakes only for a call: a poll in each worker would take much of the machine."""
        if stop.is_set():
            return
        if rate := float(os.pread(self._rate, 32, 0) or 0):
            self._interval = 1 / rate
            call = asyncio.create_task(self._call(random.choice(PAGES)))
            self._calls.add(call)
            call.add_done_callback(self._calls.discard)
        pause = self._interval * random.uniform(0.5, 1.5)
        asyncio.get_running_loop().call_later(pause, self._keep_calling, stop)

    async def _call(self, page):
        began = time.monotonic()
        self.record("called", page=page)
        try:
            count = await self._count.at_owner(page)
        except gossip.GossipError as error:
            seconds = time.monotonic() - began
            gave_up = isinstance(error, gossip.UnavailableError) and seconds >= LATE_SECONDS
            late = gave_up or isinstance(error, gossip.TimeoutExpired)
            self.record(
                "call failed", page=page, error=repr(error), seconds=seconds, timed_out=late
            )
        else:
            self.record("returned", page=page, count=count, seconds=time.monotonic() - began)


def run_child(folder, name, **settings):
    logging.basicConfig(filename=folder / "log", format="%(created).2f %(levelname)s %(message)s")
    try:
        asyncio.run(Worker(folder, name).run(**settings))
    except BaseException:
        logging.exception("%s has ended", name)
    finally:
        os._exit(0)


def main():
    os.setpgid(0, 0)
    modules = ["node", "_app.app", "_app.functions.feature", "_tls.pool_tls", "_tls.transport"]
    if os.environ["GOSSIP_STORE"]:
        modules += "_store.postgres", "_app.entries.stored.groups"
    for module in modules:
        importlib.import_module(f"gossip.{module}")
    gc.freeze()  # a collection would copy the shared pages
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    for line in sys.stdin:
        pid = os.fork()
        if not pid:
            run_child(Path(sys.argv[1]), **json.loads(line))
        print(pid, flush=True)
    os.killpg(0, signal.SIGKILL)  # so no worker outlives the run, however that ends
