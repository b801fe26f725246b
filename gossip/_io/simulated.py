"""How the library knows that it runs in virtual time: by the class of the event loop."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from gossip._io.drivers.machine import Machine
    from gossip._io.drivers.thread import MakeDriver
    from gossip.config import Config
    from gossip.memberlist import Memberlist


class Simulated(ABC):
    """The event loop of a simulated world. It has no threads, and its nodes have no sockets."""

    @abstractmethod
    def place(self, config: Config) -> tuple[Config, MakeDriver, Machine]:
        """The configuration of a node on the present host, what makes its driver, and its
        machine."""

    @abstractmethod
    def started(self, node: Memberlist) -> None:
        """The start of a node is over."""
