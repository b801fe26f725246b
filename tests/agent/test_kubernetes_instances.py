"""Which instances the agents of a cluster register for a Service."""

import asyncio
import subprocess
import sys
from contextlib import asynccontextmanager

import pytest

import gossip
from gossip.agent.component import Context
from gossip.agent.components.kubernetes import KubernetesWatchComponent
from gossip.agent.kubernetes import sync as sync_module
from gossip.agent.kubernetes.instance_assignment import (
    Agents,
    LocalNode,
    UnusableServiceError,
    is_selected,
    local_instances,
)
from gossip.agent.kubernetes.objects import Key, parse_service, parse_slice
from gossip.agent.kubernetes.service_cache import Cluster
from gossip.agent.kubernetes.sync import Sync
from gossip.agent.settings import AgentConfig
from tests.support.catalog_nodes import services
from tests.support.kubernetes_objects import endpoint_slice, pod, service
from tests.support.waiting import until

NODES = [f"n{number}" for number in range(10)]
PORTS = [
    {"name": "http", "port": 80, "nodePort": 30080},
    {"name": "admin", "port": 81, "nodePort": 30081},
]


def config(**settings):
    given = {"cluster": "eu", "namespaces": ["default"], "routable_pods": True} | settings
    return AgentConfig(**{f"kubernetes_{name}": value for name, value in given.items()})


def registered(raw, *slices, failed=(), ipv6=False, **settings):
    """Returns the instances of all agents."""
    alive = [name for name in NODES if name not in failed]
    endpoints = [each for one in slices for each in parse_slice(one).endpoints]
    found = []
    for name in alive:
        node = LocalNode(name, [f"192.0.2.{name[1]}", *[f"2001:db8::{name[1]}"] * ipv6])
        agents = Agents(name, alive, NODES)
        instances = local_instances(parse_service(raw), endpoints, node, agents, config(**settings))
        found += instances.values()
    return found


def addresses(*arguments, **settings):
    return sorted((each.address, each.port) for each in registered(*arguments, **settings))


def test_a_node_port_is_at_the_nodes_of_its_pods_and_at_three_that_forward():
    web, pods = service("web", ports=PORTS), [pod(f"198.18.0.{name[1]}", name) for name in NODES]
    assert len(addresses(web, endpoint_slice("web", pod("198.18.0.1")))) == 3
    assert len(addresses(web, endpoint_slice("web", *pods))) == 10
    assert addresses(web, endpoint_slice("web", pod("198.18.0.1", "n1", ready=False))) == []


def test_terminating_pods_serve_only_while_no_pod_is_ready():
    web = service("web", ports=PORTS, externalTrafficPolicy="Local")
    draining = pod("198.18.0.1", "n1", ready=False, serving=True, terminating=True)
    ended = pod("198.18.0.2", "n2", ready=False, serving=False, terminating=True)
    ready = pod("198.18.0.3", "n3")
    assert addresses(web, endpoint_slice("web", draining, ended, ready)) == [("192.0.2.3", 30080)]
    assert addresses(web, endpoint_slice("web", draining, ended)) == [("192.0.2.1", 30080)]


def test_a_node_port_is_open_only_in_the_address_families_of_its_service():
    web = service("web", ports=PORTS, externalTrafficPolicy="Local", ipFamilies=["IPv6"])
    pods = endpoint_slice("web", pod("2001:db8:1::1", "n1"))
    assert addresses(web, pods, ipv6=True) == [("2001:db8::1", 30080)]
    with pytest.raises(UnusableServiceError, match="no IPv6 address"):
        addresses(web, pods)


def test_a_load_balancer_keeps_two_agents_when_one_of_them_fails():
    web = service("web", "LoadBalancer")
    web["status"] = {"loadBalancer": {"ingress": [{"hostname": "lb.example.com"}]}}
    for name in NODES:
        found = addresses(web, endpoint_slice("web", pod("198.18.0.1")), failed=[name])
        assert found == [("lb.example.com", 80)] * 2
    assert addresses(web) == []


def test_each_pod_is_registered_once_with_its_own_port_unless_its_node_has_failed():
    web = service("web", "ClusterIP")
    old = endpoint_slice("web", pod("198.18.0.1", "n1"), pod("198.18.0.2", "no-agent"))
    new = endpoint_slice("web", pod("198.18.0.3", "n3"), ports={"http": 9090})
    other = endpoint_slice("web", pod("198.18.0.4", "n4"), ports={"admin": 1})
    expected = [("198.18.0.1", 8080), ("198.18.0.2", 8080), ("198.18.0.3", 9090)]
    assert addresses(web, old, old, new, other) == expected
    assert addresses(web, old, new, failed=["n1"]) == expected[1:]


