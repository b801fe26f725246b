"""The commands that need a build: of the package by pip, or of Consul. `ci/run weekly` runs them.

By hand: `sh tests/interop/peers/consul.sh`, `sh tests/interop/peers/wheelhouse.sh`, and then
`pytest tests/interop/manual/slow.py -o faulthandler_timeout=3600`.
"""

import re
import sys
from pathlib import Path

import pytest

from tests.interop.manual.machine import ROOT, machines
from tests.interop.manual.operations import INSTALL, UPGRADE, operate
from tests.support.manual import block

BUILD_SECONDS = 1800


async def checkout(machine):
    """Its home becomes a checkout. The machine has Python, but not the package."""
    await machine.run(f"git -C {ROOT} archive HEAD | tar -x")
    del machine.environment["PYTHONPATH"]
    machine.environment |= {
        "PATH": f"/usr/local/bin:{Path(sys.executable).resolve().parent}:/usr/sbin:/usr/bin",
        "PIP_NO_INDEX": "1",
        "PIP_FIND_LINKS": ROOT / "build/wheelhouse",
        "CFLAGS": "-O0",
    }
    await machine.run("! command -v gossip")


@pytest.mark.cell(4, seconds=600)
async def test_pip_installs_the_package_for_systemd_and_for_the_readme():
    async with machines("10.0.0.5", "10.0.0.6") as (first, second):
        await checkout(first)
        await checkout(second)
        await operate(first, second, INSTALL, UPGRADE)

        await first.run("systemctl stop gossip; rm /usr/local/bin/gossip; python3 -m venv .venv")
        first.environment["PATH"] = f"{first.home}/.venv/bin:{first.environment['PATH']}"
        said = await first.run(block("README.md", "demo"), within=BUILD_SECONDS)
        assert re.search("^ok ", said, re.M)
        install, agent = block("README.md", "&& gossip agent").split(" && ")
        await first.run(install, within=BUILD_SECONDS)
        await first.type(agent)
        assert "<html" in await first.run("curl http://127.0.0.1:8500/ui")


CONSUL = """
server = true
bootstrap_expect = 1
bind_addr = "10.0.0.7"
data_dir = "/var/lib/consul"
encrypt = "%s"
disable_update_check = true
service {
  name = "db"
  port = 5432
}
"""


async def with_consul(here):
    """Consul runs as a service of systemd, and has a key and a service."""
    await here.run(f"install {ROOT}/build/consul/consul /usr/local/bin/")
    await here.install("/etc/consul.d/consul.hcl", CONSUL % (here.home / "gossip.key").read_text())
    unit = "[Service]\nExecStart=/usr/local/bin/consul agent -config-dir=/etc/consul.d\n"
    await here.install("/etc/systemd/system/consul.service", unit)
    await here.run("systemctl start consul")
    await here.until("consul kv put app/flag on")


@pytest.mark.cell(3)
async def test_an_agent_takes_the_place_of_consul():
    async with machines("10.0.0.7") as [here]:
        await with_consul(here)
        await here.type(block("docs/from-consul.md", "consul kv export"))
        await here.run("test ! -e /run/units/consul")
        assert await here.run("consul kv get app/flag") == "on\n"
        await here.until("dig @127.0.0.1 -p 8600 +short db.service.consul", "10.0.0.7")


@pytest.mark.cell(4)
async def test_an_agent_runs_beside_consul():
    async with machines("10.0.0.7", "10.0.0.5") as (here, seed):
        await with_consul(here)
        await seed.type("gossip agent --bind 10.0.0.5 --key-file gossip.key")
        await here.run(f"ln -s {ROOT}/examples .")
        await here.type(block("docs/from-consul.md", "beside_consul.py"))
        await here.until("dig @127.0.0.1 -p 8601 +short db.service.consul", "10.0.0.7")
        await seed.until("curl http://127.0.0.1:8500/v1/catalog/service/db", '"ServicePort":5432')
