"""Resets the connections to a machine that has lost power or its network.

TCP retransmits for a quarter of an hour, whereas the pool detects the failure within seconds. But a
member also fails when only its agent was killed, and the services on that machine still work. So a
failure merely starts keep-alive probes, and a connection is reset only if the peer's kernel
acknowledges nothing. TCP_USER_TIMEOUT would not do: it also ends a connection whose peer is alive
but does not read.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from gossip._io import tcp, tcp_state
from gossip.mesh.agent_client import AgentClient
from gossip.mesh.errors import AgentError
from gossip.mesh.log_once import LogOnce
from gossip.mesh.sockets import KEEP_ALIVE

PROBING = tcp.KeepAlive(idle=1, interval=1)

CHECK_SECONDS = 1.0

MISSES_MAX = 5
"""A connection is reset after this many checks in a row find no acknowledgment."""


@dataclass(eq=False, slots=True)
class _Connection:
    sock: Any
    abort: Callable[[], object]
    is_probed: bool = False
    misses: int = 0


class PeerProbe:
    """Probes the open connections to the machines of failed members."""

    def __init__(self) -> None:
        self._open: dict[str, set[_Connection]] = {}
        self._failed: set[str] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._log_once = LogOnce()

    async def watch(self, agent: AgentClient, timeout: float) -> None:
        """Follows the failed members at an agent. Raises AgentError."""
        try:
            await agent.watch({"agent/connect/failed": lambda got: self.update(got.body)}, timeout)
        except AgentError as error:
            if error.status != 403:  # its token may not open this route
                raise

    def update(self, failed: Iterable[str]) -> None:
        """Replaces the addresses of the failed members."""
        before, self._failed = self._failed, set(failed)
        for host in before - self._failed:
            self._log_once.reset(host)
            for each in self._open.get(host, ()):
                tcp.tune(each.sock, KEEP_ALIVE)
                each.is_probed, each.misses = False, 0
        self._schedule()

    def track(self, sock: Any, abort: Callable[[], object], lost: asyncio.Future[None]) -> None:
        """Calls `abort` if the peer's machine stops responding before `lost` is done."""
        with suppress(*tcp_state.CLOSED):
            host = sock.getpeername()[0].removeprefix("::ffff:")
            connection = _Connection(sock, abort)
            self._open.setdefault(host, set()).add(connection)
            lost.add_done_callback(lambda _: self._forget(host, connection))
            self._schedule()

    def _forget(self, host: str, connection: _Connection) -> None:
        self._open[host].remove(connection)
        if not self._open[host]:
            del self._open[host]

    def _schedule(self) -> None:
        if self._timer is None and not self._open.keys().isdisjoint(self._failed):
            self._timer = asyncio.get_running_loop().call_later(CHECK_SECONDS, self._check)

    def _check(self) -> None:
        self._timer = None
        for host in self._failed & self._open.keys():
            for each in self._open[host]:
                if not each.is_probed:
                    tcp.tune(each.sock, PROBING)
                    each.is_probed = True
                is_late = tcp_state.seconds_without_ack(each.sock) > CHECK_SECONDS
                each.misses = each.misses + 1 if is_late else 0
                if each.misses >= MISSES_MAX:
                    self._log_once.warn(host, f"the calls with {host} end: it does not respond")
                    each.abort()
        self._schedule()
