"""A worker whose table of rate limits is full. `lab.child` drives it.

Arguments: its name, its address, its store, and its seeds.
"""

import asyncio
import json
import logging
import random
import sys
import time
from array import array

import gossip
from gossip._app.rate_limit.feature import RateLimits

LIMIT = 20
PERIODS = {"short": 2, "long": 3600}
KEYS = 16

app = gossip.App("site")
limits = {name: app.limit(name, LIMIT, per=per) for name, per in PERIODS.items()}


def write(**line):
    print(json.dumps(line), flush=True)


async def take(name):
    key, began = random.randrange(KEYS), time.monotonic()
    result = await limits[name].take(key)
    if result or result.sure:
        times = {"began": began, "ended": time.monotonic()}
        write(event="allowed" if result else "refused", limit=name, key=key, **times)


async def main(name, bind, store, *seeds):
    lines = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(lines)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    node = gossip.Node(name, bind=bind, store=store, seeds=[*seeds])
    async with node, app.run(node), asyncio.TaskGroup() as clients:
        limiter = app._features.running(RateLimits).limiter
        write(event="started")
        async for line in lines:
            command = json.loads(line)
            if command["do"] == "fill":  # so that no limit gets a row
                rows = array("Q", [0, 1, 1, 86_400 * 10**9]) * 786_432
                rows[::4] = array("Q", range(1, 786_433))
                limiter.import_rows(rows.tobytes(), time.monotonic_ns())
            elif command["do"] == "take":
                for limit in ["short"] * 8 + ["long"]:
                    clients.create_task(take(limit))
            write(reply=command["id"], value=limiter.stats(time.monotonic_ns()))


if __name__ == "__main__":
    logging.basicConfig(format="- %(levelname)s %(message)s")
    asyncio.run(main(*sys.argv[1:]))
