"""Keeps a machine working as a seed after the node on its `bind` port has ended.

One of the nodes on other ports then also listens on the `bind` port. That node keeps its name and
its address, and releases the port to the next node that starts. It takes the port only from a node
that could have used another one: an agent, or a node with a fixed port, expects to get it back.
"""

from __future__ import annotations

import asyncio
import logging
import os
import socket
from contextlib import ExitStack, closing, suppress

from gossip._core import Envelope, encode_message
from gossip._io import limits, local_nodes, shared_port
from gossip._runtime.drivers.driver import Driver
from gossip._runtime.drivers.sockets import open_sockets
from gossip._runtime.join.joiner import Joiner
from gossip.config import Config
from gossip.members import Address

_log = logging.getLogger("gossip")

_CRASH_POLLS = 3
_FIXED_POLLS = 3


class PortTakeover:
    """Polls the `bind` port for a node on another port, and listens there while it is empty.

    Args:
        holders: the addresses that the holder of the port may advertise.
        is_shared: whether the port was marked when this node found it taken.
    """

    def __init__(
        self, config: Config, driver: Driver, holders: list[Address], *, is_shared: bool
    ) -> None:
        self._bind, self._label = config.bind_address, config.label
        self._driver, self._holders = driver, holders
        self._is_shared = is_shared
        self._empty_polls = self._taken_polls = 0

    async def run(self, joiner: Joiner) -> None:
        while True:
            await shared_port.pause(self._bind, limits.TAKEOVER_POLL_SECONDS, self._is_settled)
            if not self._is_settled() and not self._driver.closed and self._is_due(joiner):
                await self._take_over()

    def _is_settled(self) -> bool:
        """Returns True if this node must leave the port alone: another node holds its marker, or
        the last holder had a fixed port and will want it back. Seeing a marker also records that
        the port is shared, and resets the counts of polls."""
        if is_marked := shared_port.is_marked(self._bind, self._label):
            self._is_shared, self._empty_polls, self._taken_polls = True, 0, 0
        return is_marked or not self._is_shared

    def _is_due(self, joiner: Joiner) -> bool:
        """Gives the pool a moment to detect a crash of the holder. The evidence of a crash is that
        the port refuses packets and connections, which ends with the takeover."""
        self._empty_polls += 1
        alive = [each for each in self._holders if self._driver.up_at(each)]
        for address in alive if self._empty_polls == 1 else ():
            self._driver.tasks.start(joiner.redial(address))  # a refusal starts a probe
        return not alive or self._empty_polls >= _CRASH_POLLS

    async def _take_over(self) -> None:
        """Listens on the port until another node requests it."""
        driver, requested = self._driver, asyncio.Event()
        with ExitStack() as stack:
            try:
                # UDP, too: a starting node that has bound both must not fail in `listen`.
                sockets = stack.enter_context(closing(open_sockets(self._bind)))
                sockets.marker = shared_port.mark(self._bind, self._label, releases=True)
                if sockets.marker is None:
                    return
                sockets.held = shared_port.hold(self._bind)
                sockets.entry = local_nodes.register(self._bind, self._label, self._bind.port)
                local_nodes.mark_informed(sockets.entry)  # this node has another entry
                stack.callback(driver.listen(sockets.tcp))
            except OSError:
                # A node that starts or ends has the port for a moment without its marker.
                self._taken_polls += 1
                self._is_shared = self._taken_polls < _FIXED_POLLS
                return
            driver.loop.add_reader(sockets.udp, self._answer_ping, sockets.udp)
            stack.callback(driver.loop.remove_reader, sockets.udp)
            driver.loop.add_reader(sockets.marker, requested.set)
            stack.callback(driver.loop.remove_reader, sockets.marker)
            _log.info("%s: also listens at %s, which was left empty", driver.name, self._bind)
            await requested.wait()
        self._empty_polls = self._taken_polls = 0

    def _answer_ping(self, udp: socket.socket) -> None:
        """Answers the pings of `gossip doctor` and of starting nodes, which name no member. All
        other packets are meant for the former holder."""
        keys, label = self._driver.keyring.keys, self._label.encode()
        with suppress(OSError, ValueError):
            packet, source = udp.recvfrom(1 << 16)
            envelope = Envelope(keys=keys, label=label, refill=os.urandom)
            message = envelope.decode(packet).get("message", {})
            ping = message.get("body") if message.get("type_name") == "ping" else None
            if ping and not ping.get("Node"):
                ack = encode_message("ackResp", {"SeqNo": ping.get("SeqNo", 0)})
                udp.sendto(envelope.encode(ack), source)
