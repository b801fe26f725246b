"""After random edits of valid files and a reload, an agent has what a new agent has with those
files, or the reload has failed and asked for a restart. Unchanged checks keep their status.

The manual's exceptions (docs/operations.md, docs/http.md, and "Services" in docs/edge-cases.md):

* A check that keeps its id, its type and its service keeps its status, even if it has changed.
* A sidecar without a port in the file keeps its port. Here each sidecar has a port.
* Only a restart applies a setting such as `datacenter`.
* A reload removes no encryption key, and keeps the primary key. Here there are no keys.
* Invalid definitions and changes by hand: see test_definition_sync.py.

To repeat a seed: GOSSIP_FIRST_SEED=N GOSSIP_TEST_SEEDS=1.
"""

import asyncio
import json
import logging
import os
import random
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

import gossip
from gossip._admin import commands
from gossip.agent import lifecycle
from gossip.agent.config.merge_sources import load_settings
from gossip.catalog import TCP, Health
from tests.agent.restartable_agent import RestartableAgent
from tests.support.http_client import ask
from tests.support.waiting import until

pytestmark = pytest.mark.sockets(runs=1)

FIRST_SEED = int(os.environ.get("GOSSIP_FIRST_SEED", "1"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("GOSSIP_TEST_SEEDS", "3")))
RELOADS = 12

SERVICES = "web", "api", "db"
KINDS = {"ttl": "1h"}, {"ttl": "2h", "status": "passing"}, {"tcp": "127.0.0.1:1", "interval": "9s"}
HANDLERS = "user:deploy=true", "user:deploy=false", "query:load,user:drain=true"
TOKEN_SETTINGS = "http_token_file", "http_read_token_file", "http_service_token_file"
FLAGS = {"name": "a", "bind": "127.0.0.1:0", "http": "127.0.0.1:0", "serve": "off"}


class Files:
    """The configuration, with a method for each kind of edit."""

    def __init__(self, folder, rng):
        self.folder, self.rng = folder, rng
        self.services, self.settings = {}, {}
        self.checks = {}  # by id: the definition, the service, and whether it is inside the service
        self.tokens = []  # all that were ever written
        for each in self.edits():
            each()

    def edits(self):
        return [
            *[self.edit_service] * 3,
            *[self.edit_check] * 5,
            self.edit_settings,
            self.edit_token,
        ]

    def some(self, items):
        return self.rng.sample(items, self.rng.randint(0, len(items)))

    def edit_service(self):
        id = self.rng.choice(SERVICES)
        sidecar = {"port": self.rng.randint(21000, 21001), "check": KINDS[0]}
        fields = {
            "name": "shop",
            "port": self.rng.randint(80, 81),
            "tags": self.some(["v1", "v2"]),
            "meta": {"zone": self.rng.choice("ab")},
            "connect": {"sidecar_service": sidecar},
            "checks": self.some(KINDS),  # their ids are generated
        }
        self.services[id] = {"id": id, "name": id} | dict(self.some([*fields.items()]))
        if self.rng.random() < 0.2:
            del self.services[id]

    def edit_check(self):
        id = self.rng.choice("cde")
        new = self.rng.choice(KINDS), self.rng.choice([*self.services, ""]), self.rng.random() < 0.5
        old = self.checks.get(id, new)
        self.checks[id] = tuple(map(self.rng.choice, zip(old, new, strict=True)))
        if self.rng.random() < 0.15:
            del self.checks[id]

    def edit_settings(self):
        for name, value in {
            "tags": {tag: self.rng.choice("xy") for tag in self.some(["role", "zone"])},
            "event_handlers": self.some(HANDLERS),
            "handler_timeout": self.rng.choice([None, 5]),
            "datacenter": self.rng.choice([None, None, "eu"]),
        }.items():
            self.settings[name] = value

    def edit_token(self):
        """Removes a token's line, or writes a new token to its file or to another file."""
        name = self.rng.choice(TOKEN_SETTINGS)
        if self.rng.random() < 0.3:
            self.settings[name] = None
            return
        self.tokens.append(f"{self.rng.getrandbits(128):x}")
        file = self.folder / f"{name}{self.rng.randrange(2)}"
        file.touch(0o600)
        file.write_text(self.tokens[-1])
        is_of_service = name == "http_service_token_file"
        self.settings[name] = (
            [f"{self.rng.choice(SERVICES)}={file}"] if is_of_service else str(file)
        )

    def write(self):
        services = {id: {"checks": []} | each for id, each in self.services.items()}
        separate = []
        for id, (kind, owner, is_inside) in self.checks.items():
            check = {"id": id, "name": id, **kind}
            if is_inside and owner in services:
                services[owner]["checks"] = [*services[owner]["checks"], check]
            elif owner in ("", *services):
                separate.append(check | {"service_id": owner})
        shuffled = self.rng.sample([*services.values()], len(services))
        content = {**self.settings, "services": shuffled, "checks": separate}
        text = json.dumps({name: value for name, value in content.items() if value})
        (self.folder / "agent.json").write_text(text)
        print(text)


