"""The rules as an agent keeps them: their spelling, their default, and their signature."""

from __future__ import annotations

import asyncio
import json

import pytest

import gossip
from gossip._admin.connect import manager
from gossip._admin.connect.security_warnings import security_warnings
from gossip.catalog import Intentions
from gossip.catalog.intention_store import SIGNED, SignedList
from tests.support.catalog_nodes import SECONDS_MAX, node
from tests.support.signing_agents import (
    ALLOW,
    DENY,
    MATCH,
    NEXT,
    POOL,
    SERVICE,
    agent,
    authorized,
    listed,
    rule,
    secret,
    until,
)

DEFAULT, TIME = "x-consul-default-acl-policy", "x-gossip-rules-time"


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(manager, "POLL_SECONDS", 0.02)


async def test_no_spelling_passes_a_rule_and_of_old_rules_deny_wins():
    async with agent("a") as a:
        shared, rules = a.node.state.shared, Intentions(a.node)
        shared["intention/evil/db"] = json.dumps(ALLOW).encode()
        shared["intention/Evil/DB"] = json.dumps(DENY).encode()
        assert listed(await a.ask(MATCH)) == [("deny", "Evil")]
        assert (await authorized(a, "EVIL"), rules.allows("eVIL", "db")) == (False, False)
        await a.ask(rule("evil"), ALLOW)
        assert await authorized(a, "EVIL")
        assert b"allow" in shared["intention/Evil/DB"]  # for members of earlier releases
        rules.remove("EVIL", "db")
        assert shared.find("intention/") == []


async def test_a_caller_is_a_service_of_one_datacentre():
    async with agent("a") as a:
        await a.ask(rule("web"), ALLOW)
        await a.ask(rule("job.london"), ALLOW)
        assert [await authorized(a, name) for name in ("web", "job")] == [True, False]
        assert [await authorized(a, name, "london") for name in ("web", "job")] == [False, True]
        for domain in ("london.consul", "x.london.consul", "london.consul:1"):
            assert not await authorized(a, "web", domain=domain)
        for domain in ("66432d1f-bff6-6654-d909-47476a64a4a7.consul", "example.org"):
            assert await authorized(a, "web", domain=domain)  # of the server's own authority
        assert (await a.ask(rule("web.dc1").replace("exact", "check"))).json == {"Allowed": True}
        assert Intentions(a.node).allows("job.london", "db")


async def test_an_agent_tells_clients_and_members_that_a_call_needs_a_rule():
    async with agent("a") as a:
        assert (await a.ask(MATCH)).headers[DEFAULT] == "deny"
        assert json.loads(a.node.state["calls-policy"])["allows"] is False
        assert not await authorized(a, "job")


async def test_an_agent_that_has_lost_the_rules_shows_it():
    async with agent("a") as a:
        a.node.state.shared["intention/evil/db"] = json.dumps(DENY).encode()  # by an old member
        first = await until(a, MATCH, lambda got: int(got.headers[TIME]))
        await a.ask(rule("evil"), method="DELETE")
        assert int((await a.ask(MATCH)).headers[TIME]) > int(first.headers[TIME])
    async with agent("a") as a:
        assert (await a.ask(MATCH)).headers[TIME] == "0"
        a.context.ready = lambda: False
        call = {"Target": "db", "ClientCertURI": "spiffe://dc1.consul/ns/default/dc/dc1/svc/evil"}
        assert (await a.ask("agent/connect/authorize", call)).status == 500
        assert (await a.ask(MATCH)).status == 500


async def test_a_member_without_the_service_key_changes_no_rule(tmp_path):
    keyed = {"service_key_file": secret(tmp_path, "key", SERVICE)}
    async with agent("a", **keyed) as a, agent("b", a, **keyed) as b:
        shared = b.node.state.shared  # as any member can write them
        await b.ask(rule("evil"), ALLOW)
        older = shared[SIGNED]
        await b.ask(rule("evil"), DENY)
        newest = shared[SIGNED]
        await until(a, MATCH, lambda got: listed(got) == [("deny", "evil")])
        shared["intention/evil/db"] = json.dumps(ALLOW).encode()
        for forged in (older, newest.replace(b"deny", b"allow"), b"", None):
            seen = shared.index
            shared.pop(SIGNED) if forged is None else shared.update({SIGNED: forged})
            assert not await authorized(b, "evil")
            while shared.get(SIGNED) != newest:
                seen = await shared.changed(SIGNED, since=seen, timeout=SECONDS_MAX)
        assert not await authorized(a, "evil")
        assert "no agent has signed" in str([*security_warnings(b.context.calls)])


async def test_changes_at_two_agents_at_once_both_count():
    async with node("a") as a, node("b") as b:
        one, other = (SignedList(each, lambda: [SERVICE], "dc1") for each in (a, b))
        one.write({"x": b"1", "gone": b"1"})
        other.write({"y": b"2", "gone": None})
        a.state.shared[SIGNED] = b.state.shared[SIGNED]
        assert one.read() == {"x": b"1", "y": b"2"}
        assert SignedList(a, lambda: [SERVICE], "london").read() == {}


async def test_signed_rules_survive_a_restart_and_a_snapshot(tmp_path):
    keyed = {"service_key_file": secret(tmp_path, "key", SERVICE), "data_dir": tmp_path}
    async with agent("a", **keyed) as a:
        await a.ask(rule("evil"), DENY)
        await a.ask(rule("web", "*"), ALLOW)
        saved, record = (await a.ask("snapshot")).body, a.node.state.shared[SIGNED]
        file = tmp_path / "intentions"
        while not (file.exists() and file.read_bytes() == record):
            await a.ask(MATCH)
    async with agent("a", **keyed) as a:
        assert listed(await a.ask(MATCH)) == [("deny", "evil"), ("allow", "web")]
    async with agent("a", service_key_file=secret(tmp_path, "key", NEXT)) as a:
        a.node.state.shared[SIGNED] = record
        assert not await authorized(a, "web")  # it cannot know what the rules say
        await a.ask("snapshot", saved)
        assert [await authorized(a, name) for name in ("web", "evil")] == [True, False]


async def test_python_changes_signed_rules_through_an_agent(tmp_path):
    token = secret(tmp_path, "token", "full")
    keyed = {"service_key_file": secret(tmp_path, "key", SERVICE), "http_token_file": token}
    async with agent("a", **keyed) as a:
        url, seeds = a.context.servers["http"].url, [str(a.node.address)]

        def program():
            with gossip.blocking.Node(
                "p", bind="127.0.0.1:0", seeds=seeds, key=POOL, state=True
            ) as p:
                p.state.changed("calls-policy", since=0, timeout=SECONDS_MAX)
                with pytest.raises(gossip.StateError, match="a token is needed"):
                    Intentions(p, http=url).set("evil", "db", allowed=False)
                rules = Intentions(p, http=url, token_file=token)
                rules.set("evil", "db", allowed=False)
                p.state.shared.changed(SIGNED, since=0, timeout=SECONDS_MAX)
                assert not rules.allows("evil", "db")
                assert p.state.shared.find("intention/") == []
                rules.remove("evil", "db")
                rules.set("job", "db", allowed=True)
                rules.remove("job", "db")  # perhaps before the list has come back

        await asyncio.to_thread(program)
        assert listed(await a.ask(MATCH, X_Consul_Token="full")) == []
