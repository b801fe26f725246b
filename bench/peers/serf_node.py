"""A `Node` with one reader of joins and user events; go/serf.go is its twin.

It prints {"port": N}. After that it answers each line on standard input with the counts of its
reader. Before that, the line `members` takes a snapshot of the members, and `query` sends a query
to those with `role="web"`. It ends with its input.
"""

from __future__ import annotations

import asyncio
import json
import os

import gossip

HOUR = 3600.0


async def serve() -> None:
    quiet = {"probe_interval": HOUR, "gossip_interval": HOUR, "push_pull_interval": HOUR}
    node = gossip.Node("node", bind="127.0.0.1:0", silence_timeout=0, max_members=200_000, **quiet)
    await node.start()
    events = node.events(gossip.MemberJoined, gossip.UserEvent, snapshot=False)
    counts = {"joins": 1, "events": 0}  # Go's reader also gets the node's own join

    def on_line() -> None:
        match os.read(0, 4096).strip(b" "):
            case b"":
                events.close()
                return
            case b"members\n":
                node.events(gossip.UserEvent).close()
            case b"query\n":
                node.query("q", role="web", timeout=1).close()
        print(json.dumps(counts), flush=True)

    asyncio.get_running_loop().add_reader(0, on_line)
    print(json.dumps({"port": node.address.port}), flush=True)
    async for event in events:
        counts["events" if isinstance(event, gossip.UserEvent) else "joins"] += 1
    asyncio.get_running_loop().remove_reader(0)
    await node.close()


if __name__ == "__main__":
    asyncio.run(serve())
