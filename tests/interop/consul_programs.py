"""Programs that write to Consul, at three of our agents: Patroni, and OpenTofu or Terraform.

`python -m tests.interop.consul_programs` takes five minutes; with `database`, `state` or
`provider` behind it only one of them runs. `peers/clients.sh` gets the programs.
"""

import asyncio
import itertools
import json
import os
import shutil
import signal
import sys
import tempfile
from base64 import b64decode
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import partial
from pathlib import Path

from gossip.servers.http.kv_grants import Grants
from tests.interop.engine.pool import ROOT
from tests.interop.lab.addresses import Network
from tests.interop.lab.agent import Agent
from tests.interop.lab.process import Process
from tests.support import waiting
from tests.support.http_client import ask
from tests.support.manual import block
from tests.support.signing_agents import secret

PEERS = ROOT / "build/peers"
WITHIN = 120.0
TTL = 40  # of Patroni; its session has half of that
RETRY = 19  # it gives up when its agent is away for longer
STALL = 26.0  # longer than the session's TTL, and shorter than twice that
FULL_TOKEN, OWN_TOKEN = "the-full-token", "the-token-of-db"
NO_ROOT = ["unshare", "--user", "--map-user=1000", "--map-group=1000"]  # as PostgreSQL wants it


@asynccontextmanager
async def agents(folder, *options):
    network = Network()
    made = [
        Agent(f"agent-{n}", network.host(n), folder, f"--join={network.host(1)}") for n in (1, 2, 3)
    ]
    async with AsyncExitStack() as stack:
        stack.callback(network.close)
        for agent in made:
            agent.options += [f"--raft={agent.folder / 'raft'}", *options]
            stack.push_async_callback(agent.close)
            await agent.start()
        await made[0].says(f"kv/ready?token={FULL_TOKEN}", body=b"1")
        yield made


def token_options(folder):
    """The manual's settings, with which Patroni needs only the token of its service."""
    own = secret(folder, "db.token", OWN_TOKEN)
    settings = block("docs/from-consul.md", "db=service/db/").replace(
        "/etc/gossip/db.token", str(own)
    )
    full = secret(folder, "full.token", FULL_TOKEN)
    return f"--http-token-file={full}", f"--config-file={secret(folder, 'agent.toml', settings)}"


async def back(agent):
    """Kills an agent, and starts it again."""
    agent.kill()
    await agent.close()
    await agent.start()


class Database(Process):
    """PostgreSQL, looked after by a Patroni that asks one agent."""

    def __init__(self, name, agent, folder):
        super().__init__(name)
        self.host, self.folder = agent.address.host, folder / name
        self.folder.mkdir()
        [programs] = Path("/usr/lib/postgresql").glob("*/bin")
        self.psql = [str(programs / "psql"), "-h", self.host, "-U", "postgres", "-Atc"]
        who = {"username": "postgres", "password": "p"}
        access = ["host all all 127.0.0.0/8 trust", "host replication all 127.0.0.0/8 trust"]
        dcs = {"ttl": TTL, "loop_wait": 2, "retry_timeout": RETRY, "synchronous_mode": True}
        self._config = {
            "scope": "db",
            "name": name,
            "restapi": {"listen": f"{self.host}:8008", "connect_address": f"{self.host}:8008"},
            "consul": {"host": str(agent.address)},
            "bootstrap": {"dcs": dcs, "initdb": ["data-checksums"]},
            "postgresql": {
                "listen": f"{self.host}:5432",
                "connect_address": f"{self.host}:5432",
                "data_dir": str(self.folder / "data"),
                "bin_dir": str(programs),
                "pg_hba": access,
                "parameters": {"unix_socket_directories": ""},
                "authentication": {"superuser": who, "replication": who},
            },
        }
        self.use_token(OWN_TOKEN)

    def use_token(self, token):
        self._config["consul"]["token"] = token
        (self.folder / "patroni.yml").write_text(json.dumps(self._config))

    async def start(self):
        path = f"PYTHONPATH={PEERS / 'patroni'}"
        command = [sys.executable, "-m", "patroni", str(self.folder / "patroni.yml")]
        await self.spawn([*NO_ROOT, "env", path, *command])

    async def stop(self):
        """With its PostgreSQL."""
        with suppress(ProcessLookupError, TimeoutError):
            self.signal(signal.SIGTERM)
            await self.ended(30.0)
        await self.crash()

    async def crash(self):
        """Kills Patroni, and ends its PostgreSQL without a shutdown."""
        with suppress(ProcessLookupError):
            self.kill()
        left = self.folder / "data/postmaster.pid"
        if left.exists():
            with suppress(ProcessLookupError):
                os.kill(int(left.read_text().split()[0]), signal.SIGQUIT)
        await self.close()

    async def role(self):
        """`f` if it takes writes, `t` if it is a replica; empty if it does not answer."""
        return await self.sql("select pg_is_in_recovery()")

    async def sql(self, text):
        """Returns the output; empty if the statement fails."""
        process = await asyncio.create_subprocess_exec(
            *self.psql, text,
            stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.DEVNULL,
        )  # fmt: skip
        return (await process.communicate())[0].decode().strip()


