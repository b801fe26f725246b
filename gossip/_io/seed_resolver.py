"""Resolves seeds, `[nodename/]host[:port]`, to addresses, without blocking the event loop.

memberlist first sends an ANY query over TCP to the first name server (protocol §12.3), and then
tries the system resolver. This module only uses the system resolver, for all A and AAAA records.
"""

from __future__ import annotations

import asyncio
import ipaddress
import socket
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from gossip._io import limits
from gossip._io.thread_pool import DaemonThreadPool
from gossip.members import Address, split_seed


class Seed(NamedTuple):
    """A parsed seed: the expected node name (may be empty), host and port."""

    node_name: str
    host: str
    port: int


class SeedError(Exception):
    """A seed cannot be parsed or resolved."""


def parse_seed(text: str, default_port: int) -> Seed:
    """Reads a seed; raises SeedError."""
    try:
        node_name, host, port = split_seed(text)
    except ValueError as error:
        raise SeedError(str(error)) from None
    return Seed(node_name, host.partition("%")[0], default_port if port is None else port)


async def resolve(seed: Seed) -> list[Address]:
    """Every address of a seed, IPv4 and IPv6, in the resolver's order; raises SeedError."""
    with suppress(ValueError):
        return [Address(str(ipaddress.ip_address(seed.host)), seed.port)]
    try:
        found = await lookup(seed.host)
    except socket.gaierror as error:
        raise SeedError(f"{seed.host} cannot be resolved: {error.strerror}") from None
    except (OSError, UnicodeError, ValueError) as error:
        raise SeedError(f"{seed.host} cannot be resolved: {error}") from None
    hosts = dict.fromkeys(ip.partition("%")[0] for ip in found)
    return [Address(host, seed.port) for host in hosts]


_threads = DaemonThreadPool("gossip lookups", limits.LOOKUP_THREADS, skip_cancelled=True)


async def lookup(host: str) -> list[str]:
    """Returns the IP addresses of `host` from the system resolver."""
    getaddrinfo = partial(socket.getaddrinfo, host, None, type=socket.SOCK_STREAM)
    found = await _threads.run(asyncio.get_running_loop(), getaddrinfo)
    return [str(entry[4][0]) for entry in found]
