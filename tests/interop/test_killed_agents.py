"""Agents are killed at random under writes of keys, rules and services, and lose nothing that they
have confirmed. GOSSIP_TEST_KILLS=200 makes it a long run."""

import asyncio
import itertools
import os
import random
import tempfile
from base64 import b64decode
from collections import defaultdict
from contextlib import closing, suppress
from pathlib import Path

import pytest

from tests.interop.engine.pool import WITHIN
from tests.interop.lab.addresses import Network
from tests.interop.lab.agent import Agent
from tests.support.http_client import ask
from tests.support.waiting import fault_lasts, until

KILLS = int(os.environ.get("GOSSIP_TEST_KILLS", "4"))
KINDS = "key", "rule", "service"
WRITERS_PER_KIND, NAMES_PER_WRITER = 2, 8


def request(kind, name, value):
    """Returns the method, path and body of a write. A value of None deletes."""
    if kind == "service":
        if value is None:
            return "PUT", f"agent/service/deregister/{name}", b""
        return "PUT", "agent/service/register", {"Name": name, "Meta": {"value": value}}
    path = (
        f"kv/{name}" if kind == "key" else f"connect/intentions/exact?source={name}&destination=db"
    )
    if value is None:
        return "DELETE", path, None
    return (
        "PUT",
        path,
        value.encode() if kind == "key" else {"Action": "deny", "Description": value},
    )


async def contents(agent):
    """The value of each item, or None if the agent does not serve yet."""
    paths = "kv/?recurse", "connect/intentions", "agent/services"
    keys, rules, services = replies = [await ask(agent.address, path) for path in paths]
    if any(reply.status not in (200, 404) for reply in replies):
        return None
    rows = keys.json if keys.status == 200 else ()
    return {
        **{("key", row["Key"], ""): b64decode(row["Value"]).decode() for row in rows},
        **{("rule", row["SourceName"], ""): row["Description"] for row in rules.json},
        **{("service", id, agent.name): row["Meta"]["value"] for id, row in services.json.items()},
    }


class Ledger:
    """allowed: for each item, its last confirmed value, and those of later writes without an
    answer. An item is a kind, a name, and for a service its agent."""

    def __init__(self, agents, rng):
        self.allowed = defaultdict(lambda: {None})
        self.confirmed = 0
        self._agents, self._rng, self._values = agents, rng, itertools.count()

    async def write(self, kind, writer, stopped):
        """One writer has one request at a time, so the writes of an item have an order."""
        while not stopped.is_set():
            agent = self._rng.choice(self._agents)
            name = f"w{writer}-{self._rng.randrange(NAMES_PER_WRITER)}"
            value = None if self._rng.random() < 0.3 else str(next(self._values))
            item = kind, name, agent.name if kind == "service" else ""
            self.allowed[item].add(value)
            method, path, body = request(kind, name, value)
            with suppress(OSError, IndexError):  # no connection, or no answer
                if (await ask(agent.address, path, body, method=method)).status == 200:
                    self.allowed[item] = {value}
                    self.confirmed += 1

    async def losses(self, agent):
        if (found := await contents(agent)) is None:
            return ["it does not serve"]
        return [
            f"{item} is {found.get(item)}, not one of {values}"
            for item, values in self.allowed.items()
            if item[2] in ("", agent.name) and found.get(item) not in values
        ]

    async def check(self, agent):
        async def is_whole():
            return not await self.losses(agent)

        with suppress(AssertionError, TimeoutError):  # in a pool, gossip may still be under way
            await until(is_whole, WITHIN, every=0.1)
        assert not await self.losses(agent), agent.report()


@pytest.mark.cell(3, seconds=10 * KILLS)
@pytest.mark.parametrize("size", [1, 3])
async def test_a_kill_loses_nothing_that_was_confirmed(size):
    rng = random.Random(size)
    with tempfile.TemporaryDirectory() as place, closing(Network()) as network:
        hosts = [network.host(number + 1) for number in range(size)]
        seeds = [f"--join={host}" for host in hosts] if size > 1 else []
        agents = [Agent(f"a{n}", host, Path(place), *seeds) for n, host in enumerate(hosts)]
        ledger = Ledger(agents, random.Random(rng.random()))
        try:
            await asyncio.gather(*(agent.start() for agent in agents))
            for _ in range(KILLS):
                stopped, goal = asyncio.Event(), ledger.confirmed + 50
                victims = rng.sample(agents, rng.randint(1, size))
                async with asyncio.TaskGroup() as writers:
                    for kind, writer in itertools.product(KINDS, range(WRITERS_PER_KIND)):
                        writers.create_task(ledger.write(kind, writer, stopped))
                    await until(lambda goal=goal: ledger.confirmed >= goal, WITHIN)
                    await fault_lasts(rng.uniform(0, 0.3))
                    for agent in victims:
                        agent.kill()
                    stopped.set()
                for agent in victims:
                    await agent.close()
                await asyncio.gather(*(agent.start() for agent in victims))
                for agent in agents:
                    await ledger.check(agent)
            print(f"{size} agents: {KILLS} kills, {ledger.confirmed} confirmed writes, none lost")
        finally:
            for agent in agents:
                await agent.close()