async def roles(databases):
    found = "".join([await each.role() or "-" for each in databases])
    assert found.count("f") < 2, "two databases take writes"
    return found


async def until(databases, wanted):
    async with asyncio.timeout(WITHIN):
        while await roles(databases) != wanted:
            pass


async def stays(databases, wanted, seconds):
    end = asyncio.get_running_loop().time() + seconds
    while asyncio.get_running_loop().time() < end:
        found = await roles(databases)
        assert found == wanted, f"{found} instead of {wanted}"


class Orders:
    """Inserts rows at whichever database takes them, and remembers those that it confirms."""

    def __init__(self, databases):
        self._databases, self._numbers, self.confirmed = databases, itertools.count(), set()

    async def insert(self):
        for each in self._databases:
            number = str(next(self._numbers))
            if await each.sql(f"insert into orders values ({number})") == "INSERT 0 1":
                self.confirmed.add(number)

    async def assert_all_at(self, leader):
        count = len(self.confirmed)
        await waiting.until(lambda: len(self.confirmed) > count, WITHIN, every=0.1)
        confirmed = {*self.confirmed}
        assert confirmed - {*(await leader.sql("select * from orders")).split()} == set()
        return f"with all {len(confirmed)} confirmed rows"


async def until_key(agent, name, condition):
    async def holds():
        reply = await ask(agent.address, f"kv/service/db/{name}?token={OWN_TOKEN}")
        return reply.status == 200 and condition(reply.json[0])

    await waiting.until(holds, WITHIN, every=0.5)


async def until_synchronous(agent, replica):
    await until_key(agent, "sync", lambda row: f'"sync_standby":"{replica.name}"' in text_of(row))


def text_of(row):
    return b64decode(row["Value"] or "").decode()


async def troubles(made, pair, orders):
    one, two = pair
    one.use_token(OWN_TOKEN)
    one.signal(signal.SIGHUP)
    [mark] = Grants(("db",)).session_marks
    await until_key(made[0], "leader", lambda row: row.get("Session", "").endswith(mark))
    await stays(pair, "ft", 5.0)
    print("Patroni: the leader changed from the full token to its own by a reload")
    one.signal(signal.SIGSTOP)
    await stays(pair, "ft", STALL)
    one.signal(signal.SIGCONT)
    await stays(pair, "ft", 5.0)
    print(f"Patroni: nothing changed when the leader stood still for {STALL:g} s")
    for agent in made:
        await back(agent)
        await stays(pair, "ft", 5.0)
    print("Patroni: nothing changed when each agent crashed and came back")
    await until_synchronous(made[0], two)
    await one.stop()
    await until(pair, "-f")
    print(f"Patroni: the replica followed when its leader ended, {await orders.assert_all_at(two)}")
    await one.start()
    await until_synchronous(made[0], one)
    await orders.assert_all_at(two)
    await two.crash()
    await until(pair, "f-")
    print(f"Patroni: the replica followed after a crash, {await orders.assert_all_at(one)}")


async def database(made, folder):
    """A leading Patroni that stands still, and an agent that crashes, change nothing. When the
    leader ends or crashes, its replica follows. Patroni has only the token of its service."""
    pair = one, two = [Database(f"db-{n}", made[n], folder) for n in (0, 1)]
    try:
        one.use_token(FULL_TOKEN)
        await one.start()
        await until(pair, "f-")
        await two.start()
        await until(pair, "ft")
        assert await one.sql("create table orders (number int)")
        orders = Orders(pair)
        played = asyncio.create_task(troubles(made, pair, orders))
        await waiting.repeat(orders.insert, until=played, every=0.2)
        assert not [line for agent in made for line in agent.log if "may not" in line]
    except BaseException:
        print(one.report(), two.report(), sep="\n")
        raise
    finally:
        await asyncio.gather(one.stop(), two.stop())


