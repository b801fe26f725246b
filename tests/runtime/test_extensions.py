"""The state that upper layers keep for a node."""

import gossip
from gossip import _internal
from tests.support.nodes import serf_node


class Counting(_internal.Extension):
    def service_counters(self):
        return {"web": {"attempts": 3}}


class Idle(_internal.Extension):
    pass


def test_each_node_has_one_extension_of_each_class():
    a, b = gossip.Node("a"), gossip.Node("b")
    assert _internal.extension(a, Counting) is _internal.extension(a, Counting)
    assert _internal.extension(a, Counting) is not _internal.extension(b, Counting)
    assert isinstance(_internal.extension(a, Idle), Idle)


async def test_a_node_reports_the_counters_of_its_extensions():
    async with serf_node("a") as node:
        for kind in Counting, Idle:
            _internal.extension(node, kind)
        assert node.stats().services == {"web": {"attempts": 3}}
