"""Delivers the data of closed calls before their caller ends.

After a program has closed a plain socket, the kernel sends the rest of its data, even after the
exit. The data of a call passes through this process, which resets its calls when it ends. So the
process waits first, but only while data moves.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from dataclasses import dataclass

from gossip._io import tcp_state
from gossip._tls.transport import TLSTransport
from gossip.errors import TimeoutExpired
from gossip.mesh.log_once import log

DELIVERY_SECONDS = 120.0
"""The longest wait for the data of closed calls."""

STALL_SECONDS = 10.0
"""That wait ends if no data has moved for this long."""

POLL_SECONDS = 0.1


@dataclass(eq=False, slots=True)
class OutboundCall:
    """The places where the data of one call can wait.

    Attributes:
        is_closed: whether the program has closed its end.
        source: the socket from which a relay reads the program's data.
        tls: the connection to the peer, once it is dialed.
    """

    is_closed: Callable[[], bool]
    source: socket.socket | None = None
    tls: TLSTransport | None = None

    def undelivered_bytes(self) -> int:
        size = tcp_state.unread_bytes(self.source)
        if self.tls is not None:
            size += self.tls.get_write_buffer_size()
            size += tcp_state.unacknowledged_bytes(self.tls.get_extra_info("socket"))
        return size


class OutboundCalls(set[OutboundCall]):
    """The calls that a proxy or a `Mesh` has made, until their connections have ended."""

    async def deliver(self, owner: str, may_wait: Callable[[], bool]) -> None:
        """Waits until the peers have the data of all closed calls, or raises TimeoutExpired. Only
        warns of the data that it may not wait for.

        owner: the name for these texts. may_wait: is asked again and again, because a signal may
        arrive during the wait.
        """
        clock = asyncio.get_running_loop().time
        began = moved_at = clock()
        undelivered = self._undelivered_bytes()
        has_timed_out = False
        try:
            while undelivered and may_wait():
                if clock() >= min(began + DELIVERY_SECONDS, moved_at + STALL_SECONDS):
                    has_timed_out = True
                    raise TimeoutExpired(
                        f"{owner} resets calls whose data has not all arrived after "
                        f"{clock() - began:.0f} s: their service reads too slowly, or not at all"
                    )
                await asyncio.sleep(POLL_SECONDS)
                before, undelivered = undelivered, self._undelivered_bytes()
                if undelivered != before:  # it also grows, when a relay refills the buffers
                    moved_at = clock()
        finally:
            # An open socket is not awaited, but its `sendall` may have returned, too.
            is_lost = undelivered or any(each.undelivered_bytes() for each in self if each.source)
            if is_lost and not has_timed_out:
                log.warning(
                    "%s resets calls whose data has not all arrived. To be sure that a service has "
                    "your data, wait for its answer",
                    owner,
                )

    def _undelivered_bytes(self) -> int:
        return sum(each.undelivered_bytes() for each in self if each.is_closed())
