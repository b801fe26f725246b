"""The keys and sessions of a service's token. `route_table.py` has the routes that grants open."""

import asyncio
import uuid
from contextlib import asynccontextmanager

import pytest
from hypothesis import given
from hypothesis import strategies as st
from multidict import MultiDict

from gossip.servers.http import Server, kv_grants, service_sessions
from gossip.servers.http.endpoints import kv, raft_kv
from gossip.servers.http.handler_types import Request
from gossip.servers.http.kv_grants import Grants
from gossip.servers.http.params import HTTPError, warn_once
from tests.support.catalog_nodes import services
from tests.support.http_client import ask
from tests.support.signing_agents import NEXT, agent, secret
from tests.support.waiting import until
from tests.support.wan_agents import LOOPBACK, patience  # noqa: F401

from .fake_group import FakeGroup

TOKENS = {name: name for name in ("shop", "ci", "db")}
READ = [("Shop", "config/shop/"), ("shop", "config/shop,default/")]
WRITE = [("ci", "config/shop/"), ("ci", "release"), ("db", "service/db/")]
OUTSIDE = "config/shop2/a", "config/shop", "config/Shop/a", "release2", "release/a", "/release"


@asynccontextmanager
async def granting(group=None):
    grants = {"service_tokens": TOKENS, "kv_read": READ, "kv_write": WRITE}
    async with (
        services("a") as own,
        Server(own, LOOPBACK, token="full", group=group, **grants) as server,
    ):
        yield server


async def send(server, token, line, body=None):
    method, path = line.split()
    return await ask(server.address, path, body, method=method, X_Consul_Token=token)


async def status(*request):
    return (await send(*request)).status


async def new_session(server, token, **fields):
    return (await send(server, token, "PUT session/create", fields)).json["ID"]


def txn(*steps):
    return [{"KV": {"Verb": verb, "Key": key}} for verb, key in steps]


@given(grant=st.text("a/", min_size=1), key=st.text("a/"), ending=st.text("a/"))
def test_an_allowed_tree_has_only_allowed_keys(grant, key, ending):
    def allows(key, is_tree):
        try:
            Grants(("db",), frozenset([grant])).require(key, is_write=False, is_tree=is_tree)
        except HTTPError:
            return False
        return True

    assert allows(key + ending, False) or not allows(key, True)
    assert allows(grant, False)
    assert not allows("", True)


def test_a_request_has_no_grants_unless_it_is_given_some():
    with pytest.raises(HTTPError):
        Request("a", MultiDict(), frozenset(), frozenset(), b"").grants.require(
            "a", is_write=False, is_tree=False
        )


@pytest.mark.parametrize("has_raft", [False, True])
async def test_a_grant_covers_its_folder_or_its_key_and_nothing_beside_it(has_raft):
    allowed = [
        ("ci", "PUT kv/config/shop/color"),
        ("ci", "PUT kv/config%2Fshop%2Fsize"),
        ("ci", "PUT kv/config/shop/../shop2/a"),  # only a key with dots in its name
        ("ci", "PUT kv/release"),
        ("ci", "GET kv/release?recurse=false"),
        ("shop", "GET kv/config/shop/?recurse"),
        ("shop", "GET kv/config/shop/?keys&separator=/"),
        ("shop", "GET kv/config/shop/color?raw&dc=DC1"),
        ("shop", "GET kv/config/shop%2Cdefault/?recurse"),
        ("ci", "DELETE kv/config/shop/?recurse"),
    ]
    trees = "GET kv/{}?recurse", "GET kv/{}?keys=1", "DELETE kv/{}?recurse=true&recurse=false"
    refused = [
        ("shop", "PUT kv/config/shop/color"),
        ("shop", "DELETE kv/config/shop/color"),
        ("db", "GET kv/config/shop/color"),
        *(("ci", f"{method} kv/{key}") for key in OUTSIDE for method in ("GET", "PUT", "DELETE")),
        *(
            ("ci", t.format(key))
            for key in ("", "config/", "config/shop", "release")
            for t in trees
        ),
    ]
    async with granting(FakeGroup() if has_raft else None) as server:
        for key in OUTSIDE:
            await send(server, "full", f"PUT kv/{key}", b"secret")
        for token, line in allowed + refused:
            if line.startswith("GET"):
                await send(server, "full", line)  # fills the response cache
            right = [200, 404] if (token, line) in allowed else [403]
            assert await status(server, token, line) in right, (token, line)
        for key in () if has_raft else OUTSIDE:
            assert (await send(server, "full", f"GET kv/{key}?raw")).text == "secret"


