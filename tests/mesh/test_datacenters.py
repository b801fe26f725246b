"""Two datacenters: what `why` and `doctor` see of a cut, and what works after it."""

from __future__ import annotations

import os
from contextlib import AsyncExitStack

import pytest

from gossip import node_config
from gossip.servers.http.wan import forwarder, roots
from tests.support import wan_agents
from tests.support.mesh_pool import datacentres, gateway, program, proxy, rule, said
from tests.support.nodes import QUICK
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
        datacentres(tmp_path) as (one, _, two),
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


def replace_key(keyring, key: bytes) -> None:
    former = keyring.primary
    keyring.add(key)
    keyring.use(key)
    keyring.remove(former)


@pytest.mark.slow
async def test_calls_resume_after_the_gateways_and_roots_were_forgotten(tmp_path, monkeypatch):
    """A wrong key is the cut. tests/virtual/test_wan_partition.py has the real times."""
    times = {"reconnect_timeout": 0.1, "reap_interval": 0.1, "heal_interval": 0.2}
    for name, value in (QUICK | times | {"suspicion_mult": 20}).items():
        monkeypatch.setitem(node_config.WAN, name, value)
    monkeypatch.setattr(roots, "POLL_INTERVAL", 0.1)
    async with (
        datacentres(tmp_path) as (one, here, two),
        gateway(one),
        gateway(two),
        program() as local,
        proxy(two, "db", local=local),
        proxy(here, "web", "db.dc2") as web,
    ):
        certificates = [each.context.calls.certificates for each in (one, here, two)]
        nodes = [each.context.forwarder.node for each in (one, two)]
        assert await said(web.upstreams["db.dc2"]) == b"hi"
        with monkeypatch.context() as cut:
            cut.setattr(roots, "ROOTS_TTL", 0.0)
            replace_key(nodes[1].keyring, os.urandom(32))
            await until(lambda: all(len(each.members()) == 1 for each in nodes))
            await until(lambda: not any(each.remote_roots for each in certificates))
            assert (await here.ask("kv/x?dc=dc2")).status == 500
        replace_key(nodes[1].keyring, nodes[0].keyring.primary)
        await until(lambda: all(each.remote_roots for each in certificates))
        assert await said(web.upstreams["db.dc2"]) == b"hi"
        assert (await here.ask("kv/x?dc=dc2", b"1")).json is True
        assert (await two.ask("kv/x?dc=dc1")).status == 404