@pytest.mark.parametrize(("port", "expected"), [("admin", 30081), ("81", 30081), ("7", 7)])
def test_the_annotations_of_consul_k8s_are_understood(port, expected):
    given = {"sync": "True", "name": "shop", "port": port, "tags": "a, b", "meta-team": "x"}
    annotations = {f"consul.hashicorp.com/service-{name}": text for name, text in given.items()}
    annotations["gossip/service-weight"] = "5"
    web = service("web", namespace="blue", annotations=annotations, ports=PORTS)
    pods = endpoint_slice("web", pod("198.18.0.1"), ports={"http": 1, "admin": 2})
    found = registered(web, pods)[0]
    assert (found.name, found.port, found.weights) == ("shop", expected, (5, 1))
    assert found.tags == ("k8s", "eu", "a", "b")
    assert (found.meta["team"], found.meta["port-http"]) == ("x", "30080")


@pytest.mark.parametrize(("name", "text"), [("sync", "yes"), ("port", "htp"), ("weight", "0")])
def test_an_invalid_annotation_is_named(name, text):
    with pytest.raises(UnusableServiceError, match=f"service-{name} is .*, not '{text}'"):
        registered(service("web", annotations={f"gossip/service-{name}": text}))


def test_a_backslash_keeps_a_comma_in_a_tag():
    tags = {"consul.hashicorp.com/service-tags": r"use=gzip\,auth\,, a\b ,,v1"}
    found = registered(service("web", annotations=tags), endpoint_slice("web", pod("198.18.0.1")))
    assert found[0].tags == ("k8s", "eu", "use=gzip,auth,", r"a\b", "v1")


@pytest.mark.parametrize("type", ["ClusterIP", "LoadBalancer"])
def test_external_ips_are_used_if_there_is_no_other_address(type):
    web = service("web", type, externalIPs=["203.0.113.5"])
    pods = endpoint_slice("web", pod("198.18.0.1", "n1"))
    assert addresses(web, pods, routable_pods=False) == [("203.0.113.5", 80)] * 2
    assert addresses(web, routable_pods=False) == []
    web["status"] = {"loadBalancer": {"ingress": [{"ip": "203.0.113.9"}]}}
    other = ("198.18.0.1", 8080) if type == "ClusterIP" else ("203.0.113.9", 80)
    assert set(addresses(web, pods)) == {other}


@pytest.mark.parametrize(
    ("raw", "ports", "reason"),
    [
        (service("web", externalTrafficPolicy="Local"), None, "such as 'tainted', has an agent"),
        (service("web", "LoadBalancer"), None, "its load balancer has no address"),
        (service("web"), {"other": 81}, "no pod has its port"),
    ],
)
def test_a_service_with_a_ready_pod_and_no_instance_has_a_reason(raw, ports, reason):
    with pytest.raises(UnusableServiceError, match=reason):
        registered(raw, endpoint_slice("web", pod("198.18.0.1", "tainted"), ports=ports))
    unready = endpoint_slice("web", pod("198.18.0.1", "tainted", ready=False), ports=ports)
    assert registered(raw, unready) == []


def test_all_services_are_those_that_can_be_reached_and_do_not_opt_out():
    def selected(type, annotations, **settings):
        parsed = parse_service(service("web", type, annotations=annotations))
        return is_selected(parsed, config(**settings))

    assert not selected("NodePort", {})
    assert selected("NodePort", {}, services="all")
    assert not selected("NodePort", {"gossip/service-sync": "false"}, services="all")
    assert not selected("ClusterIP", {}, services="all", routable_pods=False)


def put(cluster, name, namespace, *pods, event="ADDED"):
    """Hands a Service and its pods to the cluster's watches, as the API server would."""
    raws = (
        service(name, "ClusterIP", namespace=namespace),
        endpoint_slice(name, *(pod(each, "n2") for each in pods), namespace=namespace),
    )
    for watch, raw in zip(cluster._watches, raws, strict=True):
        raw["metadata"]["resourceVersion"] = "1"
        watch._handle_event({"type": event, "object": raw})
        watch.listed.set()


@asynccontextmanager
async def syncing(on_synced=lambda: None, **settings):
    given = config(namespaces=["default", "shop"], **settings)
    async with services("n1") as catalog:
        cluster = Cluster(given)
        sync = Sync(cluster, catalog, given, on_synced)
        task = asyncio.create_task(sync.run())

        async def has(*expected):
            await until(lambda: {(e.name, e.address) for e in catalog.own.values()} == {*expected})

        try:
            yield cluster, sync, catalog, has
        finally:
            task.cancel()
            await asyncio.wait([task])


