"""The one rule by which all commands find their agent.

A command uses either the agent's RPC or its HTTP API. It takes the address from the first of:

1. its option;
2. a variable of its own protocol;
3. the default. If a variable of the other protocol names an agent, the command continues only if
   the agent at the default address says that it listens there, too.

The command asks the agent that it is about to use, because it has no credentials for the other
protocol.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import click
from click.core import ParameterSource

from gossip._util.text import printable
from gossip.members import Address, split_host_port


class Protocol(NamedTuple):
    """A way to reach an agent. Its first flag and its first variable are the preferred ones."""

    name: str
    parameter: str
    flags: tuple[str, ...]
    variables: tuple[str, ...]
    port: int
    metavar: str

    def option(self) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
        return click.option(
            *self.flags,
            self.parameter,
            metavar=self.metavar,
            envvar=list(self.variables),
            default=f"127.0.0.1:{self.port}",
            show_default=True,
            help=f"The agent's {self.name} address; or set {self.variables[0]}.",
        )

    def is_named(self, context: click.Context) -> bool:
        """Whether the option or a variable of this protocol gave the address."""
        source = context.get_parameter_source(self.parameter)
        return source in (ParameterSource.COMMANDLINE, ParameterSource.ENVIRONMENT)


RPC = Protocol(
    "RPC", "rpc_addr", ("--rpc-addr",), ("GOSSIP_RPC_ADDR", "SERF_RPC_ADDR"), 7373, "HOST[:PORT]"
)
HTTP = Protocol(
    "HTTP", "http", ("--http", "--http-addr"), ("GOSSIP_HTTP_ADDR", "CONSUL_HTTP_ADDR"), 8500, "URL"
)


class ExpectedAgent(NamedTuple):
    """The agent that a variable of the `other` protocol names, for a command that uses `own`."""

    variable: str
    address: str
    own: Protocol
    other: Protocol

    @property
    def advice(self) -> str:
        return printable(
            f"{self.variable} names {self.address}, but this command uses {self.own.name}: give "
            f"that agent's address with {self.own.flags[0]} or {self.own.variables[0]}, or unset "
            f"{self.variable}"
        )

    async def mismatch(self, listens_at: str) -> str:
        """Returns why the agent at the default address is not this one, or "" if it is.

        listens_at: where that agent serves the other protocol; empty if it names no address.
        """
        if listens_at and await self._reaches(Address.parse(listens_at)):
            return ""
        found = f"serves {self.other.name} at {printable(listens_at)}"
        found = found if listens_at else f"reports no {self.other.name} address"
        return f"{self.advice}. The agent at the default address {found}"

    async def _reaches(self, bound: Address) -> bool:
        """Whether a connection to the named address arrives at this socket of this machine."""
        # lazy: only this rare case needs them
        from gossip._io.addresses import is_local, is_unspecified
        from gossip._io.seed_resolver import lookup

        try:
            authority = urlsplit(self.address).netloc if "://" in self.address else self.address
            host, port = split_host_port(authority.rstrip("/"))
            ips = await lookup(host)
        except (OSError, ValueError):
            return False
        if (port or self.other.port) != bound.port:
            return False
        if is_unspecified(bound.host):
            return any(is_local(ip) for ip in ips if ":" in bound.host or ":" not in ip)
        return bound.host in (_LOOPBACK.get(ip, ip) for ip in ips)


_LOOPBACK = {"0.0.0.0": "127.0.0.1", "::": "::1"}
"""Where a connection to a wildcard address arrives."""


def expected_agent(own: Protocol, context: click.Context) -> ExpectedAgent | None:
    """Returns the agent that a command must find at the default address of its protocol, if any."""
    if own.is_named(context):
        return None
    other = HTTP if own is RPC else RPC
    for variable in other.variables:
        if address := os.environ.get(variable, "").strip():
            return ExpectedAgent(variable, address, own, other)
    return None
