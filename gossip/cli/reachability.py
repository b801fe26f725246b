"""`gossip reachability`: tests whether every live member acknowledges a query."""

from __future__ import annotations

import time

import click

from gossip.cli import _options
from gossip.cli._output import Output, output
from gossip.cli._rpc_client import call_agent
from gossip.rpc import Client


@click.command("reachability")
@_options.rpc
@output
def command(rpc: _options.Rpc, out: Output) -> None:
    """Ask every living member for an answer. The exit code is 1 if one does not answer."""

    async def work(client: Client) -> tuple[set[str], set[str], float]:
        alive = {member.name for member in await client.members(status="alive")}
        begun = last = time.monotonic()
        silent = set(alive)
        asked = await client.query("_serf_ping", ack=True)
        async for answer in asked:
            silent.discard(answer.node)
            last = time.monotonic()
            if not silent:
                break
        return alive, silent, last - begun

    alive, silent, seconds = call_agent(rpc, work)
    if out.as_json:
        out.json({"alive": len(alive), "silent": sorted(silent), "seconds": round(seconds, 3)})
    else:
        answered = len(alive) - len(silent)
        out.line(
            f"{answered} of {len(alive)} alive members answered, the last after {seconds:.1f} s"
        )
        for name in sorted(silent):
            out.line(f"silent: {name}")
    if silent:
        raise click.exceptions.Exit(1)
