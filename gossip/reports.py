"""Value types that calls return: the outcome of a join, query or key operation, and statistics."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from gossip._util.jsonable import Jsonable
from gossip._util.text import printable
from gossip.members import Address


@dataclass(frozen=True, slots=True)
class Contact(Jsonable):
    """The outcome for one address of a seed.

    Attributes:
        address: the address.
        error: why joining through it failed; None on success.
        itself: whether it is this node's own address.
    """

    address: Address
    error: str | None = None
    itself: bool = False

    @property
    def reached(self) -> bool:
        """Whether another node answered there."""
        return self.error is None and not self.itself

    def __str__(self) -> str:
        if self.itself:
            return f"{self.address}: this node itself"
        return f"{self.address}: {self.error or 'reached'}"


@dataclass(frozen=True, slots=True)
class SeedReport(Jsonable):
    """The outcome for one seed.

    Attributes:
        seed: the seed as it was given.
        contacts: the outcome for each of its addresses.
        error: why it could not be resolved; None if it was.
    """

    seed: str
    contacts: tuple[Contact, ...] = ()
    error: str | None = None

    def __str__(self) -> str:
        if self.error is not None:
            return f"{self.seed}: {self.error}"
        text = "; ".join(str(contact) for contact in self.contacts)
        return text if text.startswith(f"{self.seed}: ") else f"{self.seed}: {text}"


@dataclass(frozen=True, slots=True)
class JoinReport(Jsonable):
    """The outcome of a join. `str()` gives one line for each seed."""

    seeds: tuple[SeedReport, ...]

    @property
    def reached(self) -> int:
        """How many addresses of other nodes answered."""
        return sum(contact.reached for seed in self.seeds for contact in seed.contacts)

    @property
    def failed(self) -> tuple[SeedReport, ...]:
        """The seeds that could not be resolved, or had at least one failing address."""
        return tuple(
            seed
            for seed in self.seeds
            if seed.error is not None or any(contact.error for contact in seed.contacts)
        )

    def __str__(self) -> str:
        return "\n".join(f"  {seed}" for seed in self.seeds) or "  no seeds were given"


@dataclass(frozen=True, slots=True)
class QueryAck(Jsonable):
    """A member's acknowledgment of a query that was sent with `ack=True`."""

    node: str

    @property
    def member(self) -> str:
        """The name of the member; the same as `node`."""
        return self.node


@dataclass(frozen=True, slots=True)
class QueryResponse(Jsonable):
    """A member's response to a query."""

    node: str
    payload: bytes

    @property
    def member(self) -> str:
        """The name of the member; the same as `node`."""
        return self.node


@dataclass(frozen=True, slots=True)
class KeyReport(Jsonable):
    """The outcome of a `node.keys` operation, member by member.

    Attributes:
        nodes: how many members were queried.
        answered: the names of those that responded in time.
        errors: error messages by member name.
        notes: messages from members that succeeded, for example that their key list was truncated.
        keys: after `list`: how many members have each key, by its base64 text.
        primary_keys: after `list`: how many members encrypt with each key.
    """

    nodes: int
    answered: frozenset[str]
    errors: Mapping[str, str]
    notes: Mapping[str, str]
    keys: Mapping[str, int]
    primary_keys: Mapping[str, int]

    @property
    def error(self) -> str | None:
        """The error summary in Serf's wording; None if every member succeeded."""
        if self.errors:
            return f"{len(self.errors)}/{self.nodes} nodes reported failure"
        if len(self.answered) < self.nodes:
            return f"{len(self.answered)}/{self.nodes} nodes reported success"
        return None

    def __str__(self) -> str:
        messages = {**self.errors, **self.notes}
        lines = [f"  {printable(f'{node}: {text}')}" for node, text in messages.items()]
        first = self.error or f"{self.nodes}/{self.nodes} nodes reported success"
        return "\n".join([first, *lines])


@dataclass(frozen=True, slots=True)
class Stats(Jsonable):
    """A node's counters since its start, and some gauges.

    Attributes:
        members: members by status (alive, suspect, failed, left), this node included.
        health_score: 0 is healthy; each step lengthens the probe interval of this node (protocol
            §17).
        encrypted: whether this node encrypts outgoing traffic.
        aead: the encryption backend: `evp:ssl` and `evp:system` call OpenSSL without the GIL,
            `cryptography` needs the GIL. None without a key.
        packets_received: packets received, over UDP or the TCP transport.
        packets_sent: packets sent.
        bytes_received: the bytes of the packets received.
        bytes_sent: the bytes of the packets sent.
        dropped: discarded packets or messages, by reason.
        send_errors: packets that the system refused to send, by the name of the error (`EPERM`).
        receive_errors: failed reads of the UDP socket.
        packets_lost_in_kernel: packets dropped because the receive buffer was full.
        receive_buffer: size of the receive buffer of the UDP socket, in bytes.
        log_lines_suppressed: log lines dropped by rate limiting.
        streams_cut_off: TCP connections that were closed before the other side had read everything.
        seed_calls: attempts after startup to reach seeds that are not members (`heal_interval`).
        loop_lag_seconds: the longest delay of the event loop within the last minute, measured every
            0.25 s.
        app_stalls: how often the node stopped answering because the event loop had been blocked for
            longer than `app_stall_timeout`.
        core: all counters of the core, by name.
        serf: the counters of the Serf layer, by name; empty for a `Memberlist`.
        events: events published so far, by kind: `{"member_joined": 3}`.
        driver: where packets are handled: "thread" (without the GIL) or "asyncio" (the event loop).
        apps: the metrics of each running `App`: `apps["chat"]["function"]["say"]["calls_total"]`.
        services: the `attempts`, `repeats` and `errors` of this process's requests to each service:
            `services["web"]["attempts"]`; see `gossip.catalog.Balancer`.
    """

    members: Mapping[str, int]
    health_score: int
    encrypted: bool
    aead: str | None
    packets_received: int
    packets_sent: int
    bytes_received: int
    bytes_sent: int
    dropped: Mapping[str, int]
    send_errors: Mapping[str, int]
    receive_errors: int
    packets_lost_in_kernel: int
    receive_buffer: int
    log_lines_suppressed: int
    streams_cut_off: int
    seed_calls: int
    loop_lag_seconds: float
    app_stalls: int
    core: Mapping[str, int]
    serf: Mapping[str, int]
    events: Mapping[str, int] = field(default_factory=dict)
    driver: str = ""
    apps: Mapping[str, Mapping[str, Mapping[str, Any]]] = field(default_factory=dict)
    services: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
