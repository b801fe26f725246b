"""A worker that calls, publishes, and writes to the state and to Raft without a break, and reports
each of those. `lab.child` drives it.

Arguments: its name, its address, its folder, and its seeds. It stops at the command `stop`.
"""

import asyncio
import itertools
import json
import logging
import os
import sys
from functools import partial

import gossip
import gossip.consensus
from tests.support.waiting import repeat

KEYS = [f"cart-{number}" for number in range(30)]
SECONDS_MAX = 50

app = gossip.App("shop")
carts = gossip.Entries[str, list[str]]()


@app.function(timeout=SECONDS_MAX, handover=carts)
async def add(cart: str, item: str) -> None:
    carts.setdefault(cart, []).append(item)


@app.function(timeout=SECONDS_MAX, handover=carts)
async def items(cart: str) -> list[str]:
    return carts.get(cart, [])


def write(**line):
    print(json.dumps(line), flush=True)


class Worker:
    def __init__(self, node, group, topic):
        self.node, self.group, self.topic = node, group, topic
        self._numbers, self._ending = itertools.count(), asyncio.Future()
        self._loads = []

    async def call(self, item):
        await add.at_owner(KEYS[hash(item) % len(KEYS)], item)

    async def publish(self, item):
        self.topic.publish(item.encode())

    async def share(self, item):
        self.node.state.shared[item] = item.encode()

    async def commit(self, item):
        await self.group.map.set(item, item.encode(), timeout=SECONDS_MAX)

    async def _act(self, action):
        item = f"{os.getpid()}/{next(self._numbers)}"
        try:
            await action(item)
        except gossip.GossipError as error:
            write(event="failed", action=action.__name__, error=repr(error))
        else:
            write(event=action.__name__, item=item)

    async def listen(self):
        async for message in self.topic:
            write(event="heard", item=message.data.decode())

    async def carry_out(self, do):
        match do:
            case "load":
                for action in self.call, self.publish, self.share, self.commit:
                    load = repeat(partial(self._act, action), until=self._ending, every=0.02)
                    self._loads.append(asyncio.create_task(load))
            case "rest":
                self._ending.set_result(None)
                await asyncio.gather(*self._loads)
            case "call":
                return [item for key in KEYS for item in await items.at_owner(key)]
            case "share":
                return [value.decode() for value in self.node.state.shared.values()]
            case "commit":
                entries = await self.group.map.list(timeout=SECONDS_MAX)
                return [each.value.decode() for each in entries]


async def main(name, bind, folder, *seeds):
    lines = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(lines)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    settings = {"key": bytes(range(32)), "store": f"{folder}/store", "state": True, "topics": True}
    async with (
        gossip.Node(name, bind=bind, seeds=[*seeds], **settings) as node,
        gossip.consensus.Group(node, directory=f"{folder}/{name}", expect=3) as group,
        node.topic("news") as topic,
        app.run(node),
    ):
        worker = Worker(node, group, topic)
        listening = asyncio.create_task(worker.listen())
        write(event="started", package=gossip.__file__)
        async for line in lines:
            command = json.loads(line)
            write(reply=command["id"], value=await worker.carry_out(command["do"]))
            if command["do"] == "stop":
                break
        listening.cancel()


if __name__ == "__main__":
    logging.basicConfig(format="- %(levelname)s %(message)s")
    asyncio.run(main(*sys.argv[1:]))
