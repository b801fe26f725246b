"""Driver that runs a node on the simulator's engine instead of real sockets and timers."""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol, cast

from gossip._core import Swim
from gossip._core_events import packed
from gossip._native.sim import PORT
from gossip._native.udp import WAITING
from gossip._runtime.drivers.driver import Driver
from gossip._runtime.drivers.streams import NEVER, Handover, PortProtocol
from gossip._virtual.host import CURRENT_PROCESS
from gossip.errors import ClosedError
from gossip.members import Address

if TYPE_CHECKING:
    from gossip._native.udp import Endpoint, EndpointStats
    from gossip._runtime.drivers.sockets import Sockets
    from gossip._virtual.network import Network
    from gossip._virtual.tcp import Ports, Server


class WorldLoop(Protocol):
    """The part of a world's event loop that a driver uses."""

    network: Network
    ports: Ports
    listeners: dict[int, Callable[[], None]]


class VirtualEndpoint:
    """One node's slot in the simulator's engine. Stands in for `Sockets` and the UDP `Endpoint`."""

    def __init__(self, network: Network) -> None:
        self.engine = network.engine
        self.process = CURRENT_PROCESS.get()
        self.number, host = network.allocate_node(self.process.host)
        self.address = Address(host, PORT)
        self.core: Swim | None = None
        self.server: Server | None = None

    def open(self, core: Swim) -> None:
        self.core = core
        self.engine.watch(self.number, True)
        self.engine.start(self.number, core, packed(self.address), int(time.time()))

    def flush(self) -> int:
        if self.core is None:
            return 0
        self.engine.touch(self.number)
        return WAITING if self.core.waiting else 0

    def next_deadline(self) -> int:
        return NEVER  # the engine wakes the core

    def detach(self) -> None:
        if self.server is not None:
            self.server.close()
        if self.core is not None:
            self.core = None
            (self.engine.kill if self.process.host.powered else self.engine.crash)(self.number)

    close = detach

    def receive_buffer(self) -> int:
        return 0

    def lost_in_kernel(self) -> int:
        return 0

    def stats(self) -> EndpointStats:
        """The engine counts packets only for the whole network."""
        return {
            "packets_received": 0,
            "packets_sent": 0,
            "bytes_received": 0,
            "bytes_sent": 0,
            "receive_errors": 0,
            "send_errors": {},
        }


class VirtualDriver(Driver):
    kind = "virtual"
    skips_events = False  # or the log level and the garbage collector would change a seeded run

    def _open(self) -> None:
        self._world = cast(WorldLoop, self.loop)
        self._virtual_endpoint = port = VirtualEndpoint(self._world.network)
        self.sockets, self.endpoint = cast("Sockets", port), cast("Endpoint", port)
        self.address = port.address
        self.core = self._make_core(port.engine.identities, port.engine.scratch)

    def _install_keys(self, core: Swim) -> None:
        # A world seeds `os.urandom`, so the nonces are reproducible.
        core.set_keys([self._aead.cipher(key) for key in self.keyring], os.urandom)

    def _begin(self) -> None:
        self._virtual_endpoint.open(self.core)
        self._virtual_endpoint.process.cleanups[self._on_process_exit] = None
        self._world.listeners[self._virtual_endpoint.number] = self._on_events

    def share_port(self, guest: PortProtocol) -> None:
        """The engine carries the core's own streams, so each connection here is the guest's."""
        super().share_port(guest)
        self._virtual_endpoint.server = self._world.ports.listen(
            *self.address, lambda connection: connection.attach(Handover(guest))
        )

    def _on_events(self) -> None:
        """Called when the core has events. They stay queued while the process is stalled."""
        self.loop.call_soon(self.pump, context=self._virtual_endpoint.process.context)

    def pump_soon(self) -> None:
        self._virtual_endpoint.flush()  # all cores share one send batch: empty it for the next core
        if not self._pump_scheduled:
            self._pump_scheduled = True
            self.loop.call_soon(
                self._run_scheduled_pump, context=self._virtual_endpoint.process.context
            )

    def _on_process_exit(self, powered: bool) -> None:
        """Called when the process ends: the node stops without sending or saving anything."""
        if not self._closed:
            self._closed = True
            self._virtual_endpoint.detach()
            self.layer.abandon()
            if self._streams.port_protocol is not None:
                self._streams.port_protocol.abandon()
            self.hub.close()  # wakes the test if it is waiting for events
            self.pending_calls.fail_all(ClosedError("the process of this node has ended"))
