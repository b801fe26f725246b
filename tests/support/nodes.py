"""Helpers for tests of running nodes: fast settings, waiting for events, hand-made packets."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, TypeVar

import gossip
from gossip._core import encode_message
from gossip._runtime.address.choice import Observation, State
from gossip.config import DriverChoice, Tuning

E = TypeVar("E", bound=gossip.Event)

SECONDS_MAX = 20.0

DRIVER: ContextVar[DriverChoice] = ContextVar("DRIVER", default="auto")

# How busy the machine is, is no matter of most tests: a member may stand still for seconds.
PATIENT: dict[str, Any] = {
    "bind": "127.0.0.1:0",
    "gossip_interval": 0.02,
    "probe_interval": 20.0,
    "probe_timeout": 10.0,
    "loop_lag_bound": 0.0,
}

# For a `Node`, which also leaves quickly.
SERF = PATIENT | {"leave_propagate_delay": 0.02}

# For tests that wait until a silent member fails: a suspicion lasts about a tenth of a second.
QUICK: Tuning = {
    "crash_evidence": False,
    "probe_interval": 0.1,
    "probe_timeout": 0.03,
    "gossip_interval": 0.02,
    "suspicion_mult": 1,
    "suspicion_max_timeout_mult": 1,
    "awareness_max_multiplier": 1,  # a machine that stands still often makes no slower prober
}

# Failures within some seconds, and room for a machine that is five times slower.
SLOW_ENOUGH: Tuning = {
    "probe_interval": 0.5,
    "probe_timeout": 0.4,
    "gossip_interval": 0.05,
    "suspicion_mult": 2,
    "suspicion_max_timeout_mult": 1,
    "awareness_max_multiplier": 1,
}


def own_loopback(machine: int = 0) -> str:
    """An address where all ports are free: each process has three, as if it had three machines."""
    number = os.getpid()
    return f"127.{64 * (machine + 1) + (number >> 16 & 63)}.{number >> 8 & 255}.{number & 255}"


def node(name: str, *seeds: gossip.Memberlist, **fields: Any) -> gossip.Memberlist:
    """A node on a free port of the loopback that joins running ones, and gossips quickly."""
    return gossip.Memberlist(name, **PATIENT | _given(seeds) | fields)


def serf_node(name: str, *seeds: gossip.Memberlist, **fields: Any) -> gossip.Node:
    return gossip.Node(name, **SERF | _given(seeds) | fields)


def blocking_node(name: str, *seeds: gossip.blocking.Node, **fields: Any) -> gossip.blocking.Node:
    return gossip.blocking.Node(name, **SERF | {"seeds": addresses(seeds)} | fields)


def _given(seeds: Iterable[gossip.Memberlist]) -> dict[str, Any]:
    return {"seeds": addresses(seeds), "driver": DRIVER.get()}


def addresses(seeds: Iterable[gossip.Memberlist | gossip.blocking.Node]) -> list[str]:
    return [str(seed.address) for seed in seeds]


async def next_of(subscription: gossip.Subscription[Any], kind: type[E], **fields: Any) -> E:
    """The next event of a type, passing over others; `member` is compared by name."""
    while True:
        event = await subscription.get(timeout=SECONDS_MAX)
        if isinstance(event, kind) and all(_same(event, *each) for each in fields.items()):
            return event


def _same(event: object, field: str, value: object) -> bool:
    found = getattr(event, field)
    return bool(found == value or (isinstance(found, gossip.Member) and found.name == value))


def alive(name: str, ip: str, port: int, incarnation: int = 1) -> bytes:
    """The packet that announces a node."""
    address = socket.inet_pton(socket.AF_INET6 if ":" in ip else socket.AF_INET, ip)
    body = {
        "Incarnation": incarnation,
        "Node": name,
        "Addr": address,
        "Port": port,
        "Meta": b"",
        "Vsn": bytes((1, 5, 2, 0, 0, 0)),
    }
    return encode_message("alive", body)


@contextmanager
def stranger() -> Iterator[socket.socket]:
    """A bare UDP socket on the loopback."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as bare:
        bare.bind(("127.0.0.1", 0))
        bare.setblocking(False)
        yield bare


def move(member: gossip.Memberlist, host: str) -> None:
    """Changes a node's advertised address, as if it were automatic and a member had missed it."""
    advertised = member._driver.advertise_address
    advertised.state = State.GUESSED
    advertised.observe(Observation.MISSED, host)
