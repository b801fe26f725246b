"""A node that answers each request with its payload, beside a TCP echo on the same event loop."""

from __future__ import annotations

import asyncio
import json
import sys

import gossip


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(4096):
        writer.write(data)
    writer.close()


async def answer(events: gossip.Subscription[gossip.MessageReceived]) -> None:
    async for event in events:
        if isinstance(event, gossip.MessageReceived):
            event.reply(event.payload)


async def main(settings: str) -> None:
    lines = asyncio.StreamReader()
    loop = asyncio.get_running_loop()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async with (
        gossip.Node("server", **json.loads(settings)) as node,
        await asyncio.start_server(echo, "127.0.0.1", 0) as server,
    ):
        answering = asyncio.create_task(answer(node.events(gossip.MessageReceived)))
        print(json.dumps({"port": node.address.port}), flush=True)
        async for _ in lines:
            print(json.dumps({"echo": server.sockets[0].getsockname()[1]}), flush=True)
        answering.cancel()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
