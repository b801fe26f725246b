"""`gossip join`: makes the agent join other nodes."""

from __future__ import annotations

from collections.abc import Sequence

import click

from gossip.cli import _options
from gossip.cli._output import Output, output
from gossip.cli._rpc_client import call_agent, join_failure_reason
from gossip.errors import RequestError
from gossip.members import DEFAULT_PORT, with_port
from gossip.rpc import Client


@click.command("join")
@click.argument("addresses", nargs=-1, required=True, metavar="HOST[:PORT]...")
@click.option("--replay", is_flag=True, help="Also receive user events from before the join.")
@_options.rpc
@output
def command(rpc: _options.Rpc, out: Output, addresses: Sequence[str], replay: bool) -> None:
    """Make the agent join these nodes. The exit code is 1 if none was reached."""
    try:
        seeds = [with_port(address, DEFAULT_PORT) for address in addresses]
    except ValueError as error:
        raise click.UsageError(str(error)) from None

    async def work(client: Client) -> dict[str, str]:
        """Joins one seed at a time, to get an error for each. Given several seeds, the agent only
        reports how many it reached."""
        errors = {}
        for seed in seeds:
            try:
                reached = await client.join(seed, replay=replay)
                errors[seed] = "" if reached else "is the agent itself"
            except RequestError as error:
                errors[seed] = join_failure_reason(error, seed)
        return errors

    errors = call_agent(rpc, work)
    if out.as_json:
        out.json({"joined": {seed: why or None for seed, why in errors.items()}})
    else:
        width = max(map(len, seeds))
        for seed, why in errors.items():
            out.line(f"{seed:{width}}  {why or 'joined'}")
    if all(errors.values()):
        raise click.exceptions.Exit(1)
