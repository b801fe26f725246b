"""Owns the keys of a serial function that reads, waits and writes."""

from __future__ import annotations

import asyncio
import json
import sys

import gossip

app = gossip.App("bench")
counts = gossip.Entries[int, int]()


@app.function(serial=True, handover=counts)
async def add(key: int) -> int:
    count = counts.get(key, 0)
    await asyncio.sleep(0)
    counts[key] = count + 1
    return count + 1


async def serve() -> None:
    async with gossip.Node("server", bind="127.0.0.1:0") as node, app.run(node):
        print(json.dumps({"port": node.address.port}), flush=True)
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(serve())