STATE = """
terraform {
  backend "consul" {
    address = "%s"
    scheme  = "http"
    path    = "state"
  }
}
resource "terraform_data" "large" {
  input = join("", [for a in range(50) : join("", [for b in range(50) : sha512("${a} ${b}")])])
  provisioner "local-exec" { command = "touch begun; while [ ! -e go-on ]; do sleep 0.1; done" }
}
output "sum" { value = sha256(terraform_data.large.output) }
"""


def tofu():
    path = f"{PEERS / 'tofu/bin'}:{os.environ['PATH']}"
    program = shutil.which("tofu", path=path) or shutil.which("terraform")
    assert program is not None, "neither OpenTofu nor Terraform is here"
    return program


async def run_tofu(folder, *words):
    process = await asyncio.create_subprocess_exec(
        tofu(), *words, cwd=folder, env={**os.environ, "CHECKPOINT_DISABLE": "1"},
        stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT,
    )  # fmt: skip
    return (await process.communicate())[0].decode(), process.returncode


async def state(made, folder):
    """A state that is too large for one key is kept, and locked while an agent crashes."""
    run = partial(run_tofu, folder)
    (folder / "main.tf").write_text(STATE % str(made[0].address))
    said, code = await run("init", "-no-color")
    assert code == 0, said
    applying = asyncio.create_task(run("apply", "-auto-approve", "-no-color"))
    while not (folder / "begun").exists():
        assert not applying.done(), applying.result()
        await asyncio.sleep(0)
    await back(made[0])
    said, code = await run("plan", "-no-color")
    assert (code, "state lock" in said) == (1, True), said
    (folder / "go-on").touch()
    said, code = await applying
    assert code == 0, said
    said, code = await run("plan", "-no-color", "-detailed-exitcode")
    assert code == 0, said
    pieces = (await ask(made[1].address, "kv/state/?keys")).json
    assert len(pieces) > 1, pieces
    name = Path(tofu()).name
    print(f"{name}: a state in {len(pieces)} pieces was kept, and locked over a crash")


RESOURCES = """
terraform {
  required_providers {
    consul = { source = "registry.terraform.io/hashicorp/consul" }
  }
}
provider "consul" { address = "%s" }
resource "consul_keys" "app" {
  key {
    path   = "app/color"
    value  = "blue"
    flags  = 7
    delete = true
  }
}
resource "consul_key_prefix" "shop" {
  path_prefix = "shop/"
  subkeys     = { "db/host" = "orders", "empty" = "" }
}
resource "consul_node" "hosted" {
  name    = "hosted"
  address = "127.0.0.9"
  meta    = { zone = "b" }
}
resource "consul_service" "db" {
  name = "db"
  node = consul_node.hosted.name
  port = 5432
  tags = ["primary"]
  meta = { version = "16" }
  check {
    check_id = "db:tcp"
    name     = "port"
    status   = "passing"
    tcp      = "127.0.0.9:5432"
    interval = "5s"
    timeout  = "1s"
  }
  check {
    check_id        = "db:http"
    name            = "page"
    http            = "https://127.0.0.9/up"
    method          = "PUT"
    tls_skip_verify = true
    interval        = "1m0s"
    timeout         = "1s"
    header {
      name  = "Accept"
      value = ["text/plain"]
    }
  }
}
resource "consul_intention" "web" {
  source_name      = "web"
  destination_name = "db"
  action           = "allow"
  description      = "orders"
  meta             = { team = "shop" }
}
"""


async def provider(made, folder):
    """The provider for Consul reads back what it wrote, and removes all of it again."""
    (folder / "main.tf").write_text(RESOURCES % str(made[0].address))
    paths = "kv/?keys", "health/service/db", "catalog/node/hosted", "connect/intentions"

    async def succeeds(*words):
        said, code = await run_tofu(folder, *words, "-no-color")
        assert code == 0, said

    async def stored():
        return [(await ask(made[0].address, path)).json for path in paths]

    before = await stored()
    await succeeds("init", f"-plugin-dir={PEERS / 'provider/plugins'}")
    await succeeds("apply", "-auto-approve")
    assert all(now != old for now, old in zip(await stored(), before, strict=True))
    await succeeds("plan", "-detailed-exitcode")
    await succeeds("destroy", "-auto-approve")
    assert await stored() == before
    print(f"{Path(tofu()).name}: the provider applied, planned no change, and destroyed")


async def main():
    wanted = sys.argv[1:] or ["database", "state", "provider"]
    for program in (each for each in (database, state, provider) if each.__name__ in wanted):
        with tempfile.TemporaryDirectory() as place:
            folder = Path(place)
            options = token_options(folder) if program is database else ()
            async with agents(folder, *options) as made:
                await program(made, folder)


if __name__ == "__main__":
    asyncio.run(main())
