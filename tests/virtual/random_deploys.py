"""Random deploys beside dead and slow seeds, with user events before and during them.

    python tests/virtual/random_deploys.py FIRST COUNT

prints a line for each seed. It uses only public names, so it also runs with an earlier release.
"""

import asyncio
import json
import logging
import random
import sys
from dataclasses import dataclass, field

import gossip
from gossip.sim import World


@dataclass
class Run:
    """What one process has received."""

    begun: float
    started: float = float("inf")
    events: list = field(default_factory=list)
    lost: int = 0


def lookup(seconds):
    async def find_seeds():
        await asyncio.sleep(seconds)
        return ["n0"]

    return find_seeds


class Deploy:
    def __init__(self, world, seed):
        self.world = world
        self.random = random.Random(seed)
        self.sent = {}  # the time of each event, by its payload
        self.runs = []
        self.latest = {}
        self.hosts = []
        self.buffer = 8 if seed % 3 == 0 else 512  # a short one causes `EventsLost`
        self.greets = self.random.random() < 0.4
        self.seeds = self.random.choice([["n0"], ["n0", "off"], ["n0", "off"], ["n0", "n1", "off"]])

    def send(self, node):
        payload = b"%d" % len(self.sent)
        self.sent[payload] = self.world.now
        node.send_event("change", payload)

    async def worker(self, name, seeds):
        run = self.latest[name] = Run(self.world.now)
        self.runs.append(run)
        node = gossip.Node(name, seeds=seeds, user_event_buffer=self.buffer)
        events = node.events()
        async with node:
            run.started = self.world.now
            if self.greets:
                self.send(node)
            async for event in events:
                if isinstance(event, gossip.UserEvent):
                    run.events.append(event.payload)
                elif isinstance(event, gossip.EventsLost):
                    run.lost += event.count

    async def command(self, name):
        async with gossip.Node(name, seeds=self.seeds) as node:
            self.send(node)

    def start_workers(self, prefix):
        """They may find each other before they find the pool."""
        names = [f"{prefix}-{number}" for number in range(self.random.randint(1, 3))]
        is_slow = self.random.random() < 0.6
        for name in names:
            slow = [*names, lookup(self.random.uniform(0, 9)), *self.seeds[1:][-1:]]
            self.hosts.append(self.world.start(self.worker, name, slow if is_slow else self.seeds))

    async def step(self, number):
        world, host = self.world, self.random.choice(self.hosts)
        is_up = host.running and self.latest[host.name].started < world.now
        match self.random.choice(["start", "stop", "command", "command", "event", "restart"]):
            case "start":
                self.start_workers(f"w{number}")
            case "command":
                world.start(self.command, f"command-{number}")
            case "event" if is_up:
                self.send(host.node)
            case "stop" if is_up:
                await world.stop(host)
            case "restart":
                await world.restart(host, wait=False)

    async def play(self):
        world, draw = self.world, self.random
        delay = draw.choice([0.001, 0.02, 0.15])
        world.network(loss=draw.choice([0, 0, 0.05]), delay=(delay / 3, delay))
        world.crash(await world.run(self.worker, "off", ["off"]))
        for number in range(draw.randint(1, 4)):
            self.hosts.append(await world.run(self.worker, f"n{number}", self.seeds))
        for _ in range(5):
            self.send(draw.choice(self.hosts).node)
            await asyncio.sleep(3)
        pace = draw.choice([0.3, 1, 4])
        for number in range(16):
            await self.step(number)
            await asyncio.sleep(draw.expovariate(1 / pace))
        await asyncio.sleep(70)
        return self.count()

    def count(self):
        """An event is old for a process if it was sent before that process began."""
        runs, sent = self.runs, self.sent
        running = [self.latest[host.name] for host in self.hosts if host.running]
        return {
            "missed": sum(
                at > run.started and event not in run.events
                for run in running
                for event, at in sent.items()
            ),
            "old": sum(sent[event] < run.begun for run in runs for event in run.events),
            "twice": sum(len(run.events) - len({*run.events}) for run in runs),
            "lost": sum(run.lost for run in runs),
        }


def play(seed):
    return World(seed).play(lambda world: Deploy(world, seed).play())


if __name__ == "__main__":
    logging.disable()
    first, count = map(int, sys.argv[1:])
    for seed in range(first, first + count):
        print(json.dumps({"seed": seed, **play(seed)}), flush=True)
