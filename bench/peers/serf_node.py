"""A `Node` with one reader of member events and user events; go/serf.go is its twin.

It prints {"port": N}. After that it answers each line on standard input with the counts of its
reader. Before that, the line `members` takes a snapshot of the members, and `query` sends a query
to those with `role="web"`. It ends with its input. With the argument `topics` it listens to a
topic, and with `app` it serves an app.
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import sys
from contextlib import AsyncExitStack

import gossip

HOUR = 3600.0


async def run_app(node: gossip.Node, stack: AsyncExitStack) -> None:
    app = gossip.App("site")

    @app.function(handover=gossip.Entries[str, int]())
    async def view(page: str) -> None:
        pass

    await stack.enter_async_context(app.run(node))


async def serve(feature: str = "") -> None:
    quiet = {"probe_interval": HOUR, "gossip_interval": HOUR, "push_pull_interval": HOUR}
    quiet |= {"silence_timeout": 0, "crash_evidence": False}  # no member has an open port
    topics = feature == "topics"
    node = gossip.Node("node", bind="127.0.0.1:0", max_members=200_000, topics=topics, **quiet)
    await node.start()
    stack = AsyncExitStack()
    if topics:
        await stack.enter_async_context(node.topic("news"))
    elif feature == "app":
        await run_app(node, stack)
    kinds = gossip.MemberJoined, gossip.MemberUpdated, gossip.MemberFailed, gossip.UserEvent
    events = node.events(*kinds, snapshot=False)
    counts = {"members": 1, "events": 0}  # Go's reader also gets the node's own join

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
        counts["events" if type(event) is gossip.UserEvent else "members"] += 1
    asyncio.get_running_loop().remove_reader(0)
    await stack.aclose()
    await node.close()


if __name__ == "__main__":
    logging.getLogger("gossip").addHandler(logging.NullHandler())  # as Go's log is discarded
    asyncio.run(serve(*sys.argv[1:]))
