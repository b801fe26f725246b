"""The manual's two datacenters, with Raft and rules, behind a firewall with its table of ports.

It takes several minutes, so only `ci/run long_manual` runs it. By hand:
`pytest tests/interop/manual/firewall.py -o faulthandler_timeout=3600`.
"""

import asyncio
import re

import pytest

import gossip
from tests.interop.manual import prober
from tests.interop.manual.machine import ROOT, lines_of, machines
from tests.support.manual import block

API = "curl -m 20 http://127.0.0.1:8500/v1"
SEEDS = {1: ("10.1.0.7", "10.1.0.8"), 2: ("10.2.0.7", "10.2.0.8")}  # also the gateways
ADDRESSES = *SEEDS[1], "10.1.0.9", *SEEDS[2], "10.2.0.9"
KEYS = {name: gossip.encode_key(gossip.generate_key()) for name in (1, 2, "wan")}
PORTS = re.findall(
    r"^\| (\d+) \| ([A-Z, ]+) \|[^|]+\|([^|]+)\|", (ROOT / "docs/operations.md").read_text(), re.M
)
CUT = "table ip cut { chain input { type filter hook input priority -1; iif != lo drop; }; }"


def firewall(datacenter):
    sources = {
        "the pool": f"10.{datacenter}.0.0/24",
        "all gateways": ", ".join(SEEDS[1] + SEEDS[2]),
    }
    rules = [
        f"ip saddr {{ {hosts} }} meta l4proto {{ {protocols.lower()} }} th dport {port} accept"
        for port, protocols, open_to in PORTS
        for name, hosts in sources.items()
        if name in open_to
    ]
    head = "type filter hook input priority 0; policy drop; iif lo accept"
    chain = "; ".join([head, "ct state established,related accept", *rules])
    return f"table ip firewall {{ chain input {{ {chain}; }}; }}"


class Host:
    """Every host runs `db`, which may not call `db`. The seeds also have the service `api`."""

    def __init__(self, machine, address):
        self.machine, self.address, self.name = machine, address, machine.home.name
        self.datacenter = int(address.split(".")[1])
        self.is_seed = address in SEEDS[self.datacenter]
        self.programs = []

    async def install(self):
        self.machine.write("gossip.key", KEYS[self.datacenter])
        self.machine.write("wan.key", KEYS["wan"])
        self.machine.write("api.hcl", 'service { name = "api" }')
        await self.machine.run(f"nft '{firewall(self.datacenter)}'")

    def agent_command(self):
        own, other = SEEDS[self.datacenter], SEEDS[3 - self.datacenter]
        options = f"--name {self.name} --bind {self.address} --join {own[0]} --join {own[1]}"
        options += " --key-file gossip.key --data-dir data --raft data/raft --raft-port 8300"
        if not self.is_seed:
            return f"gossip agent --datacenter dc{self.datacenter} {options}"
        options += f" --wan-join {other[1]} --wan-local-port 8304"
        options += " --config-file api.hcl"
        line = lines_of(block("docs/datacenters.md", "wan.key"))[self.datacenter]
        return line.replace(own[0], self.address).replace("...", options)

    async def boot(self):
        connect, address = "gossip connect --wait 300", self.address
        upstreams = "--upstream db.dc1:6001 --upstream db.dc2:6002"
        commands = [
            self.agent_command(),
            f"{connect} db --local 5432 --listen {address}:21000 {upstreams}",
        ]
        if self.is_seed:
            # As in the manual, its two listeners have one port, and two addresses.
            commands.append(f"{connect} --gateway --listen {address}0:8443 --wan {address}:8443")
        self.programs = [await self.machine.start(f"exec {each}") for each in commands]

    async def shut_down(self, signal):
        await asyncio.gather(*(each.stop(signal) for each in self.programs))

    async def serves(self):
        """Reads, writes and allowed calls work in both datacenters."""
        for each in self.programs:
            await each.says("started |ready: ")
        for name in "dc1", "dc2":
            await self.machine.until(f"{API}/kv/color?dc={name} -G -d raw", "blue")
            await self.machine.until(f"{API}/kv/{self.name}?dc={name} -X PUT", "true")
            read = "bash -c 'head -1 < /dev/tcp/127.0.0.1/6000'"
            await self.machine.until(
                f"gossip connect web --upstream db.{name}:6000 -- {read}", "rows"
            )

    async def votes(self):
        voter = rf'"Node":"{self.name}"[^}}]*"Voter":true'
        await self.machine.until(f"{API}/operator/raft/configuration", voter)

    async def boot_while_cut_off(self):
        await self.machine.run(f"nft '{CUT}'")
        await self.boot()
        await self.programs[0].says("not synced yet")
        await self.programs[1].says("db may not call db: no rule allows it")
        await self.machine.until(f"{API}/health/service/api", "not synced yet", code=22)
        await self.machine.run("nft delete table ip cut")


@pytest.mark.cell(30, seconds=400)
async def test_no_denied_call_passes_and_nothing_is_absent_while_machines_come_and_go():
    async with machines(*(f"{each} {each}0" for each in ADDRESSES)) as made:
        hosts = [Host(*each) for each in zip(made, ADDRESSES, strict=True)]
        for host in hosts:
            await host.install()
        await asyncio.gather(*(each.boot() for each in hosts))
        for first in made[0], made[3]:
            await first.until(f"{API}/kv/color -X PUT -d blue", "true")
            for rule in "--deny '*'", "web.dc1", "web.dc2":
                await first.run(f"gossip intention create {rule} db")
        probers = [
            await each.start(f"PYTHONPATH=$PYTHONPATH:{ROOT} python -P {prober.__file__}")
            for each in made
        ]

        async def check(host):
            await host.serves()
            await host.votes()
            assert not [each.machine.home.name for each in probers if "WRONG" in each.said()]

        for host, job in zip(hosts, probers, strict=True):
            await check(host)
            for result in "refused 6001", "refused 6002", "found kv", "found health":
                await job.says(result)
        for host in hosts:
            await host.shut_down("TERM")
            await host.boot()
            await check(host)
        for host in hosts:
            await host.shut_down("KILL")
            await host.machine.run("rm -r data")
            host.name += "-new"
            await (host.boot() if host.is_seed else host.boot_while_cut_off())
            await check(host)
