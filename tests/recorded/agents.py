"""Agents with a `--data-dir`: what a release is given to store, and what must be found again."""

import asyncio
import json
import subprocess
import sys
from base64 import b64decode
from contextlib import AsyncExitStack, asynccontextmanager
from urllib.parse import quote

from tests.interop.engine.pool import PACKAGES, SITE, WITHIN
from tests.interop.lab.agent import Agent
from tests.recorded.recordings import has, host, records_of
from tests.support.http_client import ask
from tests.support.page_data import Page
from tests.support.processes import worker_process
from tests.support.waiting import until

KINDS = {"plain": "agent", "raft": "raft", "signed": "intentions"}
"""The kinds of agents, each with its line in `FIRST_RELEASE`."""

TODAY = f"{SITE}:{PACKAGES}"
KEYS = {
    "pool.key": "7Qm0rXnB3kq1uJ8dVw2yZc5tHf9LpA4sGe6NxT0iKbo=",
    "wan.key": "c2P8vR1aY6mWq4Ez0LhJ7dUo3XbN9fKs5TgC2iVy8Dw=",
    "service.key": "Hn4kS9xB2eQ7uZ0wMj5rFa8LcV1yTd6Gp3oKi0NhXsE=",
}
INTENTIONS = {"web": "allow", "*": "deny"}
DENIAL = {
    "Kind": "service-intentions",
    "Name": "db",
    "Sources": [{"Name": "web", "Action": "deny"}],
}
TAGS = {"rack": "7", "owner": "zoë"}
TTL = {"TTL": "1h"}
SERVICE = {"ID": "api-1", "Port": 81, "Address": "127.0.0.9", "Tags": ["v1"], "Meta": {"a": "b"}}
CHECKS = {  # the service, the status and the output of each
    "service:api-1": ("api-1", "passing", "fine"),
    "added": ("api-1", "warning", "slow"),
    "disk": ("", "warning", "full"),
}
DEFINED_CHECK = {"of-web": ("web", "passing", "fine")}
EXTERNAL = {"Node": "db", "Address": "127.0.0.10", "Service": {"Service": "sql", "Port": 5432}}


class Site:
    """The agent `a`, whose folder is recorded. A plain one has the member `b` in its pool, and
    reaches the gateway `c` of another datacenter."""

    def __init__(self, stack, version, kind, folder, packages, hosts):
        self.version, self.kind, self.folder = version, kind, folder
        self._stack, self._packages = stack, packages
        self._hosts = {name: host(version, number) for number, name in enumerate("abcd", hosts)}
        for name, key in KEYS.items():
            (folder / name).touch(0o600)
            (folder / name).write_text(key)

    @property
    def has_denial(self):
        """Whether the file of `a` denies a call that a command has allowed since."""
        return self.kind == "plain" and has(self.version, "denials of files")

    async def start(self, name, *, raft=True, **settings):
        """The agent `d` is like `a`, but has new folders."""
        address, folder = self._hosts[name], self.folder
        options = [f"--dns={address}:8600", f"--key-file={folder}/pool.key"]
        if self.kind == "raft" and raft:
            options.append(f"--raft={folder}/{name}/raft")
            settings["raft_expect"] = 1
        elif self.kind == "signed":
            settings["service_key_file"] = f"{folder}/service.key"
        elif self.kind == "plain" and name in "ac":
            options += [f"--wan={address}:8302", f"--wan-key-file={folder}/wan.key"]
        if name == "a":
            settings["tags_file"] = f"{folder}/a/tags.json"
            settings["service"] = {"name": "web", "check": {"ttl": "1h"}}
            if self.has_denial:
                settings.setdefault("config_entries", {"bootstrap": [DENIAL]})
        (file := folder / f"{name}.json").touch(0o600)
        file.write_text(json.dumps(settings))
        agent = Agent(name, address, folder, f"--config-file={file}", *options)
        self._stack.push_async_callback(agent.close)
        self._stack.push(lambda _, error, __: error and error.add_note(agent.report()))
        await agent.start(site=self._packages)
        return agent

    async def command(self, *arguments):
        command = "env", f"PYTHONPATH={self._packages}", sys.executable, "-P", "-m", "gossip"
        await asyncio.to_thread(subprocess.check_output, [*command, *map(str, arguments)])


@asynccontextmanager
async def site_of_agents(version, kind, folder, packages=TODAY, hosts=None):
    """hosts: the number of the first address, if not that of the recording."""
    hosts = hosts or 20 + 10 * [*KINDS].index(kind)
    async with AsyncExitStack() as stack:
        yield Site(stack, version, kind, folder, packages, hosts)


async def has_neighbors(agent):
    async def look():
        members = (await agent.says("agent/members")).json
        alive = {each["Name"] for each in members if each["Status"] == 1}
        return alive == {"a", "b"} and len((await agent.says("catalog/datacenters")).json) == 2

    await until(look, WITHIN, every=0.1)


async def delete_a_key_from_before_raft(site):
    """It stays in the state file, beside the record that a group has had it."""
    agent = await site.start("a", raft=False)
    await agent.says("kv/before-raft", b"x")
    await agent.stop()
    agent = await site.start("a")
    assert (await agent.says("kv/before-raft?raw")).body == b"x"
    assert (await ask(agent.address, "kv/before-raft", method="DELETE")).status == 200
    await agent.stop()


