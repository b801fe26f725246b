"""Which agents share the Services of a cluster, and when a new agent stops a rollout."""

import asyncio
from types import SimpleNamespace

import httpx2
import pytest

import gossip
import gossip.sim
from gossip.agent.component import Context
from gossip.agent.components.kubernetes import KubernetesSyncComponent, KubernetesWatchComponent
from gossip.agent.kubernetes import credentials, service_cache
from gossip.agent.settings import AgentConfig
from gossip.catalog import Services
from tests.support.kubernetes_objects import endpoint_slice, pod, service

NAMES = [f"shop{number}" for number in range(10)]
BALANCERS = [service(each, "LoadBalancer", externalIPs=["203.0.113.1"]) for each in NAMES]
OBJECTS = {
    "services": [*BALANCERS, service("jobs", "ClusterIP")],
    "endpointslices": [endpoint_slice(x, pod("192.0.2.1", "n1")) for x in (*NAMES, "jobs")],
}


@pytest.fixture
def start(monkeypatch):
    """Starts an agent of the cluster `prod`. Its API server answers with the agent's `status`."""
    agents = {}  # an agent's name also stands for its kubeconfig

    async def connect(name, _):
        async def respond(request):
            agent = agents[name]
            if "watch" in request.url.params:
                await asyncio.sleep(2)
                return httpx2.Response(agent.status)
            items = agent.objects.get(request.url.path.split("/")[-1])
            page = {"metadata": {"resourceVersion": "1"}, "items": items}
            return httpx2.Response(agent.status, json=page)

        transport = httpx2.MockTransport(respond)
        return httpx2.AsyncClient(base_url="http://127.0.0.1", transport=transport)

    async def program(name, namespaces):
        config = AgentConfig(
            kubernetes_cluster="prod",
            kubernetes_namespaces=namespaces,
            kubernetes_routable_pods=True,
            kubernetes_config=name,
        )
        seeds = [] if name == "n1" else ["n1"]
        async with gossip.Node(name, seeds=seeds, state=True) as node, Services(node) as services:
            context = agents[name].context = Context(node, config)
            context.services = services
            async with (
                KubernetesWatchComponent(context).running(),
                KubernetesSyncComponent(context).running(),
            ):
                await asyncio.Event().wait()

    async def start(world, name, ca=b"blue", objects=OBJECTS, status=200, namespaces=("default",)):
        agent = agents[name] = SimpleNamespace(ca=ca, objects=objects, status=status)
        agent.host = world.start(program, name, namespaces)
        await asyncio.sleep(2 if status == 200 else 12)
        return agent

    monkeypatch.setattr(service_cache, "connect", connect)
    monkeypatch.setattr(credentials, "check", lambda _: None)
    monkeypatch.setattr(credentials, "ca_digest", lambda name: agents[name].ca)
    return start


def copies(agent, names=NAMES):
    return {len(agent.context.catalog.find(each)) for each in names}


@gossip.sim.test(seeds=1)
async def test_another_cluster_with_the_same_name_takes_no_share(world, start):
    blue = [await start(world, name) for name in ("n1", "n2", "n3")]
    for name in "n4", "n5":
        await start(world, name, b"green", objects={})
    assert copies(blue[0]) == {2}


@gossip.sim.test(seeds=1)
async def test_an_agent_that_announces_no_ca_keeps_its_share(world, start):
    old, *_ = [await start(world, name) for name in ("n1", "n2", "n3")]
    del old.context.node.state["kubernetes/prod/ca"]
    await asyncio.sleep(2)
    assert copies(old) == {2}


@gossip.sim.test(seeds=1)
async def test_a_pod_is_registered_once_while_the_ca_rotates(world, start):
    await start(world, "n1")
    assert copies(await start(world, "n2", b"rotated"), ["jobs"]) == {1}


@pytest.mark.parametrize("namespaces", [["default"], ["default", "shop"]])
@gossip.sim.test(seeds=1)
async def test_a_forbidden_agent_stops_the_rollout_until_it_has_listed(world, start, namespaces):
    await start(world, "n1")
    new = await start(world, "n2", status=403, namespaces=namespaces)
    for new.status, stops in (403, True), (503, True), (200, False), (403, False):
        await asyncio.sleep(20)
        assert new.context.must_stop_rollout() == stops


@pytest.mark.parametrize(
    ("other", "status"),
    [({"status": 403}, 403), ({"ca": b"green"}, 403), ({}, 503)],
    ids=["never had a role", "another cluster", "outage"],
)
@gossip.sim.test(seeds=1)
async def test_other_faults_stop_no_rollout(world, start, other, status):
    await start(world, "n1", **other)
    assert not (await start(world, "n2", status=status)).context.must_stop_rollout()


@gossip.sim.test(seeds=1)
async def test_a_rollout_goes_on_once_the_last_agent_with_permission_has_failed(world, start):
    old = await start(world, "n1")
    new = await start(world, "n2", status=403)
    world.kill(old.host)
    await asyncio.sleep(20)
    assert not new.context.must_stop_rollout()
