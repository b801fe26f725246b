"""The options and the client of the commands that use the agent's HTTP API."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from gossip._io.files import warn_if_public
from gossip.cli._agent_address import HTTP, ExpectedAgent, expected_agent
from gossip.cli._output import NoAgent
from gossip.mesh import AgentError
from gossip.mesh.agent_client import AgentClient, RawResponse


class _Client(AgentClient):
    """Before its first request, checks that it has reached the expected agent."""

    expected: ExpectedAgent | None = None

    async def exchange(
        self, method: str, path: str, data: bytes = b"", *, wait: float = 0.0
    ) -> RawResponse:
        if expected := self.expected:
            about = await super().exchange("GET", "agent/self")
            with self._translate_errors():
                config = about.decode("agent/self").body["DebugConfig"]
                if mismatch := await expected.mismatch(config.get("SerfRPCAddr", "")):
                    raise NoAgent(mismatch)
            self.expected = None
        return await super().exchange(method, path, data, wait=wait)


def options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Adds the options that select the agent. A group that has them passes them on to its
    subcommands."""
    token_file = click.option(
        *("--token-file", "--http-token-file", "token_file"),
        type=click.Path(),  # click's error for a missing file would repeat a token
        help="File with the token for the agent's HTTP API; or set GOSSIP_HTTP_TOKEN.",
    )
    ca_file = click.option(
        "--ca-file", type=click.Path(), help="The CA certificate for an agent that serves HTTPS."
    )
    return HTTP.option()(token_file(ca_file(function)))


def http(command: Callable[..., Any]) -> Callable[..., Any]:
    """Adds `options`, for which the command receives a client as `agent`."""

    @functools.wraps(command)
    def called(**given: Any) -> Any:
        names = HTTP.parameter, "token_file", "ca_file"
        url, token_file, ca_file = (_context_of(name).params[name] for name in names)
        token = os.environ.get("GOSSIP_HTTP_TOKEN", "")
        if "://" not in url and _has_consul_ssl(url):
            url = f"https://{url}"  # or the token would be sent unencrypted
        agent = _Client(url, token_file, ca_file, token=token)
        if token_file is not None:
            warn_if_public(Path(token_file).expanduser(), "this secret")
        agent.expected = expected_agent(HTTP, _context_of(HTTP.parameter))
        return command(agent=agent, **{name: given[name] for name in given.keys() - names})

    return options(called)


def _has_consul_ssl(address: str) -> bool:
    """Whether Consul's variables name this address, and say that it serves HTTPS."""
    is_on = os.environ.get("CONSUL_HTTP_SSL", "").lower() in ("1", "t", "true")  # as in Go
    return is_on and address == os.environ.get("CONSUL_HTTP_ADDR")


def _context_of(option: str) -> click.Context:
    """Returns the context of the group if only it was given the option, else the command's."""
    own = click.get_current_context()
    for context in own, own.parent:
        if context and context.get_parameter_source(option) is ParameterSource.COMMANDLINE:
            return context
    return own


@contextmanager
def requiring_agent() -> Iterator[None]:
    """Raises NoAgent if the block fails because no agent responds."""
    try:
        yield
    except AgentError as error:
        if error.status:
            raise
        raise NoAgent(f"{error}: start `gossip agent`, or say where it is with --http") from None
