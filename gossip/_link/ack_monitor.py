"""Finds connections whose data is no longer acknowledged, as after a cut, or when a firewall or NAT
has forgotten them.

TCP keep-alive covers only idle connections. With data in flight Linux retransmits for a quarter of
an hour. `TCP_USER_TIMEOUT` would shorten that, but it also ends a connection whose peer merely does
not read. So this module asks the kernel when the last ACK came. The peer's kernel sends ACKs even
while its event loop is blocked.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from gossip._io import tcp_state
from gossip._link import limits
from gossip._link.check_timer import CallLater, CheckTimer
from gossip._link.connection import Connection

CHECK_SECONDS = 0.5
CLOCK_SLACK = 0.02
"""The kernel counts in ticks of up to 10 ms."""


class AckMonitor:
    """Checks each connection from a write until the peer has acknowledged everything.

    Args:
        call_later: sets a timer.
        socket_of: returns the socket of a connection, or None if it needs no more checks.
        on_dead: called with a connection that must be closed.
        on_check: called with a connection at each check, and so soon after each write.
    """

    def __init__(
        self,
        call_later: CallLater,
        socket_of: Callable[[Connection], Any],
        on_dead: Callable[[Connection], None],
        on_check: Callable[[Connection], object] = bool,
    ) -> None:
        self._on_check = on_check
        self._socket_of = socket_of
        self._on_dead = on_dead
        # For each connection, the first check since which an ACK has been missing. The time of the
        # last ACK does not tell that, because the connection may have been idle afterwards.
        self._watched: dict[Connection, float | None] = {}
        self._timer = CheckTimer(call_later, CHECK_SECONDS, self._watched, self._check_all)

    def watch(self, connection: Connection) -> None:
        if connection not in self._watched:
            self._watched[connection] = None
            self._timer.start()

    def close(self) -> None:
        self._watched.clear()
        self._timer.close()

    def _check_all(self) -> None:
        for connection in list(self._watched):
            self._on_check(connection)
            self._check(connection)

    def _check(self, connection: Connection) -> None:
        sock, since = self._socket_of(connection), self._watched[connection]
        now, silence = connection.loop.time(), tcp_state.seconds_without_ack(sock)
        if not silence:
            may_write = connection.paused  # without calling `watch`
            if sock is not None and (may_write or tcp_state.unacknowledged_bytes(sock)):
                self._watched[connection] = None
            else:
                del self._watched[connection]
        elif since is None or silence + CLOCK_SLACK < now - since:
            self._watched[connection] = now
        elif now - since >= limits.ACK_SECONDS - CHECK_SECONDS or silence >= limits.DEAD_SECONDS:
            del self._watched[connection]
            self._on_dead(connection)