async def test_each_operation_of_a_transaction_is_checked_before_any_runs():
    reads = {"get", "get-tree", "check-index", "check-session", "check-not-exists"}
    async with granting(group := FakeGroup()) as server:
        for verb in raft_kv._VERBS:
            inside = txn((verb, "config/shop/a"))
            assert await status(server, "ci", "PUT txn", inside) == 200
            assert await status(server, "shop", "PUT txn", inside) == (
                200 if verb in reads else 403
            )
            of_one_key = await status(server, "ci", "PUT txn", txn((verb, "release")))
            assert of_one_key == (403 if verb.endswith("tree") else 200)
            group.steps.clear()
            for key in "", *OUTSIDE:
                both = txn(("set", "config/shop/half"), (verb, key))
                assert await status(server, "ci", "PUT txn", both) == 403
            assert group.steps == []


async def test_grants_hold_only_in_their_datacenter_and_do_not_restrict_another(tmp_path):
    wan = {"wan": LOOPBACK, "wan_key_file": secret(tmp_path, "wan", NEXT)}
    settings = {
        "http_service_token_file": [f"ci={secret(tmp_path, 'ci', 'ci')}"],
        "http_service_kv_write": ["ci=ci/"],
    }
    async with agent("far", datacenter="dc2", **wan) as far:
        wan["wan_join"] = [str(far.context.forwarder.node.address)]
        async with agent("a", **wan, **settings) as a:
            await far.until("catalog/datacenters", b'["dc2","dc1"]')
            server = a.context.servers["http"]
            for line in "GET kv/ci/a", "PUT kv/ci/a", "PUT txn", "PUT session/create":
                reply = await send(server, "ci", f"{line}?dc=dc2")
                assert (reply.status, "only in this datacenter" in reply.text) == (403, True)
            a.context.group = FakeGroup()
            assert (await far.ask("txn?dc=dc1", txn(("get-tree", "")))).status == 200


async def test_a_user_at_an_agent_without_tokens_keeps_all_keys():
    async with agent("a", identity=["db=0"], http_service_kv_read=["db=db/"]) as a:
        a.context.group = FakeGroup()
        assert (await a.ask("txn", txn(("delete-tree", "")))).status == 200
        session = (await a.ask("session/create", {"Name": "x" * 1000})).json["ID"]
        assert (await a.ask(f"session/destroy/{session}", b"")).status == 200


async def test_a_revoked_folder_is_refused_to_a_waiting_query_and_to_a_running_upload():
    async with granting() as server:
        await send(server, "ci", "PUT kv/config/shop/color", b"red")
        index = (await send(server, "ci", "GET kv/config/shop/color")).index
        line = f"GET kv/config/shop/color?index={index}"
        watches = asyncio.gather(status(server, "ci", line), status(server, "shop", line))
        reader, writer = await asyncio.open_connection(*server.address)
        writer.write(
            b"PUT /v1/kv/config/shop/late?token=ci HTTP/1.1\r\nHost: localhost\r\n"
            b"Content-Length: 1\r\nExpect: 100-continue\r\n\r\n"
        )
        assert b" 100 " in await reader.readuntil(b"\r\n\r\n")
        await until(lambda: len(server.api._waits) == 2)
        server.set_tokens("full", "", TOKENS, kv_read=READ, kv_write=[("ci", "release")])
        writer.write(b"x")
        assert b" 403 " in await reader.readline()
        writer.close()
        await send(server, "full", "PUT kv/config/shop/color", b"blue")
        assert await watches == [403, 200]


