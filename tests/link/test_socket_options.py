"""The options of the connections between members."""

import socket
import sys

import pytest

from gossip._link import limits
from tests.support.nodes import serf_node
from tests.support.waiting import until

TCP_THIN_LINEAR_TIMEOUTS, TCP_NOTSENT_LOWAT = 16, 25


@pytest.mark.sockets
@pytest.mark.skipif(sys.platform != "linux", reason="the numbers are those of Linux")
async def test_the_options_are_set_if_python_lacks_their_names(monkeypatch):
    monkeypatch.delattr(socket, "TCP_NOTSENT_LOWAT", raising=False)
    async with serf_node("a", topics=True) as a, serf_node("b", a, topics=True):
        await until(lambda: a._links._kept)
        entry = next(iter(a._links.sockets._sockets.values()))
        get = entry.socket.get_extra_info("socket").getsockopt
        assert get(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT) == 4 * limits.PIECE_BYTES
        assert get(socket.IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS) == 1
