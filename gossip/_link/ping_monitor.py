"""Finds connections that are dead beyond a proxy, such as a sidecar.

The proxy acknowledges all bytes, so `ack_monitor.py` sees no fault. A missing PONG is not enough
either, because the peer's event loop may be blocked. So if nothing arrives after a write, a node
takes three steps:

1. It sends PING, which the peer answers with PONG.
2. It opens a test connection. The peer accepts that only while its loop runs, and then sends PING
   on the old connection. That reaches this node even if the peer has paused its reading.
3. If the peer has accepted the test connection, the node closes the old one.

Any byte that arrives ends these steps. An idle connection is not checked. Nor is a direct one, on
which both sides see the same addresses: its ACKs come from the peer.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from gossip._link import limits
from gossip._link.check_timer import CallLater, CheckTimer
from gossip._link.connection import Connection

CHECK_SECONDS = 1


@dataclass(slots=True)
class _Silence:
    """Its times are counted in checks, so that a stall of this node's loop blames no peer."""

    received: int  # the connection's bytes when the silence began
    seconds: int = 0
    test: Connection | None = None
    seconds_since_test: int = 0
    test_due: int = limits.PING_SECONDS + limits.PONG_SECONDS
    backoff: int = CHECK_SECONDS


class PingMonitor:
    """Checks each connection from a write until something arrives on it.

    Args:
        call_later: sets a timer.
        dial_test: opens a test connection to a member; returns None if it is known to be down.
        on_dead: called with a connection that must be closed.
    """

    def __init__(
        self,
        call_later: CallLater,
        dial_test: Callable[[str], Connection | None],
        on_dead: Callable[[Connection], None],
    ) -> None:
        self._dial_test = dial_test
        self._on_dead = on_dead
        self._watched: dict[Connection, _Silence] = {}
        self._timer = CheckTimer(call_later, CHECK_SECONDS, self._watched, self._check_all)

    def watch(self, connection: Connection) -> None:
        if connection not in self._watched and connection.awaits_peer:
            self._watched[connection] = _Silence(connection.received)
            self._timer.start()

    def answer_test(self, connection: Connection) -> None:
        """Called for each connection with a member that has opened a test connection. This side
        checks too, because it would not see the member close a dead connection."""
        connection.ping()
        self.watch(connection)
        if silence := self._watched.get(connection):
            silence.seconds = max(silence.seconds, limits.PING_SECONDS)

    def close(self) -> None:
        self._watched.clear()
        self._timer.close()

    def _check_all(self) -> None:
        for connection, silence in list(self._watched.items()):
            if not connection.awaits_peer:
                del self._watched[connection]
            elif connection.received != silence.received or not connection.is_reading:
                self._watched[connection] = _Silence(connection.received)
            else:
                self._continue(connection, silence)

    def _continue(self, connection: Connection, silence: _Silence) -> None:
        silence.seconds += CHECK_SECONDS
        test = silence.test
        if test is not None and test.accepted:
            silence.seconds_since_test += CHECK_SECONDS
            if silence.seconds_since_test > limits.PONG_SECONDS:
                self._on_dead(connection)
        elif silence.seconds == limits.PING_SECONDS:
            connection.ping()
        elif silence.seconds >= silence.test_due:
            is_testing = test is not None and not test.closed.is_set()
            if not is_testing:
                self._start_test(connection, silence)

    def _start_test(self, connection: Connection, silence: _Silence) -> None:
        silence.test = self._dial_test(connection.hello.sender)
        if silence.test is not None:
            silence.test_due = silence.seconds + silence.backoff
            silence.backoff = min(2 * silence.backoff, limits.RETEST_SECONDS)