async def test_services_leave_room_for_the_catalog_and_can_still_delete(monkeypatch):
    async with granting() as server:
        monkeypatch.setattr(kv, "RESERVED_BYTES", server.services.node.state.shared.room - 50_000)
        large, line = bytes(60_000), "PUT kv/config/shop/large"
        assert [await status(server, "ci", line, large) for _ in range(2)] == [200, 507]
        assert await status(server, "full", "PUT kv/other", b"1") == 200
        assert await status(server, "ci", "DELETE kv/config/shop/large") == 200
        assert await status(server, "ci", line, large) == 200


async def test_refusals_are_logged_once_and_a_client_cannot_fill_the_log(caplog):
    warn_once.cache_clear()
    checked = {"Name": "shop", "Check": {"HTTP": "http://127.0.0.1:1/", "Interval": "1h"}}
    async with granting() as server:
        for _ in range(2):
            await send(server, "shop", "GET kv/config/application/?recurse")
            await send(server, "shop", "GET catalog/services")
            await send(server, "shop", "PUT agent/service/register", checked)
            for number in range(kv_grants.LOGGED_REFUSALS_MAX + 5):
                await send(server, "ci", f"PUT kv/other%0A{number}")
    for text in "'config/application/': see http_service_kv_read", "list services", "with HTTP":
        assert caplog.text.count(text) == 1
    assert caplog.text.count("ci may not write the key 'other\\n") == kv_grants.LOGGED_REFUSALS_MAX


async def test_a_service_renews_and_destroys_only_its_own_sessions():
    async with granting(group := FakeGroup()) as server:
        own, *others = [await new_session(server, token) for token in ("db", "ci", "full")]
        assert str(uuid.UUID(own)) == own
        assert own.endswith("-7bdc25d1694e")  # stored sessions have this mark
        for session in others:
            assert await status(server, "db", f"PUT session/renew/{session}") == 404
            assert await status(server, "db", f"PUT session/destroy/{session}") == 403
        server.set_tokens("full", "", {"db": "new"}, kv_write=[("db", "another/")])
        assert await status(server, "new", f"PUT session/renew/{own}") == 200
        assert await status(server, "new", f"PUT session/destroy/{own}") == 200
        assert await status(server, "full", f"PUT session/destroy/{others[0]}") == 200
        assert [*group.sessions] == others[1:]


async def test_a_token_that_two_services_share_has_the_grants_and_sessions_of_both():
    async with granting(FakeGroup()) as server:
        sessions = [await new_session(server, token) for token in ("db", "ci")]
        server.set_tokens("full", "", {"db": "both", "ci": "both"}, kv_write=WRITE)
        lines = (
            "PUT kv/release",
            "PUT kv/service/db/a",
            *map("PUT session/renew/{}".format, sessions),
        )
        assert [await status(server, "both", line) for line in lines] == [200] * 4


async def test_the_sessions_of_a_service_are_bounded_also_if_they_are_created_at_once(monkeypatch):
    async def create(token, count):
        found = await asyncio.gather(
            *(status(server, token, "PUT session/create") for _ in range(count))
        )
        return sorted(found)

    monkeypatch.setattr(service_sessions, "SESSIONS_MAX", 4)
    async with granting(group := FakeGroup()) as server:
        first = await new_session(server, "db")
        assert await create("db", 10) == [200] * 3 + [429] * 7
        assert await create("ci", 4) + await create("full", 6) == [200] * 10
        await send(server, "db", f"PUT session/destroy/{first}")
        assert await create("db", 2) == [200, 429]
        assert len(group.sessions) == 14


async def test_only_a_services_session_has_a_bound_on_its_name():
    longest = "é" * (service_sessions.NAME_BYTES_MAX // 2)
    async with granting(FakeGroup()) as server:
        for token, body, right in (
            ("db", {"Name": longest}, 200),
            ("db", b'{"Name": "\xed\xa0\x80"}', 200),
            ("db", {"Name": longest + "x"}, 413),
            ("full", {"Name": longest * 100}, 200),
        ):
            assert await status(server, token, "PUT session/create", body) == right
