"""The hosts of a world and the links between them, for both gossip and TCP connections."""

from __future__ import annotations

import ipaddress
import math
import random
import socket
from collections.abc import Callable, Iterable, Sequence

from gossip._native.sim import Engine
from gossip._virtual.bandwidth import QUANTUM_SECONDS, Bandwidth
from gossip._virtual.host import CURRENT_PROCESS, Host
from gossip.errors import ArgumentError

SECOND = 1_000_000_000
NODES_MAX = 1024
SIDES_MAX = 64
LOOPBACK_DELAY = 1e-5
BANDWIDTH_MIN = 10_000  # in bits a second; a lower number was probably meant as Mbit/s
SEND_BUFFER_MAX = 4 << 20  # net.ipv4.tcp_wmem


class Network:
    """Network topology and faults.

    The simulator's engine carries the nodes' traffic, and programs' TCP connections consult this
    class. Every fault is applied to both.
    """

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.engine = Engine(seed, NODES_MAX)
        self.random = random.Random(f"network {seed}")
        self._by_name: dict[str, Host] = {}
        self._by_address: dict[str, Host] = {}
        self._slots: dict[Host, list[tuple[int, str]]] = {}
        self._sides: dict[Host, int] = {}
        # True if the firewall rejects, False if it drops.
        self._blocked: dict[tuple[Host, Host], bool] = {}
        self._delay = (0.0001, 0.001)
        self.on_change: Callable[[], None] = lambda: None  # hosts may have been cut off
        self.bandwidth = Bandwidth()
        self.set(0, self._delay, 0, None)

    # Machines.

    def new_address(self) -> str:
        return str(ipaddress.ip_address(self.engine.new_address()))

    def add(self, host: Host) -> None:
        if host.name in self._by_name:
            raise ArgumentError(f"host {host.name!r} already exists: use restart")
        self._by_name[host.name] = self._by_address[host.address] = host
        self._slots[host] = []

    def allocate_node(self, host: Host) -> tuple[int, str]:
        """Returns the engine's node number and an address for a new node on `host`.

        The engine has one port per address, so each additional node gives the host another address.
        """
        slots = self._slots[host]
        for number, address in slots:
            if not self.engine.is_up(number):
                return number, address
        address = self.new_address() if slots else host.address
        slots.append((self.engine.add(), address))
        self._by_address[address] = host
        self._sync_engine()
        return slots[-1]

    def numbers_of(self, host: Host) -> list[int]:
        return [number for number, _ in self._slots[host]]

    def address_of(self, name: str) -> str:
        """Resolves a host name. Raises `socket.gaierror` for an unknown one, like `getaddrinfo`."""
        if name in self._by_name:
            return self._by_name[name].address
        try:
            return str(ipaddress.ip_address("127.0.0.1" if name == "localhost" else name))
        except ValueError:
            raise socket.gaierror(socket.EAI_NONAME, "no simulated host has this name") from None

    def host_at(self, address: str) -> Host | None:
        ip = ipaddress.ip_address(address)
        return (
            CURRENT_PROCESS.get().host
            if ip.is_loopback or ip.is_unspecified
            else self._by_address.get(address)
        )

    # Faults.

    def set(
        self,
        loss: float,
        delay: tuple[float, float] | None,
        duplicates: float,
        bandwidth: float | None,
    ) -> None:
        if not (0 <= loss <= 1 and 0 <= duplicates <= 1):
            raise ArgumentError("loss and duplicates are fractions of all packets, from 0 to 1")
        if delay is not None and not 0 <= delay[0] <= delay[1]:
            raise ArgumentError(
                f"delay must be the shortest and the longest delay in seconds, not {delay}"
            )
        if bandwidth is not None:
            if not (isinstance(bandwidth, int | float) and bandwidth > BANDWIDTH_MIN):
                raise ArgumentError(
                    f"bandwidth must be more than {BANDWIDTH_MIN} bits a second, such as 100e6 for "
                    f"100 Mbit/s, not {bandwidth!r}"
                )
            self.bandwidth.bytes_per_second = bandwidth / 8
        self._loss, self._delay = loss, delay or self._delay
        self.engine.network(loss=loss, duplicates=duplicates)
        low, high = (round(seconds * SECOND) for seconds in self._delay)
        self.engine.delay("uniform", low, high)
        self.on_change()

    def partition(self, groups: Sequence[Iterable[Host]]) -> None:
        if not 2 <= len(groups) <= SIDES_MAX:
            raise ArgumentError(f"a partition has 2 to {SIDES_MAX} groups, not {len(groups)}")
        self._sides = {host: side for side, group in enumerate(groups) for host in group}
        self._sync_engine()
        self.on_change()

    def block(self, sources: Iterable[Host], targets: Sequence[Host], rejects: bool) -> None:
        pairs = [(one, other) for one in sources for other in targets if one is not other]
        self._blocked |= dict.fromkeys(pairs, rejects)
        self._sync_engine()
        self.on_change()

    def heal(self) -> None:
        self._sides, self._blocked = {}, {}
        self._sync_engine()

    def _sync_engine(self) -> None:
        engine, sides = self.engine, range(max(self._sides.values(), default=0) + 1)
        engine.heal()
        for host, side in self._sides.items():
            for number in self.numbers_of(host):
                engine.side(number, side)
        for one in sides:
            for other in sides:
                if one != other:
                    engine.cut(one, other)
        for (source, target), rejects in self._blocked.items():
            for one in self.numbers_of(source):
                for other in self.numbers_of(target):
                    engine.link(one, other, datagrams=False, streams=False, rejects=rejects)

    # Reachability, loss and delay.

    def reaches(self, source: Host, target: Host) -> bool:
        """Whether packets from `source` can reach `target`."""
        return (
            source.powered
            and target.powered
            and self._sides.get(source, 0) == self._sides.get(target, 0)
            and (source, target) not in self._blocked
            and (self._loss < 1 or source is target)
        )

    def connects(self, one: Host, other: Host) -> bool:
        """Whether the hosts can reach each other in both directions."""
        return self.reaches(one, other) and self.reaches(other, one)

    def rejects(self, source: Host, target: Host) -> bool:
        return self._blocked.get((source, target), False)

    def loses(self, source: Host, target: Host) -> bool:
        return source is not target and self.random.random() < self._loss

    @property
    def bandwidth_delay_product(self) -> int:
        """The bytes that one connection needs in flight to fill a link; 0 without a bandwidth."""
        rate = self.bandwidth.bytes_per_second
        if rate == math.inf:
            return 0
        return round(min(rate * 2 * (self._delay[1] + QUANTUM_SECONDS), SEND_BUFFER_MAX))

    def delay(self, source: Host, target: Host) -> float:
        return LOOPBACK_DELAY if source is target else self.random.uniform(*self._delay)
