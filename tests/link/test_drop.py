"""Dropping a connection closes its socket exactly once."""

import asyncio
import socket
from contextvars import Context
from unittest.mock import Mock

import pytest

from gossip._link.connection import Connection
from gossip._link.sockets import Sockets, _Socket

pytestmark = pytest.mark.sockets


@pytest.mark.parametrize("peer_reads", [True, False])
async def test_a_connection_that_closes_with_unwritten_data_can_be_dropped(peer_reads):
    loop = asyncio.get_running_loop()
    sockets = Sockets(Mock(), Mock())
    connection = Connection(Context(), Mock(), Mock(), Mock())
    near, far = socket.socketpair()
    with far:
        far.setblocking(False)
        transport, _ = await loop.create_connection(lambda: connection, sock=near)
        sockets._register(connection, _Socket(transport, None))
        transport.write(bytes(2_000_000))
        transport.close()
        while peer_reads and await loop.sock_recv(far, 1 << 20):
            pass
        sockets.drop(connection)
        await asyncio.sleep(0)
        assert near.fileno() == -1
