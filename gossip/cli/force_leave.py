"""`gossip force-leave`: marks a failed member as left on all members."""

from __future__ import annotations

import click

from gossip.cli import _options
from gossip.cli._output import Output, output
from gossip.cli._rpc_client import call_agent
from gossip.errors import UnknownMemberError
from gossip.rpc import Client


@click.command("force-leave")
@click.argument("name")
@click.option("--prune", is_flag=True, help="Also remove it from all member lists at once.")
@_options.rpc
@output
def command(rpc: _options.Rpc, out: Output, name: str, prune: bool) -> None:
    """Mark a failed member as left, so that the others stop trying to reach it.

    If the member is alive, it stays, and the exit code is 1.
    """

    async def work(client: Client) -> bool:
        found = [row.member for row in await client.pool() if row.member.name == name]
        if not found:
            raise UnknownMemberError(f"no member is called {name}: see gossip members")
        await client.force_leave(name, prune=prune)
        return found[0].status in ("alive", "suspect")

    alive = call_agent(rpc, work)
    if out.as_json:
        out.json({"name": name, "alive": alive, "pruned": prune and not alive})
    elif alive:
        out.line(f"{name} is alive: it will refute this and stay; stop its agent first")
    else:
        out.line(f"{name} has left" + (", and is erased" if prune else ""))
    if alive:
        raise click.exceptions.Exit(1)