@pytest.mark.sockets(runs=1)
async def test_saved_checks_are_discarded_only_after_the_instances_are_registered():
    registered = []
    async with syncing(lambda: registered.append(len(catalog.own))) as (cluster, _, catalog, _):
        put(cluster, "web", "default", "198.18.0.1", "198.18.0.2")
        await until(lambda: registered)
    assert registered[0] == 2


@pytest.mark.sockets(runs=1)
async def test_services_of_two_namespaces_merge_only_if_asked():
    async with syncing() as (cluster, sync, _, has):
        put(cluster, "web", "unlisted", "198.18.0.9")
        put(cluster, "web", "shop", "198.18.0.1")
        await has(("web-shop", "198.18.0.1"))
        put(cluster, "web-shop", "default", "198.18.0.2")
        await has(("web-shop", "198.18.0.2"))
        assert "default/web-shop has the same name" in sync.skipped[Key("shop", "web")]
        put(cluster, "web-shop", "default", event="DELETED")
        await has(("web-shop", "198.18.0.1"))
    async with syncing(merge_namespaces=True) as (cluster, _, _, has):
        put(cluster, "web", "shop", "198.18.0.1")
        put(cluster, "web", "default", "198.18.0.2")
        await has(("web", "198.18.0.1"), ("web", "198.18.0.2"))


@pytest.mark.sockets(runs=1)
async def test_instances_beyond_the_limit_or_deregistered_by_hand_come_back(monkeypatch):
    monkeypatch.setattr(sync_module, "INSTANCES_MAX", 1)
    monkeypatch.setattr(sync_module, "RETRY_SECONDS", 0.01)
    async with syncing() as (cluster, sync, catalog, has):
        put(cluster, "a", "default", "198.18.0.1")
        await has(("a", "198.18.0.1"))
        put(cluster, "b", "default", "198.18.0.2")
        await until(lambda: "at most 1 instances" in sync.skipped.get(Key("default", "b"), ""))
        put(cluster, "a", "default", event="DELETED")
        await has(("b", "198.18.0.2"))
        await catalog.deregister(*catalog.own)
        await has(("b", "198.18.0.2"))


@pytest.mark.slow
@pytest.mark.sockets(runs=1)
async def test_an_agent_registers_4096_instances_and_no_more():
    async with syncing() as (cluster, sync, catalog, _):
        put(cluster, "a", "default", *(f"198.18.{n // 250}.{n % 250 + 1}" for n in range(4097)))
        await until(lambda: sync.skipped, 60)
        assert len(catalog.own) == 4096
        assert "at most 4096 instances" in sync.skipped[Key("default", "a")]


@pytest.mark.sockets(runs=1)
async def test_a_new_agent_takes_over_the_pods_of_its_node():
    async with syncing() as (cluster, _, catalog, has):
        put(cluster, "web", "default", "198.18.0.1")
        await has(("web", "198.18.0.1"))
        async with services("second", catalog.node) as second:
            second.node.state["kubernetes/eu"] = b"n2"
            await has()
        await has(("web", "198.18.0.1"))


@pytest.mark.sockets(runs=1)
async def test_a_namespace_in_which_nothing_is_found_is_mentioned_once(caplog):
    async with syncing() as (cluster, _, _, has):
        put(cluster, "a", "default", "198.18.0.1")
        await has(("a", "198.18.0.1"))
        put(cluster, "a", "default", "198.18.0.2")
        await has(("a", "198.18.0.2"))
    [message] = [each for each in caplog.messages if "namespace" in each]
    assert "the namespace shop has no Service to register" in message
    assert message.endswith("kubernetes_services=all")


def test_the_api_server_is_asked_to_leave_out_other_namespaces():
    cluster = Cluster(config(namespaces=["default", "shop"]))
    for name in ("default", "kube-system", "shop", "team"):
        cluster._all_namespaces.objects[Key("", name)] = True
    assert cluster._selector() == "metadata.namespace!=kube-system,metadata.namespace!=team"


@pytest.mark.parametrize("missing", ["cluster", "namespaces"])
def test_the_cluster_needs_a_name_and_a_list_of_namespaces(missing, tmp_path):
    settings = config(**{missing: None}, config=tmp_path / "none")
    with pytest.raises(gossip.ConfigError, match=f"kubernetes_{missing}"):
        KubernetesWatchComponent(Context(gossip.Node("a"), settings))


@pytest.mark.slow
def test_other_agents_do_not_import_the_client():
    code = "import sys, gossip.cli.agent; assert not {'lightkube', 'httpx2'} & {*sys.modules}"
    subprocess.run([sys.executable, "-c", code], check=True)
