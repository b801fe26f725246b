"""Follows docs/clusters.md with two clusters and a machine. Needs root, ip, nft, dig and curl."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

import gossip
from tests.interop.lab.machines import Machines
from tests.interop.manual.machine import eventually
from tests.support import coroutines
from tests.support.manual import block, find

from .cluster import Cluster, Lab

MACHINE = "--bind 10.0.0.5 --key-file gossip.key --data-dir data --dns 127.0.0.1:8600"
HTTP = "http://127.0.0.1:8500/v1"
CALL = "curl --max-time 15 http://127.0.0.1:9000/"


@pytest.fixture(autouse=True)
def _long_timeout(monkeypatch):
    monkeypatch.setattr(coroutines, "SECONDS_MAX", 900)


@asynccontextmanager
async def machine_and_clusters(folder):
    async with AsyncExitStack() as stack:
        lab = Lab(stack.enter_context(Machines()), folder, stack)
        # The address of `api` in one cluster belongs to `web` in the other.
        addresses = "10.244.0.2", "10.244.0.3", "10.244.0.4"
        blue = Cluster(
            lab, "blue", 1, dict(zip(("web", "api", "gossip-wan"), addresses, strict=True))
        )
        green = Cluster(
            lab, "green", 2, dict(zip(("api", "web", "gossip-wan"), addresses, strict=True))
        )
        try:
            await each_of([blue, green], Cluster.start)
            yield await lab.boot("machine", "lan", "10.0.0.5/24"), blue, green
        except BaseException as error:
            for job in (job for host in lab.hosts for job in host.jobs):
                if "gossip agent" in job.text or "gossip connect" in job.text:
                    error.add_note(f"{job.machine.home.name}: {job.said()[-2000:]}")
            raise


async def each_of(clusters, action):
    async with asyncio.TaskGroup() as tasks:
        for each in clusters:
            tasks.create_task(action(each))


async def prepare(cluster, variables):
    """Creates the Secrets of docs/kubernetes.md, a Service `web`, and a caller of `api`."""
    for words in "generic gossip-rpc", "generic gossip-tokens":
        lines = find("docs/kubernetes.md", words).text.splitlines()
        await cluster.node.run("\n".join(x for x in lines if "secret" in x or "keygen" in x))
    cluster.set_variables(variables.replace("blue", cluster.name))
    cluster.edit("kustomization.yml", "# - path: gateway-tokens", "- path: gateway-tokens")
    cluster.edit("calls.yml", '"db:5432"', '"api:9000"')
    await cluster.node.run("cd examples/kubernetes; kubectl apply -f web.yml -f calls.yml")
    await cluster.add_endpoint("web")


async def run_api(cluster):
    """Its program answers with the name of the cluster."""
    await cluster.run_pods("api")
    cluster.pods["api"].write("index.html", cluster.name)
    await cluster.pods["api"].start("python -m http.server -b 127.0.0.1 8080", "Serving")


async def is_ready(cluster):
    await cluster.node.until("curl http://127.0.0.1:8500/ready")


async def resolves(host, name, *clusters):
    expected = "".join(f"{each.address}\n" for each in clusters)
    await host.until(f"echo A; dig @127.0.0.1 -p 8600 +short {name} | sort", rf"A\n{expected}\Z")


async def ask(cluster, path, pattern, options=""):
    token = '-H "X-Consul-Token: $(cat http.token)"'
    await cluster.node.until(f"curl {token} {options} '{HTTP}/{path}'", pattern)


async def is_denied(caller, reason):
    """No call succeeds, and the caller's proxy logs the verdict of the called side."""
    proxy = [job for job in caller.jobs if "--upstream" in job.text][-1]

    async def call():
        await caller.run(f"! {CALL}")
        return proxy.said()

    await eventually(call, reason)


