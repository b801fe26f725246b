"""One of several instances of a scheduler. The leader runs a job every second, the others follow.

    python examples/controller/controller.py ctl-1 127.0.0.1:7951 /tmp/controller 127.0.0.1:7952
    python examples/controller/controller.py ctl-2 127.0.0.1:7952 /tmp/controller 127.0.0.1:7951
    python examples/controller/controller.py ctl-3 127.0.0.1:7953 /tmp/controller 127.0.0.1:7951

Name, address, folder, seeds. Type `pause`, `resume` or `who` into any of them. Kill the one that
leads: another goes on. README.md says which engine does what.
"""

import asyncio
import os
import stat
import sys
import time
from contextlib import closing, suppress
from pathlib import Path

import gossip
import gossip.consensus

sys.path.append(str(Path(__file__).parent))
from ledger import Ledger, Refused


class Controller:
    def __init__(self, node: gossip.Node, group: gossip.consensus.Group, ledger: Ledger) -> None:
        self.node = node
        self.group = group
        self.ledger = ledger

    async def schedule(self) -> None:
        """Raft: only who leads works, and whoever leads next has a larger fence."""
        while True:
            try:
                async with self.group.lead("scheduler") as lead:
                    print(f"leads with fence {lead.fence}", flush=True)
                    await self.work(lead.fence)
            except (gossip.consensus.LeadLost, gossip.TimeoutExpired, Refused) as lost:
                print(f"follows: {lost}", flush=True)

    async def work(self, fence: int) -> None:
        ledger, name = self.ledger, self.node.name
        while True:
            await self.wait_while_paused()
            second = int(time.time())
            for missed, _ in await asyncio.to_thread(ledger.take_over, second, fence, name):
                print(f"{missed} was missed", flush=True)
            if await asyncio.to_thread(ledger.begin, second, fence, name):
                await self.job(second)
                await asyncio.to_thread(ledger.end, second, fence)
            await asyncio.sleep(second + 1 - time.time())

    async def wait_while_paused(self) -> None:
        """Raft: the pause is a key of the map, so it outlives each leader and each restart."""
        async for entry in self.group.map.watch("paused"):
            if entry is None:
                return

    async def job(self, second: int) -> None:
        """What the service is for."""
        print(f"{second} done", flush=True)

    async def report_failures(self) -> None:
        """Gossip: every instance learns of a crash, whoever leads."""
        async for event in self.node.events(gossip.MemberFailed, snapshot=False):
            print(f"{event.member.name} has failed", flush=True)

    async def serve_probes(self) -> None:
        """For Kubernetes: HTTP at PROBE_ADDRESS returns 200 while the group has a leader."""

        async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with closing(writer), suppress(OSError, EOFError, asyncio.LimitOverrunError):
                await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), 5)
                status = b"200 OK" if self.group.status.leader else b"503 No Leader"
                writer.write(b"HTTP/1.0 %s\r\n\r\n" % status)

        if address := os.environ.get("PROBE_ADDRESS"):
            server = await asyncio.start_server(respond, *gossip.Address.parse(address))
            await server.serve_forever()

    async def listen(self) -> None:
        """Reads commands from a terminal or a pipe. A service has neither."""
        if sys.stdin is None or not (sys.stdin.isatty() or stat.S_ISFIFO(os.fstat(0).st_mode)):
            return
        lines = asyncio.StreamReader()
        loop = asyncio.get_running_loop()
        await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
        async for line in lines:
            try:
                await self.execute(line.decode(errors="replace").strip())
            except gossip.TimeoutExpired as error:
                print(f"try again: {error}", flush=True)

    async def execute(self, command: str) -> None:
        match command:
            case "pause":
                await self.group.map.set("paused", b"")
                print("paused", flush=True)
            case "resume":
                await self.group.map.delete("paused")
                print("resumed", flush=True)
            case "who":
                members = ", ".join(member.name for member in self.node.alive())
                async for holder in self.group.holders("scheduler"):
                    print(f"{holder.member} leads; alive: {members}", flush=True)
                    break


async def main(name: str, bind: str, folder: str, *seeds: str) -> None:
    place = Path(folder)
    place.mkdir(parents=True, exist_ok=True)
    async with (
        gossip.Node(name, bind=bind, seeds=seeds, handle_signals=True) as node,
        gossip.consensus.Group(node, directory=place / name) as group,
        asyncio.TaskGroup() as tasks,
    ):
        controller = Controller(node, group, Ledger(place / "ledger.db"))
        for part in (controller.schedule, controller.report_failures, controller.listen):
            tasks.create_task(part())
        tasks.create_task(controller.serve_probes())


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
