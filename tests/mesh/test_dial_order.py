"""The order of instances, gateways and other datacenters, for a service with many pods."""

from types import SimpleNamespace

from gossip._tls.spiffe import ServiceName
from gossip.mesh import Mesh
from gossip.mesh.endpoints import GATEWAY, Instances
from gossip.mesh.upstreams import Upstreams
from tests.support.catalog_nodes import services
from tests.support.mesh_pool import KEY
from tests.support.waiting import until

API = ServiceName("api", "eu")
PODS = [f"pod-{number}" for number in range(50)]


def entry(node, address="", distance=0.001, datacenter="eu"):
    return {
        "Node": {"Address": node, "Datacenter": datacenter},
        "Service": {"Address": address, "Port": 1, "Weights": {"Passing": 1}},
        "Checks": [],
        "Distance": distance,
    }


def routes(gateways, *lookups, failover=True):
    upstreams = Upstreams(None)
    upstreams.instances[API] = Instances()
    upstreams._on_gateways(SimpleNamespace(body=gateways))
    for each in lookups:
        upstreams._on_instances(API, SimpleNamespace(body=each, headers={}))
    return [*upstreams.routes(API, failover)]


def test_the_first_gateway_is_a_near_one_and_the_second_is_on_the_node_of_a_pod():
    near = [f"blue-{number}" for number in range(20)]
    gateways = [*map(entry, near), entry("green", distance=0.08)]
    found = routes(gateways, [entry("green", each) for each in PODS])
    hosts = [each.address.host for each in found]
    assert [each.is_gateway for each in found[:7]] == [False] * 2 + [True] * 4 + [False]
    assert hosts[2] in near
    assert hosts[3] == "green"
    assert sorted(hosts) == sorted([*PODS, *near, "green"])


def test_the_only_gateway_is_dialed_once():
    found = routes([entry("green")], [entry("green", "pod")])
    assert [each.address.host for each in found] == ["pod", "green"]


def test_another_datacenter_comes_after_twelve_routes_and_vanished_instances_keep_their_order():
    lookups = [entry("blue", each) for each in PODS], [entry("far", datacenter="us")]
    found = routes([entry("blue")], *lookups)
    assert found.pop(12).target == ServiceName("api", "us")
    assert [each.address.host for each in found if not each.is_gateway] == PODS
    assert routes([entry("blue")], *lookups, failover=False) == found


async def test_a_mesh_has_the_same_order():
    async with (
        services("blue", key=KEY) as blue,
        services("green", blue.node, key=KEY, bind="127.0.0.2:0") as green,
        Mesh(blue, "web") as mesh,
    ):
        await green.register(GATEWAY, port=99)
        for port in range(1, 21):
            await blue.register(GATEWAY, id=str(port), port=port)
            await green.register("api", id=str(port), address="192.0.2.1", port=port, native=True)
        await until(lambda: len(blue.find("api") + blue.find(GATEWAY)) == 41)
        target = mesh._endpoint.target("api")
        remote = SimpleNamespace(body=[entry("far", datacenter="us")], headers={})
        mesh._remote.update(target, remote)
        for _ in range(5):
            found = [*mesh._routes(target, failover=True)]
            assert 99 in [each.address.port for each in found[2:4]]
            assert found[12].target.datacenter == "us"