async def test_one_pool(tmp_path):
    async def install(cluster):
        await prepare(cluster, block("docs/clusters.md", "three or more machines"))
        await cluster.node.type(block("docs/clusters.md", "kubernetes/gateway.yml"))
        await cluster.run_pods("gossip")
        await is_ready(cluster)
        await cluster.run_pods("gossip-gateway")

    async def start_while_cut_off(cluster):
        await cluster.run_pods("gossip")
        await is_ready(cluster)
        await cluster.run_pods("web")
        await run_api(cluster)

    async with machine_and_clusters(tmp_path) as (machine, blue, green):
        await machine.type(f"gossip agent --datacenter eu {MACHINE}")
        await machine.type(block("docs/clusters.md", "create billing api"))
        await each_of([blue, green], install)
        await resolves(machine, "web.service.consul", blue, green)
        await resolves(green.node, "blue.web.service.consul", blue)
        await ask(green, "kv/color", "true", "-X PUT -d red")
        await ask(blue, "kv/color?raw", "red")

        await blue.run_pods("web")
        await run_api(green)
        await machine.type("gossip connect billing --upstream api:9000")
        await machine.until(CALL, "green")
        await is_denied(blue.pods["web"], "no rule allows it")
        await machine.run("gossip intention create web api")
        await blue.pods["web"].until(CALL, "green")
        await machine.run("gossip intention create --replace --deny web api")
        await blue.pods["web"].until(f"! {CALL}")

        await green.cut_off()
        await green.kill_pods()
        await run_api(blue)
        await machine.until(CALL, "blue")
        await resolves(machine, "web.service.consul", blue)
        await machine.until(f"curl {HTTP}/kv/color?raw", "red")

        # Green forms a pool of its own. Blue has only machines as seeds, and so waits for them.
        await blue.cut_off()
        await blue.kill_pods()
        await blue.node.run("kubectl set env daemonset/gossip GOSSIP_SEEDS=10.0.0.5")
        await each_of([blue, green], start_while_cut_off)
        await is_denied(green.pods["web"], "no rule allows it")
        await is_denied(blue.pods["web"], "no rule allows it")
        await resolves(green.node, "web.service.consul", green)


async def test_a_datacenter_for_each_cluster(tmp_path):
    async def install(cluster):
        cluster.node.write("gossip.key", gossip.encode_key(gossip.generate_key()))
        cluster.node.write("wan.key", (machine.home / "wan.key").read_text())
        await prepare(cluster, block("docs/clusters.md", "gossip-seed"))
        cluster.edit("datacenter.yml", "blue", cluster.name)
        cluster.edit("datacenter.yml", "203.0.113.1", cluster.load_balancer)
        await cluster.node.type(block("docs/clusters.md", "kubernetes/datacenter.yml"))
        await cluster.node.run("kubectl apply -f examples/kubernetes/gateway.yml")  # for `api`
        await cluster.expose_only("gossip-wan")
        await cluster.run_pods("gossip-wan", "gossip")
        await is_ready(cluster)

    async with machine_and_clusters(tmp_path) as (machine, blue, green):
        await machine.type(block("docs/clusters.md", "--wan-key-file"), MACHINE)
        await each_of([blue, green], install)
        members = "gossip members --rpc-auth-file /etc/gossip/rpc/rpc.key"
        await blue.pods["gossip-wan"].until(members, "node-blue")
        await resolves(blue.node, "web.service.consul", blue)
        await resolves(blue.node, "web.service.green.consul", green)
        await resolves(machine, "web.service.blue.consul", blue)
        await machine.run(f"curl -X PUT -d red {HTTP}/kv/color")
        await ask(green, "kv/color?raw&dc=eu", "red")
        await ask(green, "kv/own", "true", "-X PUT -d kept")

        await blue.run_pods("web")
        await run_api(green)
        kubectl, command = block("docs/clusters.md", "kubectl exec").split(" -- ")
        await green.pods[kubectl.split()[2].removesuffix("-0")].run(command)
        await blue.pods["web"].until(CALL, "green")  # by failover
        await machine.type("gossip connect billing --upstream api.green:9000")
        await is_denied(machine, "no rule allows it")
        await green.pods["gossip-wan"].run("gossip intention create billing.eu api")
        await machine.until(CALL, "green")

        await green.cut_off()
        await green.kill_pods()
        await blue.pods["gossip-wan"].run("gossip intention create web api")
        await run_api(blue)
        await blue.pods["web"].until(CALL, "blue")
        await ask(blue, "kv/color?raw&dc=eu", "red")
        await machine.until("dig @127.0.0.1 -p 8600 web.service.green.consul", "SERVFAIL")

        await green.run_pods("gossip-wan", "gossip")
        await is_ready(green)
        await green.run_pods("web")
        await run_api(green)
        await is_denied(green.pods["web"], "no rule allows it")
        await ask(green, "kv/own?raw", "kept")
        await ask(green, "connect/intentions/check?source=web.blue&destination=api", "true")
