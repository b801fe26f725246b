"""Machines that run stored_app.py with a store, and clients that record their calls."""

import asyncio
import contextlib
import json
import random
import subprocess
import time
from collections import Counter
from dataclasses import dataclass

from tests.interop.lab.cable import not_here
from tests.interop.lab.site import WORKERS, site_with
from tests.support.entry_history import Call, check, random_kind
from tests.support.postgres import Postgres
from tests.support.waiting import repeat, until

SECONDS_MAX = 300
KEYS = [f"k{number}" for number in range(10)]
DATABASE = "10.0.0.100"
MODULE = "tests.interop.stored_app"
SERVERS = {
    "uvicorn": f"uvicorn {MODULE}:asgi --factory --workers {WORKERS} --uds http --no-access-log",
    "gunicorn": f"gunicorn {MODULE}:wsgi() --workers {WORKERS} --bind unix:http --timeout 300",
}


async def get(machine, kind, key="-", number=0):
    """Returns None if the server has given no answer."""
    with contextlib.suppress(OSError, ValueError):
        reader, writer = await asyncio.open_unix_connection(machine.folder / "http")
        with contextlib.closing(writer):
            writer.write(f"GET /{kind}/{key}/{number} HTTP/1.0\r\n\r\n".encode())
            response = await asyncio.wait_for(reader.read(), 30)
        return json.loads(response.partition(b"\r\n\r\n")[2])
    return None


class Clients:
    """Two for each machine, from the first `go_on`."""

    def __init__(self, site):
        self._site, self._calls, self._tasks = site, [], []
        self._acknowledged = dict.fromkeys(site.machines, 0)
        self._ending = asyncio.Future()
        self.errors = []

    async def call(self, machine, kind, key):
        self._calls.append(call := Call(len(self._calls), key, kind, time.monotonic()))
        answer = await get(machine, kind, key, call.number) or {"outcome": "unknown"}
        call.outcome, call.saw = answer["outcome"], answer.get("saw")
        self.errors += [answer["error"]] if "error" in answer else []
        if call.outcome == "acknowledged":
            call.ended = time.monotonic()
            self._acknowledged[machine] += 1
        return call.outcome == "acknowledged"

    async def _call_any(self, machine):
        key, kind = random.choice(KEYS), random_kind()
        # A take with an unknown outcome excuses a later loss, so most keys are never taken.
        if machine.workers() and (kind != "take" or key in KEYS[:3]):
            await self.call(machine, kind, key)

    async def go_on(self, *machines, calls=30):
        """Returns when each machine has acknowledged some more calls."""
        self._tasks = self._tasks or [
            asyncio.create_task(
                repeat(lambda m=m: self._call_any(m), until=self._ending, every=0.1)
            )
            for m in self._site.machines * 2
        ]
        goals = {machine: self._acknowledged[machine] + calls for machine in machines}
        try:
            await wait(lambda: all(self._acknowledged[each] >= goals[each] for each in goals))
        except TimeoutError as error:
            error.add_note(f"outcomes: {Counter(call.outcome for call in self._calls)}")
            error.add_note(f"last errors: {self.errors[-3:]}; clients: {self._tasks}")
            raise

    async def see_an_error(self, text):
        self.errors.clear()
        await wait(lambda: any(text in each for each in self.errors))

    async def read_all(self, machine):
        for key in KEYS:
            await wait(lambda key=key: self.call(machine, "read", key))

    async def check(self, machine):
        await self.go_on(machine)
        self._ending.set_result(None)
        await asyncio.gather(*self._tasks)
        await self.read_all(machine)
        await asyncio.to_thread(check, self._calls)

    def close(self):
        for task in self._tasks:
            task.cancel()


async def wait(condition):
    return await until(condition, SECONDS_MAX, every=0.1)


async def sees(machine, members):
    async def is_so():
        return len((await get(machine, "status") or {"alive": ()})["alive"]) == members

    await wait(is_so)


@contextlib.contextmanager
def small_disk(folder):
    folder.mkdir(mode=0o700)
    mount = ["mount", "-t", "tmpfs", "-o", "size=96m,mode=700", "none", folder]
    if subprocess.run(mount, check=False).returncode:
        not_here("a disk that can be filled needs the right to mount")
    try:
        yield folder
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


def fill_disk(path):
    with contextlib.suppress(OSError), path.open("wb", buffering=0) as junk:
        while junk.write(bytes(1 << 20)):
            pass


class PostgresOnASmallDisk(Postgres):
    def _set_up(self):
        self._stack.enter_context(small_disk(self.folder / "data"))
        super()._set_up()


@dataclass
class Store:
    disk: object
    database: Postgres | None = None


@contextlib.asynccontextmanager
async def stored_site(server, engine, machines):
    """Yields the site, its store and its clients. The machines share a folder, as one would."""
    async with contextlib.AsyncExitStack() as stack:
        site = await stack.enter_async_context(site_with(SERVERS[server]))
        if engine == "folder":
            store = Store(stack.enter_context(small_disk(site.folder / "disk")))
            site.environment["GOSSIP_STORE"] = str(store.disk / "store")
        else:
            site.network.machine("db", lan=DATABASE)
            database = PostgresOnASmallDisk(DATABASE, site.network.inside("db"))
            await asyncio.to_thread(database.__enter__)
            stack.push_async_callback(asyncio.to_thread, database.__exit__)
            store = Store(database.folder / "data", database)
            site.environment["GOSSIP_STORE"] = database.url
        for _ in range(machines):
            site.add_machine()
        yield site, store, stack.enter_context(contextlib.closing(Clients(site)))


@contextlib.contextmanager
def cut(machine, address):
    hook = "type filter hook input priority -1;"
    machine.nft(f"table inet cut {{\nchain input {{\n{hook}\nip saddr {address} drop\n}}\n}}")
    yield
    machine.nft("delete table inet cut")
