"""Runs the app of a recipe, and reports its tasks and their output as JSON lines.

Arguments: the recipe's source, the worker's name, its host, and its seeds. SIGTERM stops it.
"""

import asyncio
import functools
import json
import sys
import time

import gossip
from gossip._app import limits


def write(event, **fields):
    print(json.dumps({"event": event, "time": time.monotonic(), **fields}), flush=True)


class ReportingApp(gossip.App):
    def task(self, **options):
        declare = super().task(**options)
        return lambda code: declare(reported(code))


def reported(code):
    @functools.wraps(code)
    async def run(key):
        write("start", key=key)
        try:
            await code(key)
        finally:
            write("end", key=key)

    return run


async def main(source, name, host, *seeds):
    # Six moves may each wait this long for a swallowed cancellation, and a test has 60 s.
    limits.LONG_WAIT_SECONDS = 2.0
    gossip.App = ReportingApp
    page = {"print": lambda key, text: write("message", key=key, text=text)}
    exec(source, page)
    [app] = [each for each in page.values() if isinstance(each, ReportingApp)]
    node = gossip.Node(name, bind=f"{host}:0", seeds=[*seeds], handle_signals=True)
    async with node, app.run(node):
        write("started", address=str(node.address))
        await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
