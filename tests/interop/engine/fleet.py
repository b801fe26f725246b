"""Members of a Raft group on machines of their own, and a record of what their users saw."""

import asyncio
import contextlib
import os
import signal
import tempfile
import time
from collections import Counter
from itertools import combinations, count
from pathlib import Path

from tests.interop.engine.clients import check_linearizable
from tests.interop.engine.pool import WITHIN, Member
from tests.interop.lab.child import Refused
from tests.interop.lab.machines import Machines
from tests.support.waiting import fault_lasts, until

MACHINES = range(1, 11)
CALL_SECONDS = 4.0


def host(number):
    return f"10.0.0.{number}"


class Fleet:
    """All engines have one port, so a new disk has the whole address of its predecessor."""

    def __init__(self, machines, folder, chance, defaults):
        self.machines, self.folder, self.chance, self.defaults = machines, folder, chance, defaults
        self.running, self.all = {}, []
        self._disks, self._users, self._numbers = {}, [], count()
        self._history, self._fences, self._acknowledged = [], [], set()
        for number in MACHINES:
            machines.machine(str(number), lan=host(number))

    async def start(self, *numbers, new_disk=False, **settings):
        await asyncio.gather(*(self._start(n, new_disk, settings, numbers) for n in numbers))

    async def _start(self, number, new_disk, settings, starting):
        if new_disk or number not in self._disks:
            self._disks[number] = {"directory": self.folder / str(next(self._numbers))}
        self._disks[number] |= settings
        seeds = [host(n) for n in {*self.running, *starting} - {number}]
        given = {"seeds": seeds, "port": 8300, **self.defaults, **self._disks[number]}
        inside = self.machines.inside(str(number))
        self.all.append(member := Member(f"m-{number}", host(number), inside=inside, **given))
        await member.start()
        await member.engine()
        self.running[number] = member
        self._users.append(asyncio.create_task(self._use(number, member)))

    async def stop(self, *numbers):
        await asyncio.gather(*(self.running.pop(n).stop() for n in numbers))

    async def kill(self, *numbers):
        members = [self.running.pop(n) for n in numbers]
        for member in members:
            await member.crash()
        await asyncio.gather(*(member.close() for member in members))

    @contextlib.asynccontextmanager
    async def paused(self, *numbers):
        ids = [self.running[n].id for n in numbers]
        ids += [await self.running[n].engine() for n in numbers]
        for each in ids:
            os.kill(each, signal.SIGSTOP)
        try:
            yield
        finally:
            for each in ids:
                os.kill(each, signal.SIGCONT)

    def servers(self):
        return [n for n, each in sorted(self.running.items()) if each.settings.get("voter", True)]

    async def settle(self):
        """Waits until every member serves, and all voters run. Returns them, the leader first."""

        async def voters():
            self.check_one_group()
            members = self.running.values()
            statuses = [await each.status(bool) for each in members]
            first = statuses[0]
            # A new disk has its predecessor's name, but says that it is a spare.
            voting = [m.name for m, s in zip(members, statuses, strict=True) if not s["missing"]]
            agree = len({(each["leader"], *each["voters"]) for each in statuses}) == 1
            names = set(first["voters"])
            if agree and first["leader"] and len(first["voters"]) == len(names & {*voting}) >= 3:
                return sorted(names, key=lambda name: (name != first["leader"], name))

        async def reads(member):
            with contextlib.suppress(Refused):
                return await member.call("stale", key="settled") == value

        await until(voters, 2 * WITHIN, 0.2)
        value = str(next(self._numbers))
        for member in self.running.values():
            await member.call("set", key="settled", value=value)
        for member in self.running.values():
            await until(lambda: reads(member), WITHIN, 0.1)  # noqa: B023
        found = [int(name[2:]) for name in await until(voters, WITHIN, 0.2)]
        assert {*found} <= {*self.servers()}, "a client votes"
        return found

    async def _use(self, number, member):
        calls = [self._read] * 4 + [self._write] * 3 + [self._add_key, self._lock, self._run_job]
        while self.running.get(number) is member:
            with contextlib.suppress(AssertionError, Refused):  # no answer: the outcome is unknown
                await self.chance.choice(calls)(member)
            await fault_lasts(0.2)

    def _request(self, **fields):
        key = f"register-{self.chance.randrange(3)}"
        return {"key": key, "sent": time.monotonic_ns(), "ended": 0, **fields}

    async def _read(self, member):
        request = self._request()
        [value, *_] = await member.call("get", key=request["key"], seconds=CALL_SECONDS) or [""]
        self._history.append(request | {"value": value, "ended": time.monotonic_ns()})

    async def _write(self, member):
        self._history.append(request := self._request(write=True, value=str(next(self._numbers))))
        await member.call("set", key=request["key"], value=request["value"], seconds=CALL_SECONDS)
        request["ended"] = time.monotonic_ns()

    async def _add_key(self, member):
        await member.call("set", key=(key := f"key-{next(self._numbers)}"), seconds=CALL_SECONDS)
        self._acknowledged.add(key)

    async def _lock(self, member):
        sent = time.monotonic()
        fence = await member.call("fence", seconds=CALL_SECONDS)
        self._fences.append((fence, sent, time.monotonic()))

    async def _run_job(self, member):
        """Chooses among ever more jobs, so that some are new and some have run long ago."""
        name = f"job-{self.chance.randint(0, len(self._history) // 30)}"
        await member.call("once", name=name, seconds=CALL_SECONDS)

    def _events(self, kind):
        return [event for member in self.all for event in member.events if event.kind == kind]

    def check_one_group(self):
        groups = {event["group"] for event in self._events("status")} - {""}
        assert len(groups) <= 1, f"more than one group: {groups}"

    async def check(self):
        [leader, *_] = await self.settle()
        await self.stop_users()
        lost = self._acknowledged - {*await self.running[leader].call("list")}
        assert not lost, f"acknowledged writes are lost: {lost}"
        for (lower, asked, _), (higher, _, answered) in combinations(sorted(self._fences), 2):
            assert lower != higher, f"two holders had the fence {lower}"
            assert asked < answered, f"the fence fell from {higher} to {lower}"
        runs = Counter(event["name"] for event in self._events("ran"))
        assert max(runs.values()) == 1, f"a job ran twice: {runs}"
        # An unanswered write that no read has seen fits any history, and only slows the search.
        seen = {each["value"] for each in self._history if each["ended"]}
        await check_linearizable([each for each in self._history if each["value"] in seen])
        assert min(len(self._acknowledged), len(self._fences)) > 1

    async def stop_users(self):
        for task in self._users:
            task.cancel()
        for outcome in await asyncio.gather(*self._users, return_exceptions=True):
            assert not isinstance(outcome, Exception), outcome


@contextlib.asynccontextmanager
async def fleet(chance, **defaults):
    with Machines() as machines, tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        made = Fleet(machines, Path(folder), chance, defaults)
        try:
            yield made
        except BaseException:
            print(*(member.report() for member in made.all), sep="\n")
            raise
        finally:
            await asyncio.gather(made.stop_users(), *(member.close() for member in made.all))
