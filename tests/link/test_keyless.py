"""With `allow_keyless_members`, one real port takes connections with and without TLS."""

import pytest

from tests.support.nodes import serf_node
from tests.support.waiting import until

pytestmark = pytest.mark.sockets
ALLOWING = {
    "key": bytes(range(32)),
    "gossip_verify_incoming": False,
    "gossip_verify_outgoing": False,
    "allow_keyless_members": True,
}


async def test_each_caller_gets_tls_if_it_has_a_key():
    async with (
        serf_node("z", topics=True, **ALLOWING) as called,
        serf_node("keyed", called, topics=True, **ALLOWING),
        serf_node("keyless", called, topics=True),
    ):
        kept = called._links._kept
        await until(lambda: len(kept) == 2)
        assert {it.hello.sender: it.has_tls for it in kept} == {"keyed": True, "keyless": False}
