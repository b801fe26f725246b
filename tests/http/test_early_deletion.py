"""A deletion also counts for what has not reached the agent yet."""

import pytest

from gossip.catalog import kv
from tests.support.http_client import ask, server
from tests.support.waiting import until

pytestmark = pytest.mark.sockets(runs=1)

RULE = "connect/intentions/exact?source=web&destination=db"
NODE = {"Node": "x", "Address": "127.0.0.9"}
SERVICE = NODE | {"Service": {"Service": "db"}}


@pytest.mark.parametrize(
    ("written", "method", "deleted", "read"),
    [
        (("kv/a", b"1"), "DELETE", ("kv/a",), "kv/a"),
        (("kv/a", b"1"), "PUT", ("gossip/kv-delete", {"key": "a"}), "kv/a"),
        ((RULE, {"Action": "allow"}), "DELETE", (RULE,), "connect/intentions"),
        (("catalog/register", NODE), "PUT", ("catalog/deregister", NODE), "catalog/node/x"),
        (
            ("catalog/register", SERVICE),
            "PUT",
            ("catalog/deregister", NODE | {"ServiceID": "db"}),
            "catalog/service/db",
        ),
    ],
)
async def test_it_stays_deleted_when_the_agents_meet(written, method, deleted, read):
    async with server("a") as a, server("b") as b:
        nothing = (await ask(a.address, read)).body
        await ask(a.address, *written)
        assert (await ask(a.address, read)).body != nothing
        assert (await ask(b.address, *deleted, method=method)).status == 200
        await b.services.node.join(str(a.services.node.address))

        async def is_gone():
            return {(await ask(each.address, read)).body for each in (a, b)} == {nothing}

        await until(is_gone)


@pytest.mark.parametrize("by_command", [False, True])
async def test_deletions_of_missing_keys_cannot_fill_the_store(by_command, monkeypatch):
    async with server("a") as a:
        shared = a.services.node.state.shared

        async def delete(key):
            request = ("gossip/kv-delete", {"key": key}) if by_command else (f"kv/{key}",)
            reply = await ask(a.address, *request, method="PUT" if by_command else "DELETE")
            assert reply.status == 200

        await ask(a.address, "kv/kept", b"1")
        floor = shared.room - 1000
        monkeypatch.setattr(kv, "TOMBSTONE_ROOM_MIN", floor)
        for number in range(40):
            await delete(f"missing-{number}")
        assert floor - 500 < shared.room < floor
        await delete("kept")
        assert (await ask(a.address, "kv/kept")).status == 404
