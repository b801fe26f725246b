"""Machines with several networks, as virtual machines and containers have them: each is a network
namespace of Linux, and the networks are bridges in one more.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from subprocess import CalledProcessError
from types import TracebackType
from typing import Self

from tests.interop.lab.cable import not_here, remove, run

_SERIAL = count(1)


class Machines:
    """They are there from entry to exit; skips where that is not allowed, as a `Cable` does."""

    def __init__(self) -> None:
        self._name = f"gossip-{os.getpid()}-m{next(_SERIAL)}"
        self._spaces: list[str] = []
        self._ports = count(1)
        self._networks: set[str] = set()
        self._cables: dict[str, list[tuple[str, str]]] = {}  # of each machine: port, network

    def __enter__(self) -> Self:
        try:
            self._add("hub")
        except (OSError, CalledProcessError) as error:
            not_here(f"no networks can be made here: {getattr(error, 'stderr', error)}")
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        for space in self._spaces:
            remove(space)

    def machine(self, name: str, **networks: str) -> None:
        """Adds a machine with Docker. networks: its address in each; the first is the default
        route."""
        space = self._add(name)
        run("ip", "-n", space, "link", "add", "docker0", "type", "bridge")
        run("ip", "-n", space, "addr", "add", "172.17.0.1/16", "dev", "docker0")
        run("ip", "-n", space, "link", "set", "docker0", "up")
        for number, (network, address) in enumerate(networks.items()):
            self.plug(name, f"eth{number}", network, f"{address}/24")
        run("ip", "-n", space, "route", "add", "default", "dev", "eth0")

    def bare(self, name: str) -> None:
        """Adds a machine that has only loopback."""
        self._add(name)

    def inside(self, name: str) -> list[str]:
        """What a command begins with that is to run on a machine."""
        return ["ip", "netns", "exec", f"{self._name}-{name}"]

    def cables(self, name: str, *, plugged: bool) -> None:
        """Without its cables, what a machine sends is lost, and so is what is sent to it."""
        for port, network in self._cables[f"{self._name}-{name}"]:
            bridge = ("master", network) if plugged else ("nomaster",)
            run("ip", "-n", self._spaces[0], "link", "set", port, *bridge)

    @contextmanager
    def partition(self, *names: str) -> Iterator[None]:
        """During the block, these machines reach only each other."""
        hub = self._spaces[0]
        run("ip", "-n", hub, "link", "add", "apart", "up", "type", "bridge")
        for name in names:
            for port, _ in self._cables[f"{self._name}-{name}"]:
                run("ip", "-n", hub, "link", "set", port, "master", "apart")
        yield
        for name in names:
            self.cables(name, plugged=True)
        run("ip", "-n", hub, "link", "delete", "apart")

    def _add(self, name: str) -> str:
        space = f"{self._name}-{name}"
        run("ip", "netns", "add", space)
        self._spaces.append(space)
        run("ip", "-n", space, "link", "set", "lo", "up")
        return space

    def plug(
        self, name: str, interface: str, network: str, *addresses: str, mtu: int = 1500
    ) -> None:
        """Gives a machine one more interface. Each address has its prefix length."""
        space, hub, port = f"{self._name}-{name}", self._spaces[0], f"port{next(self._ports)}"
        if network not in self._networks:
            self._networks.add(network)
            run("ip", "-n", hub, "link", "add", network, "type", "bridge")
            run("ip", "-n", hub, "link", "set", network, "up")
        self._cables.setdefault(space, []).append((port, network))
        link = ("link", "add", interface, "type", "veth", "peer", "name", port, "netns", hub)
        run("ip", "-n", space, *link)
        run("ip", "-n", hub, "link", "set", port, "master", network, "up")
        for address in addresses:
            at_once = ["nodad"] if ":" in address else []
            run("ip", "-n", space, "addr", "add", address, "dev", interface, *at_once)
        run("ip", "-n", space, "link", "set", interface, "mtu", str(mtu), "up")
