"""Only a connection that may pass a proxy is checked with pings."""

import socket

import pytest

from tests.support.nodes import serf_node
from tests.support.waiting import until


async def sides_that_await_an_answer(**settings):
    async with (
        serf_node("a", topics=True, **settings) as a,
        serf_node("b", a, topics=True, **settings) as b,
    ):
        await until(lambda: a._links._kept and b._links._kept)
        sides = [*a._links._kept, *b._links._kept]
        for side in sides:
            side.ping()
        return sum(side.awaits_peer for side in sides)


@pytest.mark.sockets
@pytest.mark.parametrize("key", [None, bytes(32)], ids=["plaintext", "tls"])
async def test_a_direct_connection_is_not_checked(key):
    assert await sides_that_await_an_answer(key=key) == 0


@pytest.mark.sockets(runs=1)  # uvloop does not ask the socket object
async def test_both_sides_check_a_connection_whose_addresses_they_see_differently(monkeypatch):
    getpeername = socket.socket.getpeername
    monkeypatch.setattr(socket.socket, "getpeername", lambda it: ("127.0.0.6", getpeername(it)[1]))
    assert await sides_that_await_an_answer() == 2
