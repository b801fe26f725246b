"""Which service may call which, asked by HTTP and in Python."""

from __future__ import annotations

import asyncio
from urllib.parse import quote

import pytest

import gossip
from gossip.agent.config.merge_sources import load_settings
from gossip.catalog import Intention, Intentions
from gossip.servers.http import Server
from tests.support.catalog_nodes import SECONDS_MAX, node, services
from tests.support.http_client import ask, server

PATH = "connect/intentions/exact?source={}&destination={}"


async def test_the_most_exact_intention_decides() -> None:
    async with node("a") as a:
        rules = Intentions(a)
        assert not rules.allows("web", "db")
        assert Intentions(a, default=True).allows("web", "db")
        for source, destination, allowed in (
            ("*", "*", False),
            ("web", "*", True),
            ("*", "db", False),
            ("web", "db", True),
        ):
            rules.set(source, destination, allowed=allowed, description="x")
            assert rules.allows("web", "db") is allowed
        assert [each.precedence for each in rules.all()] == [9, 8, 6, 5]
        assert not rules.allows("job", "mail")
        rules.remove("web", "db")
        rules.remove("web", "db")
        assert rules.decisive("web", "db") == Intention("*", "db", False, "x")
        rules.set("a/b c", "*x", allowed=True)
        assert rules.all()[0] == Intention("a/b c", "*x", True)
        a.state.shared["intention/job/db"] = b"["
        assert not rules.allows("job", "db")  # what cannot be read forbids
        for name in ("", "x" * 129):
            with pytest.raises(gossip.ArgumentError, match="1 to 128"):
                rules.set("web", name, allowed=True)


async def test_programs_of_consul_read_and_write_them() -> None:
    async with server("a") as a, server("b", a.services.node) as b:
        empty = await ask(b.address, "connect/intentions")
        assert empty.json == []
        waiting = asyncio.create_task(ask(b.address, f"connect/intentions?index={empty.index}"))
        deny = {"Action": "deny", "Description": "no"}
        assert (await ask(a.address, PATH.format("*", "db"), deny)).json is True
        async with asyncio.timeout(SECONDS_MAX):
            [rule] = (await waiting).json
        assert (rule["SourceName"], rule["Action"], rule["Precedence"]) == ("*", "deny", 8)
        assert (await ask(a.address, PATH.format("*", "db"))).json == rule
        assert (await ask(a.address, PATH.format("web", "db"))).status == 404
        match = "connect/intentions/match?by=destination&name="
        assert (await ask(b.address, f"{match}db")).json == {"db": [rule]}
        assert (await ask(b.address, f"{match}zz")).json == {"zz": None}
        check = PATH.replace("exact", "check")
        assert (await ask(b.address, check.format("web", "db"))).json == {"Allowed": False}
        assert (await ask(b.address, check.format("db", "web"))).json == {"Allowed": False}
        client = {"ClientCertURI": "spiffe://x.consul/ns/default/dc/dc1/svc/web", "Target": "db"}
        for method in ("PUT", "POST"):
            told = await ask(b.address, "agent/connect/authorize", client, method=method)
            assert (told.json["Authorized"], "* => db" in told.json["Reason"]) == (False, True)
        assert (await ask(a.address, PATH.format("*", "db"), method="DELETE")).status == 200
        assert (await ask(a.address, "connect/intentions")).json == []


async def test_no_setting_allows_a_call_without_a_rule() -> None:
    async with services("a") as a, Server(a, "127.0.0.1:0") as served:
        path = PATH.replace("exact", "check").format("web", "db")
        assert (await ask(served.address, path)).json == {"Allowed": False}
    with pytest.raises(gossip.ConfigError, match=r"intention create '\*' '\*'"):
        load_settings({"default_intention": "allow"}, environment={})
    assert load_settings({"default_intention": "deny"}, environment={})


