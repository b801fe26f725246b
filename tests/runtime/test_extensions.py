"""The state that upper layers keep for a node."""

import gossip
from gossip import _internal
from tests.support.nodes import serf_node


class Counting(_internal.Extension):
    def service_counters(self):
        return {"web": {"attempts": 3}}


class Worried(_internal.Extension):
    def warnings(self):
        return ["two services share a name"]


def test_each_node_has_one_extension_of_each_class():
    a, b = gossip.Node("a"), gossip.Node("b")
    assert _internal.extension(a, Counting) is _internal.extension(a, Counting)
    assert _internal.extension(a, Counting) is not _internal.extension(b, Counting)
    assert isinstance(_internal.extension(a, Worried), Worried)


async def test_a_node_reports_the_counters_and_warnings_of_its_extensions():
    async with serf_node("a") as node:
        for kind in Counting, Worried:
            _internal.extension(node, kind)
        assert node.stats().services == {"web": {"attempts": 3}}
        assert node._describe(None)["shared"] == ["two services share a name"]
