"""A caller that reaches a service only through a gateway stops waiting for its instances."""

import asyncio

import pytest

from gossip._tls.spiffe import ServiceName
from gossip.mesh import gateway_preference, sockets
from gossip.mesh.endpoints import dial_order

DB = ServiceName("db", "dc1")
DETOUR = "a b gateway"


class Caller:
    def __init__(self):
        self.preference, self.now = gateway_preference.GatewayPreference(), 1.0

    async def dials(self, answering, *, refusing="", target=DB, behind_gateway=None):
        """Connects, and returns the addresses that were dialed. All others are silent."""
        dialed = []

        async def dial(route):
            dialed.append(route.address)
            if route.address in refusing.split():
                raise ConnectionRefusedError
            if route.address not in answering.split():
                await asyncio.Event().wait()

        routes = dial_order(target, "abc", ["gateway"])
        if behind_gateway:
            routes = [*dial_order(target, "ab", ()), *dial_order(behind_gateway, (), ["gateway"])]
        await self.preference.connect(target, routes, dial, bool)
        return " ".join(dialed)

    async def learn(self):
        assert [await self.dials("gateway") for _ in range(3)] == [DETOUR, DETOUR, "gateway"]


@pytest.fixture
def caller(monkeypatch):
    caller = Caller()
    monkeypatch.setattr(sockets, "HEAD_START", 0.001)
    monkeypatch.setattr(gateway_preference, "monotonic", lambda: caller.now)
    return caller


async def test_one_connection_a_minute_tries_the_instances_again(caller):
    await caller.learn()
    assert await caller.dials("a gateway", target=ServiceName("web", "dc1")) == "a"
    caller.now += 61
    both = await asyncio.gather(caller.dials("gateway"), caller.dials("gateway"))
    assert both == [DETOUR, "gateway"]
    for seconds, expected in (40, "gateway"), (40, "a"), (0, "a"):
        caller.now += seconds
        assert await caller.dials("a gateway") == expected


async def test_a_caller_returns_to_the_instances_when_the_gateway_fails(caller):
    await caller.learn()
    assert [await caller.dials("a") for _ in range(2)] == ["gateway a", "a"]


async def test_single_detours_change_nothing(caller):
    for _ in range(3):
        assert await caller.dials("gateway") == DETOUR
        assert await caller.dials("a gateway") == "a"


@pytest.mark.parametrize("how", [{"refusing": "a b"}, {"behind_gateway": ServiceName("db", "dc2")}])
async def test_neither_refusals_nor_a_failover_put_the_gateway_first(caller, how):
    assert [await caller.dials("gateway", **how) for _ in range(3)] == [DETOUR] * 3