async def override_the_denial(site):
    """The rule is older than the denial, so only a record tells that the denial has applied."""
    path = "connect/intentions/exact?source=web&destination=db"
    agent = await site.start("a", config_entries={})
    await agent.says(path, {"Action": "allow"})
    await agent.stop()
    agent = await site.start("a")
    assert (await agent.says(path)).json["Action"] == "deny"
    await agent.says(path, {"Action": "allow"})
    await agent.stop()


async def lose_an_app(site, agent):
    """No other member sees its only worker fail."""
    pool = {"seeds": [f"{agent.address.host}:7946"], "key": KEYS["pool.key"]}
    bind = f"{agent.address.host}:7950"
    async with worker_process("shop", site._packages, name="w", bind=bind, **pool):
        await Page(agent).value("verdict", such=lambda it: it["apps"] and it["apps"][0]["name"])
    await check_lost_app(agent)


async def check_lost_app(agent):
    def is_down(verdict):
        return [(it["name"], it["is_down"]) for it in verdict["apps"]] == [("shop", True)]

    await Page(agent).value("verdict", such=is_down)


async def write(site):
    if site.kind == "raft" and has(site.version, "keys before raft"):
        await delete_a_key_from_before_raft(site)
    if site.has_denial:
        await override_the_denial(site)
    version, agent = site.version, await site.start("a")
    for key, (value, flags) in {**keys_of(version), "deleted": (b"x", 0)}.items():
        await agent.says(f"kv/{quote(key)}?flags={flags}", value)
    assert (await ask(agent.address, "kv/deleted", method="DELETE")).status == 200
    if has(version, "intentions"):
        for source, action in {**INTENTIONS, "deleted": "allow"}.items():
            path = f"connect/intentions/exact?source={source}&destination=db"
            await agent.says(path, {"Action": action})
        assert (await ask(agent.address, path, method="DELETE")).status == 200
        (agent.folder / "root.pem").write_text(await root_of(agent))
    if has(version, "external nodes"):
        await agent.says("catalog/register", EXTERNAL)
    await register(agent, version)
    if has(version, "crashes"):
        await lose_an_app(site, agent)
    tags = [f"{name}={value}" for name, value in TAGS.items()]
    await site.command("tags", f"--rpc-addr={agent.address.host}:7373", *tags)
    if has(version, "archive"):
        file = agent.folder / "keys.snap"
        await site.command("snapshot", f"--http-addr={agent.address}", "save", file)
    await agent.stop()

    agent = await site.start("a")  # only a restart leaves the markers of unreported checks
    if site.kind == "plain":
        await site.start("b", seeds=[f"{agent.address.host}:7946"])
        await site.start("c", datacenter="dc2", wan_join=[f"{agent.address.host}:8302"])
        await has_neighbors(agent)
    await check(agent, version)
    await agent.stop()


def keys_of(version):
    """The value and the flags of each."""
    return {f"app/{key}": (value, len(value)) for key, value in records_of(version).items()}


def checks_of(version):
    return CHECKS | (DEFINED_CHECK if has(version, "checks of defined services") else {})


async def register(agent, version):
    await agent.says("agent/service/register", {"Name": "api", "Check": TTL, **SERVICE})
    for name in "resting", "deleted":
        await agent.says("agent/service/register", {"Name": name})
    await agent.says("agent/service/deregister/deleted", b"")
    await agent.says("agent/service/maintenance/resting?enable=true&reason=move", b"")
    await agent.says("agent/check/pass/service:web", b"")
    for id, (service, status, output) in checks_of(version).items():
        if not id.startswith("service:"):
            await agent.says("agent/check/register", {"Name": id, "ServiceID": service, **TTL})
        await agent.says(f"agent/check/update/{id}", {"Status": status, "Output": output})


async def root_of(agent):
    return (await agent.says("agent/connect/ca/roots")).json["Roots"][0]["RootCert"]


async def check_intentions(agent):
    rules = (await agent.says("connect/intentions")).json
    assert {(it["SourceName"], it["DestinationName"], it["Action"]) for it in rules} == {
        (source, "db", action) for source, action in INTENTIONS.items()
    }


async def check_shared_data(agent, version):
    """What an archive of `gossip snapshot` has, too."""
    rows = (await agent.says("kv/?recurse")).json
    found = {row["Key"]: (b64decode(row["Value"] or ""), row["Flags"]) for row in rows}
    assert found == keys_of(version)
    if has(version, "intentions"):
        await check_intentions(agent)
    if has(version, "external nodes"):
        [row] = (await agent.says("catalog/service/sql")).json
        assert (row["Node"], row["Address"], row["ServicePort"]) == ("db", "127.0.0.10", 5432)


async def check(agent, version):
    await check_shared_data(agent, version)
    services = (await agent.says("agent/services")).json
    assert services.keys() == {"web", "api-1", "resting"}
    assert {name: services["api-1"][name] for name in SERVICE} == SERVICE
    checks = (await agent.says("agent/checks")).json
    del checks["service:web"]  # its saved status holds only until the machine reboots
    assert checks.pop("_service_maintenance:resting")["Status"] == "critical"
    found = {id: (it["ServiceID"], it["Status"], it["Output"]) for id, it in checks.items()}
    assert found == checks_of(version), found
    if has(version, "crashes"):
        await check_lost_app(agent)
    if has(version, "tags file"):
        assert TAGS.items() <= (await agent.says("agent/self")).json["Member"]["Tags"].items()
    if has(version, "intentions"):
        assert await root_of(agent) == (agent.folder / "root.pem").read_text()
    assert not [line for line in agent.log if "ERROR" in line or "left out" in line]
