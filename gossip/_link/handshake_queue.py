"""Limits the TLS handshakes that compete for the processor.

Hundreds of handshakes that begin together also end together: on a busy machine, after their
timeout. So only a few begin in each iteration of the event loop. A handshake needs about ten
iterations, which bounds the number in progress however slow the machine is. A semaphore would do
that too, but members that hang would occupy it, and delay the connections to all others.
"""

from __future__ import annotations

import asyncio

from gossip._link import limits


class HandshakeQueue:
    """The handshakes of one direction that have not begun. The newest begins first, because the
    caller of the oldest is about to give up."""

    def __init__(self) -> None:
        self._waiting: list[asyncio.Future[None]] = []

    async def wait(self) -> None:
        """Returns when a handshake may begin."""
        loop = asyncio.get_running_loop()
        if not self._waiting:
            loop.call_soon(self._begin_some)
        waiter = loop.create_future()
        self._waiting.append(waiter)
        await waiter

    def _begin_some(self) -> None:
        newest = self._waiting[-limits.HANDSHAKES_AT_ONCE :]
        del self._waiting[-limits.HANDSHAKES_AT_ONCE :]
        for waiter in newest:
            if not waiter.cancelled():
                waiter.set_result(None)
        if self._waiting:
            asyncio.get_running_loop().call_soon(self._begin_some)
