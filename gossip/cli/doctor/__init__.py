"""`gossip doctor`: what keeps a node from others, and the line that mends it."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable, Sequence

import click

from gossip._text import counted
from gossip.cli import options
from gossip.cli.doctor import members
from gossip.cli.doctor.seed import examine, looked_at
from gossip.cli.local import LocalPool, ask_agent_or_node
from gossip.cli.output import Output, output
from gossip.cli.seeds import at_seed
from gossip.desk.findings import CODES, Finding, diagnose, summary, unknown
from gossip.errors import UnknownMemberError
from gossip.rpc import Checkup, Client


@click.command("doctor")
@click.argument("nodes", nargs=-1, metavar="[NODE]...")
@click.option(
    "--seed",
    metavar="HOST[:PORT]",
    help="Without an agent: test whether a node on this machine could join this seed.",
)
@options.key_file
@options.label
@options.rpc
@output
@click.pass_context
def command(
    context: click.Context,
    rpc: options.Rpc,
    out: Output,
    nodes: Sequence[str],
    seed: str | None,
    key_file: str | None,
    label: str,
) -> None:
    """Check the agent's node and its network paths to other members; exit 1 if something is wrong.

    NODE... checks only the paths to these members. Each fault has a code. Below a blocked path,
    doctor prints the nftables command that lets the packets pass, and where to run it.

    --seed needs no agent and does not join the pool. It tests UDP, TCP, key, label and packet size
    at an address. Without an agent and without --seed, these tests are made at the members that a
    node of this machine knows. --key-file and --label apply only to these two cases.
    """
    begun = time.monotonic()

    async def work(client: Client) -> Checkup:
        return await client.examine(*nodes)

    if seed is not None:
        place, faults = at_seed(seed, key_file, label, examine)
        codes = looked_at(faults)
        head, told = f"{place}", {"seed": str(place)}
    elif isinstance(found := ask_agent_or_node(rpc, work, key_file, label), LocalPool):
        living = members.living(found, nodes)
        check_names(nodes, (each.name for each in living))
        faults = asyncio.run(members.examine(found, living))
        codes = members.looked_at(faults)
        head = f"the pool of {found.address}, {counted(len(living), 'path')}"
        told = {"seed": str(found.address)}
    else:
        check_names(nodes, (path.name for path in found.paths))
        faults, missing = list(diagnose(found)), unknown(found)
        codes = {code: code not in missing for code in CODES}
        paths = counted(len(found.paths), "path")
        head, told = f"{found.name} at {found.address}, {paths}", found.as_dict()
    if out.as_json:
        out.json({**told, "findings": [each.as_dict() for each in faults]})
    else:
        out.line(f"{head}, {time.monotonic() - begun:.1f} s")
        report(faults, codes, out)
        out.summary(summary(faults))
    if any(each.level == "FAIL" for each in faults):
        context.exit(1)


def check_names(wanted: Sequence[str], examined: Iterable[str]) -> None:
    for name in sorted(set(wanted) - set(examined)):
        raise UnknownMemberError(f"no other living member is called {name}: see gossip members")


def report(found: Sequence[Finding], codes: dict[str, bool], out: Output) -> None:
    """A line for each fault, and one with the command that mends it; then what is well, and what
    nobody could be asked about. codes: whether each was looked at."""
    for each in found:
        first, *more = out.wrapped(f"{each.code:9} {each.text}", indent=5)
        out.verdict(each.level, first)
        for line in more:
            out.line(f"     {line}")
        if each.line:
            out.line(f"     at {each.at}: {each.line}")
    wrong = {each.code for each in found if each.level != "OVER"}
    well = [code for code, looked in codes.items() if looked and code not in wrong]
    dark = [code for code, looked in codes.items() if not looked and code not in wrong]
    if well and "no-path" not in wrong:
        out.verdict("ok", " ".join(well))
    if dark:
        out.verdict("?", f"{' '.join(dark)}: not known")
