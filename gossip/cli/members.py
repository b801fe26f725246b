"""`gossip members`: lists the pool's members, failed ones first."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Sequence
from typing import Any

import click

from gossip._admin.reports import member_to_json, status_of
from gossip._runtime.remote.remote_probe import pool_at
from gossip._util.text import counted, printable
from gossip.cli import _options
from gossip.cli._agentless_fallback import LocalPool, call_agent_or_node
from gossip.cli._failed_members import ask_for_failed, failed_text
from gossip.cli._output import Output, output
from gossip.cli._rpc_client import duration, milliseconds, pairs, pattern
from gossip.cli._seed_options import run_on_seed
from gossip.errors import RequestError
from gossip.members import Member
from gossip.rpc import Client, PoolMember

ORDER = ("failed", "suspect", "silent", "unstable", "leaving", "alive", "left")


@click.command("members")
@click.option("--status", "statuses", multiple=True, type=click.Choice(ORDER), help="Only these.")
@click.option(
    "--name", default="", metavar="PATTERN", help="Only members whose whole name matches."
)
@click.option(
    "--tag", multiple=True, metavar="NAME=PATTERN", help="Only members whose tag matches."
)
@_options.seed
@_options.key_file
@_options.label
@_options.rpc
@output
def command(
    rpc: _options.Rpc,
    out: Output,
    statuses: Sequence[str],
    name: str,
    tag: Sequence[str],
    seed: str | None,
    key_file: str | None,
    label: str,
) -> None:
    """List the members of the pool, failed ones first.

    \b
      gossip members --status failed --tag role=db --name 'db-.*'
      gossip members --seed 10.0.0.5 --key-file gossip.key

    Without an agent, a node of this machine is asked. --key-file and --label apply to that node,
    and to --seed. That node lists a failed member for 30 s; after that, a note names the member.
    """
    named = pattern(name) if name else None
    tags = {each: pattern(text) for each, text in pairs(tag).items()}

    def matches(row: PoolMember) -> bool:
        member = row.member
        return (
            (not statuses or member.status in statuses or status_of(member) in statuses)
            and (named is None or named.fullmatch(member.name) is not None)
            and all(wanted.fullmatch(member.tags.get(each, "")) for each, wanted in tags.items())
        )

    async def work(client: Client) -> tuple[list[PoolMember], bool]:
        return await client.pool(), await client.version() is not None

    ours, complete = False, True
    earlier: list[PoolMember] = []
    if seed is not None:
        pool = [PoolMember(each) for each in members_at(seed, key_file, label)]
    elif isinstance(result := call_agent_or_node(rpc, work, key_file, label), LocalPool):
        pool = [PoolMember(each) for each in result.members]
        earlier = asyncio.run(ask_for_failed(result, only_local=True))
    else:
        pool, ours = result
        complete = ours
    found, earlier = [*filter(matches, pool)], [*filter(matches, earlier)]
    found.sort(key=lambda row: (ORDER.index(status_of(row.member)), row.member.name))
    if out.as_json:
        more = {"failed_earlier": [*map(failed_to_json, earlier)]} if earlier else {}
        out.json({"members": [member_to_json(row) for row in found], **more})
        return
    print_table(found, out, ours=ours)
    out.summary(summary(found, complete=complete))
    if earlier:  # a note on stderr instead of more rows, because scripts count the table's lines
        click.echo(printable(failed_text(earlier)), err=True)


def failed_to_json(row: PoolMember) -> dict[str, Any]:
    """Returns the JSON of a member that failed earlier, with only the fields that reports have."""
    fields = member_to_json(row)
    return {name: fields[name] for name in ("name", "addr", "port", "tags", "status", "since")}


def members_at(seed: str, key_file: str | None, label: str) -> list[Member]:
    """Fetches the member list from a seed, without joining."""
    try:
        return run_on_seed(seed, key_file, label, pool_at)[1]
    except RequestError as error:
        text = f"--seed: {seed}: {error}. See: gossip doctor --seed {seed}"
        raise click.ClickException(text) from None


def print_table(rows: Sequence[PoolMember], out: Output, *, ours: bool) -> None:
    """Prints the table. `ours` is False for a `serf agent`, which reports fewer columns."""
    if not ours:
        out.table(
            ("NAME", "ADDRESS", "STATUS", "TAGS"),
            [
                (m.name, m.address, m.status, format_tags(m.tags))
                for m in (row.member for row in rows)
            ],
        )
        return
    out.table(
        ("NAME", "ADDRESS", "STATUS", "SINCE", "RTT", "TAGS"),
        [
            (
                *(row.member.name, row.member.address, status_of(row.member)),
                *(duration(row.age or 0), milliseconds(row.rtt), format_tags(row.member.tags)),
            )
            for row in rows
        ],
        right="SINCE RTT",
    )


def format_tags(tags: Any) -> str:
    return " ".join(f"{name}={text}" for name, text in sorted(tags.items()))


def summary(rows: Sequence[PoolMember], *, complete: bool) -> str:
    """Counts the members by status. complete: whether the source reports suspects."""
    counts = Counter(status_of(row.member) for row in rows)
    by_status = ", ".join(f"{count} {status}" for status, count in sorted(counts.items()))
    text = counted(len(rows), "member") + (f": {by_status}" if by_status else "")
    return text if complete else f"{text}. A serf agent does not report suspects or times"
