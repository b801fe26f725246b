"""A deletion also counts for what has not reached the agent yet."""

import pytest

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
