"""Agents and clients under Unix users of their own, and the manual's steps to upgrade them.

`python -m tests.interop.closed_access` upgrades an agent under Spring Cloud, Patroni and py-consul.
It needs root, `peers/released.sh`, `peers/clients.sh` and `peers/spring.sh`.
"""

import asyncio
import itertools
import os
import shutil
import signal
import sys
import tempfile
from contextlib import AsyncExitStack, asynccontextmanager, closing
from pathlib import Path

import gossip
from tests.interop import consul_programs, spring_cloud
from tests.interop.engine import pool
from tests.interop.lab.addresses import Network
from tests.interop.lab.agent import Agent
from tests.interop.lab.process import Process
from tests.interop.lab.releases import LAST, site_of
from tests.support import waiting
from tests.support.http_client import ask
from tests.support.manual import block
from tests.support.signing_agents import secret
from tests.support.users import NAMELESS

UNIT_USER = 61184  # the first that systemd gives to a unit with DynamicUser
WITHIN = 180.0

PY_CONSUL = """
import itertools, sys, time, consul, requests
client = consul.Consul(sys.argv[1])
for number in itertools.count():
    try:
        client.agent.service.register("job", check=consul.Check.ttl("1m"))
        client.agent.check.ttl_pass("service:job")
        client.kv.put("job/round", str(number))
        client.kv.get("job/round")
        print("served", flush=True)
    except consul.ACLPermissionDenied as error:
        print("403", error, flush=True)
    except (requests.RequestException, consul.ConsulException) as error:
        print("away", type(error), flush=True)
    time.sleep(0.05)
"""


def as_user(user):
    """The user may read all files, because Python and the checkout may be in root's home."""
    reads = "--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search"
    ids = f"--reuid={user}", "--regid=65534", "--clear-groups"
    return "setpriv", *ids, *reads, "env", "HOME=/nonexistent"


def packages(release):
    return f"{pool.engine_site(release)}:{site_of(release) if release else pool.PACKAGES}"


def command(release):
    return "env", f"PYTHONPATH={packages(release)}", sys.executable, "-P", "-m", "gossip"


async def shell(text, release=None):
    """Runs commands of the manual as root, with the `gossip` of a release."""
    text = f'gossip() {{ {" ".join(command(release))} "$@"; }}\n{text}'
    process = await asyncio.create_subprocess_exec("bash", "-ec", text, stdout=-1, stderr=-2)
    said = (await process.communicate())[0].decode()
    assert process.returncode == 0, said
    return said


def until(condition):
    return waiting.until(condition, WITHIN, every=0.1)


class Unit(Agent):
    """An agent as the example unit runs it. users: its variable GOSSIP_HTTP_USERS."""

    def __init__(self, name, host, folder, *options):
        keys = f"--key-file={folder / 'gossip.key'}", f"--rpc-auth-file={folder / 'rpc.key'}"
        super().__init__(name, host, folder, *keys, "--dns=off", *options)
        self.folder.mkdir()
        os.chown(self.folder, UNIT_USER, -1)
        self.users = []

    async def start_release(self, release):
        variables = [f"GOSSIP_HTTP_USERS={','.join(self.users)}"] if self.users else []
        await self.start(*as_user(UNIT_USER), *variables, site=packages(release))

    async def restart(self, release):
        self.signal(signal.SIGQUIT)
        await self.ended(WITHIN)
        await self.close()
        await self.start_release(release)

    async def name_users(self, *expected):
        """The manual's first step. Its command shows only those that are connected at the time."""
        found = set()

        async def has_all():
            found.update((await shell(block("docs/upgrading.md", "dport = :8500"))).split())
            return found >= {*expected}

        await until(has_all)
        self.users = sorted(found)

    async def assert_only_strangers_are_refused(self):
        assert not [line for line in self.log if "has refused" in line]
        assert (await ask(self.address, "kv/any", user=NAMELESS)).status == 403
        await until(lambda: any("has refused" in line for line in self.log))


@asynccontextmanager
async def site():
    """Yields a folder with the agents' keys, a network, and a function that keeps a process."""
    async with AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        folder.chmod(0o755)
        for name in "gossip.key", "rpc.key":
            os.chown(secret(folder, name, gossip.generate_key()), UNIT_USER, -1)
        network, kept = stack.enter_context(closing(Network())), []

        def keep(process):
            kept.append(process)
            stack.push_async_callback(getattr(process, "crash", process.close))
            return process

        try:
            yield folder, network, keep
        except BaseException as error:
            error.add_note("\n".join(each.report()[-3000:] for each in kept))
            raise


class PyConsul(Process):
    async def start(self, agent, user):
        await self.spawn([*as_user(user), sys.executable, "-c", PY_CONSUL, agent.address.host])

    async def is_served_again(self):
        """Also asserts that nothing was refused since the last call."""
        lines = [self.log.popleft() for _ in range(len(self.log))]
        await until(lambda: self.log.count("served") >= 3)
        assert not [line for line in (*lines, *self.log) if line.startswith("403")]


async def upgrade_under_three_clients():
    async with site() as (folder, network, keep):
        raft = f"--raft={folder / 'a/raft'}", "--raft-expect=1"
        agent = keep(Unit("a", network.host(1), folder, *raft))
        await agent.start_release(LAST)
        await agent.says("kv/config/shop/color", b"0")

        database = keep(consul_programs.Database("db", agent, folder))
        database.use_token(None)
        shutil.chown(database.folder, "daemon")
        await database.start([*as_user("daemon"), f"HOME={database.folder}"])
        shop = keep(spring_cloud.Shop("shop"))
        shop.token, shop.inside = "", as_user("www-data")
        await shop.start("5.1", agent, folder)
        job = keep(PyConsul("job"))
        await job.start(agent, "nobody")

        writes = itertools.count()

        async def all_work(color):
            await job.is_served_again()
            await waiting.until(lambda: has_color(color), WITHIN, every=3)
            await until(lambda: database.sql("select 1 where not pg_is_in_recovery()"))
            rounds = sum("the leader with the lock" in line for line in database.log) + 2
            await until(lambda: sum("the leader with the lock" in x for x in database.log) > rounds)
            assert (await agent.says("health/service/shop")).json
            print(f"all three clients work {color}")

        async def has_color(color):
            """Writes each time, since Spring misses a change that comes before its first watch."""
            await agent.says("kv/config/shop/color", f"{color}, {next(writes)}".encode())
            shown = await ask(gossip.Address(agent.address.host, 8080), "/colors")
            return color in shown.text

        await all_work("before the upgrade")
        await agent.name_users("daemon", "www-data", "nobody")
        await agent.restart(LAST)
        await all_work("with the variable")
        await agent.restart(None)
        await all_work("after the upgrade")
        await agent.assert_only_strangers_are_refused()
        for client in database, shop:
            assert not [line for line in client.log if "Permission denied" in line]
        assert not [line for line in database.log if "demot" in line]


if __name__ == "__main__":
    asyncio.run(upgrade_under_three_clients())
