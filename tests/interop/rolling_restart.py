"""`python -m tests.interop.rolling_restart HOST RESTARTS` replaces one of three workers again and
again, and checks the functions, limit, cache and presence list of an app after each restart.

The workers run uvloop and stall at random, since virtual time has only asyncio's order of callbacks
and I/O. They are forked, so that a restart costs little.
"""

import asyncio
import multiprocessing
import os
import random
import sys

import uvloop

import gossip
from tests.support.waiting import fault_lasts, stall, until

PATIENCE = 30
KEYS = "abcdef"

app = gossip.App("rolling")
counts = gossip.Entries[str, int]()
quota = app.limit("quota", 1, per=3600, timeout=PATIENCE)
online = app.presence("online")
version = multiprocessing.Value("i", 0, lock=False)


@app.function(handover=counts, timeout=PATIENCE)
async def count(key: str) -> int:
    counts[key] = counts.get(key, 0) + 1
    return counts[key]


@app.cache(ttl=3600, timeout=PATIENCE)
async def versions(key: str) -> int:
    return version.value


async def stall_at_random():
    while True:
        await fault_lasts(random.random() * 0.02)
        stall(random.random() ** 4 * 0.05)


async def answer(command, argument):
    match command:
        case "count":
            return [await count.at_owner(key) for key in KEYS]
        case "take":
            return bool(await quota.take(argument))
        case "get":
            return await versions.get("key")
        case "drop":
            return await versions.drop("key")
        case "who":
            return await until(lambda: set(online.who("room")) == argument)


async def serve(pipe, host):
    commands = asyncio.Queue()
    asyncio.get_running_loop().add_reader(pipe, lambda: commands.put_nowait(pipe.recv()))
    stalling = asyncio.create_task(stall_at_random())
    async with gossip.Node(bind=f"{host}:7946 or free", topics=True) as node, app.run(node):
        with online.track("room", str(os.getpid())):
            pipe.send("serving")
            while command := await commands.get():
                pipe.send(await answer(*command))
    stalling.cancel()


class Worker:
    def __init__(self, host):
        self.pipe, far = multiprocessing.Pipe()
        fork = multiprocessing.get_context("fork")
        self.process = fork.Process(target=lambda: uvloop.run(serve(far, host)), daemon=True)
        self.process.start()
        assert self.receive() == "serving"

    def receive(self):
        assert self.pipe.poll(PATIENCE), "the worker does not answer"
        return self.pipe.recv()

    def ask(self, command, argument=None):
        self.pipe.send((command, argument))
        return self.receive()

    def stop(self):
        self.pipe.send(None)
        self.process.join(PATIENCE)
        assert self.process.exitcode == 0


def main(host, restarts):
    workers, calls = [Worker(host) for _ in range(3)], 0
    for restart in range(restarts):
        version.value = restart
        workers[0].ask("drop")
        assert workers[0].ask("take", str(restart))
        for worker in workers:
            calls += 1
            assert worker.ask("count") == [calls] * len(KEYS)
            assert worker.ask("get") == restart
            assert not worker.ask("take", str(random.randint(0, restart)))
            assert worker.ask("who", {str(each.process.pid) for each in workers})
        workers.pop(random.randrange(3)).stop()
        workers.insert(random.randrange(3), Worker(host))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
