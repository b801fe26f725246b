"""A worker of an app in a process of its own: `python plain_worker.py APP SETTINGS-AS-JSON`.

It prints its node's name when it serves, and stops when its input is closed.
"""

import asyncio
import json
import sys

import gossip


async def main(name, settings):
    app = gossip.App(name)

    @app.function()
    async def echo(text: str) -> str:
        return text

    async with gossip.Node(**settings) as node, app.run(node):
        print(node.name, flush=True)
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], json.loads(sys.argv[2])))
