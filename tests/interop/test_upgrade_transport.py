"""Nodes with `transport="tcp"` in a pool with the last release and with Go, where UDP passes."""

import base64
from contextlib import AsyncExitStack

import pytest

from tests.interop.lab.addresses import Network
from tests.interop.lab.releases import COMMITS, KEY, SPREAD, START_SECONDS, Node
from tests.interop.lab.serf import SerfAgent


@pytest.mark.cell(processes=5, seconds=20)
@pytest.mark.parametrize("release", [COMMITS["0.6.0"]])
async def test_members_without_the_transport_get_udp_notice_nothing_and_are_named(release):
    async with AsyncExitStack() as stack:
        network = Network()
        stack.callback(network.close)
        seeds, nodes = [f"{network.host(1)}:7946"], []
        for number, name in enumerate(["tcp-1", "old", "tcp-2", "udp"], 1):
            is_old = name == "old"
            node = Node(
                name, network.host(number), release=release if is_old else None, seeds=seeds
            )
            if name.startswith("tcp"):
                node.settings["transport"] = "tcp"
            nodes.append(await stack.enter_async_context(node))
        key = base64.b64encode(bytes.fromhex(KEY)).decode()
        go = SerfAgent("go", network.host(5), f"-encrypt={key}", f"-join={seeds[0]}")
        await stack.enter_async_context(go)

        names = {"go", *(each.name for each in nodes)}
        for each in nodes:
            await each.sees(names)
        for each in nodes:
            await each.call("event", name=each.name)
            for other in names - {each.name}:
                assert await each.call("ping", name=other) > 0
        for each in nodes:
            for sender in nodes:
                await each.saw("told", SPREAD, name=sender.name)

        first, old, second, udp = nodes
        for each in first, second:

            def named(node=each):
                lines = " ".join(node.complaints)
                return "must pass to them: go, old." in lines or len(node.complaints) == 2 or None

            await each.until("names the members", START_SECONDS, named)
            assert all("take only UDP packets" in line for line in each.complaints)
            listed = [line.split("to them: ")[1].split(". ")[0] for line in each.complaints]
            assert sorted(", ".join(listed).split(", ")) == ["go", "old"]
        assert old.complaints == udp.complaints == []
        assert [line for line in go.log if "[ERR]" in line or "[WARN]" in line] == []
        assert sum(each.count("suspected", "failed") for each in nodes) == 0
