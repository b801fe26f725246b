"""A worker that polls devices with tasks. `lab.child` drives it.

Arguments: its name, its address, its store or "", and its seeds. SIGTERM stops it.
"""

import asyncio
import json
import logging
import os
import sys
import time
from contextlib import contextmanager

import gossip
from tests.support.waiting import fault_lasts, stall

CLEAN_UP_SECONDS = 0.05
DEVICES = [f"device-{number}" for number in range(30)]

app = gossip.App("fleet")
runs = gossip.Entries[str, int]()
"""For each room, how many of its tasks have ended in an orderly way."""


@app.function(timeout=50, handover=runs)
async def open_room(room: str) -> int:
    return runs.setdefault(room, 0)


def write(**line):
    os.write(1, json.dumps(line).encode() + b"\n")  # `print` mixes the lines of threads


@contextmanager
def reported(key, **fields):
    write(event="start", key=key, time=time.monotonic(), **fields)
    try:
        yield
    finally:
        write(event="end", key=key, time=time.monotonic())


@app.task(keys=DEVICES)
def poll(device, stop):
    with reported(device):
        stop.wait()
        stall(CLEAN_UP_SECONDS)


@app.task(keys=runs)
async def run_room(room):
    with reported(room, runs=runs[room]):
        try:
            await asyncio.Event().wait()
        finally:
            await fault_lasts(CLEAN_UP_SECONDS)
            runs[room] += 1


async def main(name, bind, store, *seeds):
    lines = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(lines)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    settings = {"key": bytes(range(32))} | ({"store": store} if store else {})
    node = gossip.Node(name, bind=bind, seeds=[*seeds], handle_signals=True, **settings)
    async with node, app.run(node):
        write(event="started")
        async for line in lines:
            command = json.loads(line)
            write(reply=command["id"], value=await open_room.at_owner(command["room"]))


if __name__ == "__main__":
    logging.basicConfig(format="- %(levelname)s %(message)s")
    asyncio.run(main(*sys.argv[1:]))
