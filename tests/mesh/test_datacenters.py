"""Two datacenters: what `why` and `doctor` see of a cut."""

from __future__ import annotations

import os
from contextlib import AsyncExitStack

import pytest

from gossip.servers.http.wan import forwarder
from tests.support import wan_agents
from tests.support.mesh_pool import gateway, program, proxy, rule
from tests.support.waiting import SECONDS_MAX, until

LOOPS = ["uvloop"]


@pytest.fixture(autouse=True)
def _own_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wan_agents, "KEYS", [os.urandom(32) for _ in range(3)])
    monkeypatch.setattr(forwarder, "QUERY_TIMEOUT", SECONDS_MAX)


@pytest.mark.slow
async def test_why_and_doctor_see_what_is_missing_in_the_other_datacenter(tmp_path) -> None:
    async with (
        AsyncExitStack() as stack,
        wan_agents.datacentres(tmp_path) as (one, _, two),
        gateway(one),
        program() as local,
    ):

        async def why() -> str:
            return (await one.ask("gossip/why-call?source=web&destination=db.dc2")).json["verdict"]

        async def doctor() -> dict[str, str]:
            findings = (await one.ask("gossip/doctor")).json["findings"]
            return {x["code"]: x["level"] for x in findings if x["code"].startswith("wan")}

        await one.ask("agent/connect/ca/roots")
        await until(lambda: one.context.calls.certificates.remote_roots)
        assert "dc2 has no gateway for calls" in await why()
        assert await doctor() == {"wan-calls": "WARN"}
        await stack.enter_async_context(gateway(two))
        assert "db has 0 healthy instances in dc2" in await why()
        await stack.enter_async_context(proxy(two, "db", local=local))
        assert (await why()).startswith("Nothing here keeps web")
        await rule(two, "deny", "web.dc1")
        assert "the rules of dc2 deny the call" in await why()
        await two.context.forwarder.node.close()
        await until(one.context.forwarder.failed)
        assert "no gateway reaches dc2" in await why()
        # With no other gateway left, the local one may be the one that has lost the WAN.
        assert await doctor() == {"wan": "FAIL", "wan-gateway": "WARN"}
