"""One `gossip.Node` with a `gossip.consensus.Group`, driven by lines of JSON like `python_node`.

`clock` in its events is the monotonic clock of the machine.
"""

import asyncio
import contextlib
import ctypes
import dataclasses
import json
import logging
import sys
import time

import gossip
import gossip.consensus
from gossip._serf.tags import internal_tags
from gossip.consensus.engine_client import EngineResponseError

_LINE_MAX = 4 << 20
PATIENCE = 50.0  # seconds: a busy machine may hold several elections


def write(**line):
    print(json.dumps(line), flush=True)


class Member:
    def __init__(self, node, group):
        self.node = node
        self.group = group
        self.leading = {}
        self.watches = []

    async def lead(self, name):
        """Leads until it is told to stop, and reports that."""
        try:
            async with self.group.lead(name) as lead:
                write(event="leads", name=name, fence=lead.fence, clock=time.monotonic())
                self.leading[name] = lead, asyncio.Event()
                await self.leading[name][1].wait()
            write(event="stopped", name=name)
        except gossip.consensus.LeadLost as lost:
            write(event="lost", name=name, why=str(lost), clock=time.monotonic())

    async def watch(self, key):
        try:
            async for entry in self.group.map.watch(key):
                write(event="changed", key=key, value=entry and entry.value.decode())
        except gossip.GossipError as error:
            write(event="watch_ended", why=repr(error))

    async def load(self, writers, seconds):
        """Returns how many writes a second that many writers achieve."""

        async def keep_writing(key):
            written = 0
            while time.monotonic() < began + seconds:
                await self.group.map.set(key, bytes(100))
                written += 1
            return written

        began = time.monotonic()
        counts = await asyncio.gather(*(keep_writing(f"load-{n}") for n in range(writers)))
        return sum(counts) / (time.monotonic() - began)

    async def carry_out(self, do, *, name="", key="", value="", if_version=None, seconds=0.0):
        group = self.group
        match do:
            case "set":
                lead = self.leading[name][0] if name else None
                data = value.encode()
                return await group.map.set(
                    key, data, if_version=if_version, lead=lead, timeout=seconds or PATIENCE
                )
            case "get":
                entry = await group.map.get(key, timeout=seconds or PATIENCE)
                return None if entry is None else [entry.value.decode(), entry.version]
            case "list":
                return {
                    entry.key: entry.value.decode()
                    for entry in await group.map.list(timeout=PATIENCE)
                }
            case "delete":
                await group.map.delete(key, timeout=PATIENCE)
            case "load":
                return await self.load(value, seconds)
            case "stale":
                rows, _ = await group.kv.read(key, stale=True)
                return "".join(row.value.decode() for row in rows)
            case "index":
                return (await group.kv.read(key, tree=True))[1]
            case "servers":
                return [*map(dataclasses.asdict, await group.membership.fetch_servers())]
            case "fence":
                async with group.lead("fence", timeout=seconds) as lead:
                    return lead.fence
            case "once":
                async with asyncio.timeout(seconds):
                    return await group.once(name, lambda: write(event="ran", name=name))
            case "lead":
                self.task = asyncio.create_task(self.lead(name))
            case "watch":
                self.watches.append(asyncio.create_task(self.watch(key)))
            case "stop":
                self.leading[name][1].set()
            case "rotate":  # the keys of the whole pool
                old, new = self.node.keyring.primary, bytes.fromhex(value)
                await self.node.keys.install(new)
                await self.node.keys.use(new)
                await self.node.keys.remove(old)
            case "snapshot":  # of what this member itself has, on its disk
                await group._engine.call("snapshot", None)
            case "server":  # the id of its folder
                return internal_tags(self.node.local_member.meta)["raft"].split()[1]
            case "clock":  # on the wall
                return time.time()
            case "hold_gil":
                ctypes.PyDLL(None).usleep(round(seconds * 1e6))


async def report(group):
    with contextlib.suppress(gossip.ClosedError):
        async for status in group.watch():
            write(event="status", **dataclasses.asdict(status))


async def report_failures(node):
    async for event in node.events(gossip.MemberFailed):
        if isinstance(event, gossip.MemberFailed):  # and not the members at the beginning
            write(event="failed", name=event.member.name)


async def answer(member, number, command):
    try:
        write(reply=number, value=await member.carry_out(**command))
    except (gossip.GossipError, EngineResponseError, TimeoutError) as error:
        write(reply=number, error=f"{type(error).__name__}: {error}")


async def main():
    loop = asyncio.get_running_loop()
    lines = asyncio.StreamReader(limit=_LINE_MAX)
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    settings = json.loads(await lines.readline())
    names = settings.keys() & {"directory", "replace_after", "expect", "port", "voter"}
    options = {name: settings.pop(name) for name in names}
    async with gossip.Node(**settings) as node, gossip.consensus.Group(node, **options) as group:
        member = Member(node, group)
        tasks = {asyncio.create_task(each) for each in (report(group), report_failures(node))}
        write(event="started", address=str(node.address))
        async for line in lines:
            command = json.loads(line)
            if command["do"] == "shutdown":
                break
            tasks.add(asyncio.create_task(answer(member, command.pop("id"), command)))


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    asyncio.run(main())
