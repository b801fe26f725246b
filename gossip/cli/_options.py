"""Options that several commands share."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable
from typing import Any, NamedTuple

import click

from gossip.cli._agent_address import RPC, ExpectedAgent, expected_agent


def _warn(context: click.Context, _: click.Parameter, value: str | None) -> str | None:
    if value and not context.resilient_parsing:
        click.echo("WARNING: --key shows the key in the process list; use --key-file", err=True)
    return value


key = click.option(
    "--key",
    callback=_warn,
    help="Base64 key. Visible in the process list: prefer --key-file.",
)
key_file = click.option("--key-file", type=click.Path(), help="Base64 keys, the primary first.")
label = click.option("--label", default="", help="Label of the pool.")
seed = click.option(
    "--seed",
    metavar="HOST[:PORT]",
    help="Without an agent: ask the node at this address, without joining its pool.",
)


class Rpc(NamedTuple):
    """The agent's RPC address and auth key, and the agent that must answer there."""

    address: str
    auth: str | None
    expected: ExpectedAgent | None = None


def rpc(command: Callable[..., Any]) -> Callable[..., Any]:
    """Adds `--rpc-addr` and `--rpc-auth-file`, which the command receives as `rpc`."""

    @functools.wraps(command)
    def called(*args: Any, rpc_addr: str, rpc_auth_file: str | None, **given: Any) -> Any:
        auth = os.environ.get("GOSSIP_RPC_AUTH") or os.environ.get("SERF_RPC_AUTH") or None
        if rpc_auth_file is not None:
            from gossip.rpc import read_auth_key  # lazy: other commands do not need it

            auth = read_auth_key(rpc_auth_file)
        expected = expected_agent(RPC, click.get_current_context())
        return command(*args, rpc=Rpc(rpc_addr, auth, expected), **given)

    auth = click.option(
        "--rpc-auth-file",
        type=click.Path(dir_okay=False),  # click's error for a missing file would repeat a key
        help="File with the key of the agent's RPC; or set GOSSIP_RPC_AUTH.",
    )
    return RPC.option()(auth(called))