@asynccontextmanager
async def started(files, **flags):
    def read():
        return load_settings(FLAGS | flags, [str(files.folder / "agent.json")], environment={})

    agent, lines = lifecycle.Agent(read, reloads=True), []
    task = asyncio.create_task(agent.run(lambda line, _: lines.append(line)))
    try:
        await until(lambda: lines or task.done())
        yield agent
    finally:
        agent.stop()
        await task


async def state_of(agent, tokens):
    context, catalog = agent.context, agent.context.catalog
    server = context.servers["http"]
    published = [each for name in catalog.own.values() for each in catalog.find(name.name)]
    return {
        "services": {id: replace(each, check_ids=()) for id, each in catalog.own.items()},
        "checks": {
            id: (each.service_id, each.name, catalog._checks.kind(id))
            for id, each in catalog.own_checks.items()
        },
        "lookups": {each.service.id: {check.id for check in each.checks} for each in published},
        "records": {*agent.node.state},
        "tags": dict(agent.node.tags),
        "handlers": [worker.handler for worker in agent._outer_components[-1]._workers],
        "handler_timeout": context.config.handler_timeout,
        "datacenter": context.config.datacenter,
        "tokens": (server.api.tokens, [await read_with(server, each) for each in tokens]),
    }


async def read_with(server, token):
    return (await ask(server.address, "agent/services", X_Consul_Token=token)).status


def statuses(agent):
    checks = agent.context.catalog.own_checks.values()
    return {(each.id, each.type, each.service_id): each.status for each in checks}


@pytest.mark.parametrize("seed", SEEDS)
async def test_a_reload_equals_a_start(seed, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(lifecycle, "log_to_stderr", lambda *_: logging.NullHandler())
    monkeypatch.setattr(lifecycle, "set_level", lambda *_: None)
    monkeypatch.setattr(TCP, "look", lambda _: asyncio.Event().wait())  # only reports set a status
    rng = random.Random(seed)
    files = Files(tmp_path, rng)
    files.write()
    async with started(files, **{"data_dir": str(tmp_path / "data")} if seed % 2 else {}) as agent:
        for _ in range(RELOADS):
            for id, kind, _ in sorted(statuses(agent)):
                if kind == "ttl":
                    agent.context.catalog.report(id, rng.choice([*Health]))
            before = statuses(agent)
            for edit in rng.choices(files.edits(), k=rng.randint(0, 8)):
                edit()
            files.write()
            await agent.reload()
            async with started(files) as new:
                expected = await state_of(new, files.tokens)
                initial = statuses(new)
            found = await state_of(agent, files.tokens)
            is_moved = found["datacenter"] != expected["datacenter"]
            assert agent.context.reloaded is not is_moved
            assert agent.context.needs_restart == "datacenter" * is_moved
            if is_moved:
                del found["datacenter"], expected["datacenter"]
            assert found == expected
            assert statuses(agent) == {key: before.get(key, each) for key, each in initial.items()}
    errors = {each.message for each in caplog.records if each.levelno >= logging.ERROR}
    assert errors <= {"restart the agent to apply the changes to: datacenter"}


async def test_a_reload_that_needs_a_restart_fails_until_the_change_is_undone(tmp_path):
    async with RestartableAgent(tmp_path, log_level="error") as a:
        a.configure(log_level="warn", datacenter="other")
        for _ in range(2):
            with pytest.raises(gossip.StateError, match=r"restart the agent .*: datacenter$"):
                await commands.reload(a.context)
        assert a.context.config.log_level == "warning"
        a.configure(log_level="warn")
        await commands.reload(a.context)