@pytest.mark.parametrize(
    ("path", "body", "status", "said"),
    [
        (PATH.format("web", "db"), {"Permissions": [{}]}, 501, "whole connections"),
        (PATH.format("web", "db"), {"Action": "perhaps"}, 400, "allow or deny"),
        (PATH.format("web", ""), {"Action": "allow"}, 400, "which services"),
        ("connect/intentions/match?by=name", None, 400, "by=source"),
        ("agent/connect/authorize", {"Target": "db", "ClientCertURI": "web"}, 400, "spiffe"),
        ("connect/ca/roots", None, 500, "--key-file"),
    ],
)
async def test_what_cannot_be_is_refused(path, body, status, said) -> None:
    async with server("a") as a:
        answer = await ask(a.address, path, body)
        assert (answer.status, said in answer.text) == (status, True), answer.text


async def test_old_clients_name_an_intention_by_its_id() -> None:
    async with server("a") as a:
        names = {"SourceName": "web", "DestinationName": "db"}
        made = await ask(a.address, "connect/intentions", names | {"Action": "deny"}, method="POST")
        path = f"connect/intentions/{made.json['ID']}"
        rule = (await ask(a.address, path)).json
        assert (await ask(a.address, "connect/intentions")).json == [rule]
        assert (await ask(a.address, path, {"Action": "allow"})).json == made.json
        assert (await ask(a.address, path)).json == rule | {"Action": "allow"}
        assert (await ask(a.address, path, method="DELETE")).json is True
        assert (await ask(a.address, path)).status == 404


async def test_an_update_by_id_may_repeat_the_names_but_not_change_them() -> None:
    async with server("a") as a:
        rule = {"SourceName": "old", "DestinationName": "db", "Action": "deny"}
        made = await ask(a.address, "connect/intentions", rule, method="POST")
        for names, status, action in (
            ({"SourceName": "new"}, 400, "deny"),
            ({"DestinationName": "cache"}, 400, "deny"),
            ({"SourceName": "OLD", "DestinationName": ""}, 200, "allow"),
        ):
            update = rule | names | {"Action": "allow"}
            reply = await ask(a.address, f"connect/intentions/{made.json['ID']}", update)
            [stored] = (await ask(a.address, "connect/intentions")).json
            assert (reply.status, stored["SourceName"], stored["Action"]) == (status, "old", action)


async def test_the_list_has_only_the_intentions_that_match_its_filter() -> None:
    async with server("a") as a:
        await ask(a.address, PATH.format("web", "db"), {"Action": "allow", "Meta": {"by": "ops"}})
        await ask(a.address, PATH.format("*", "*"), {"Action": "deny"})
        for expression, sources in (
            ("DestinationName == db", ["web"]),
            ("Meta.by == ops", ["web"]),
            ("Precedence != 9", ["*"]),
            ('SourcePeer == "" and SourcePartition is empty', ["web", "*"]),
            ("", ["web", "*"]),
        ):
            found = await ask(a.address, f"connect/intentions?filter={quote(expression)}")
            assert [each["SourceName"] for each in found.json] == sources, expression
        assert (await ask(a.address, "connect/intentions?filter=Source==web")).status == 400


async def test_an_intention_admits_no_caller_of_another_namespace() -> None:
    async with services("a") as a, Server(a, "127.0.0.1:0") as served:
        await ask(served.address, PATH.format("web", "db"), {"Action": "allow"})
        await ask(served.address, PATH.format("job", "db"), {"Action": "deny"})
        for namespace, name, allowed in (
            ("default", "web", True),
            ("d%65fault", "web", True),
            ("team", "web", False),
            ("team", "job", False),
        ):
            uri = f"spiffe://example.org/ns/{namespace}/dc/dc1/svc/{name}"
            call = {"Target": "db", "ClientCertURI": uri}
            reply = await ask(served.address, "agent/connect/authorize", call)
            assert reply.json["Authorized"] is allowed, uri
