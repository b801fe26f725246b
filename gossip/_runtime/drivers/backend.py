"""The interface between a node and its environment, which is either the OS or virtual time.

A node reaches the outside in three ways, and a platform decides each of them:

* Sockets, timers and the packet thread belong to the driver that `NodeSetup.make_driver` creates.
* Other nodes on the same host are found through `NodeSetup.machine`.
* Sleeps, file I/O and DNS lookups go through the event loop. The virtual loop runs blocking calls
  inline (`thread_pool.py`), and `gossip._virtual` patches the clocks of the `time` module.

`Platform` is the real implementation. The virtual one is the event loop of `gossip._virtual`, so
nothing in this package imports the simulator.
"""

from __future__ import annotations

import asyncio
from typing import Any, NamedTuple

from gossip._runtime.drivers.local_node_finder import Machine
from gossip._runtime.drivers.thread_driver import MakeDriver
from gossip.config import Config


class NodeSetup(NamedTuple):
    """The configuration, driver factory and machine with which a node starts."""

    config: Config
    make_driver: MakeDriver
    machine: Machine


class Platform:
    """The environment in which nodes run: by default real sockets, clocks and threads."""

    def set_up(self, config: Config, make_driver: MakeDriver) -> NodeSetup:
        """Called when a node starts. The platform may replace its configuration and its driver."""
        return NodeSetup(config, make_driver, Machine(config))

    def started(self, node: Any) -> None:
        """Called with the `Memberlist` or `Node` when its `start` has succeeded."""


def platform_of(loop: asyncio.AbstractEventLoop) -> Platform:
    """Returns the platform for nodes on this event loop."""
    return loop if isinstance(loop, Platform) else Platform()
