"""`gossip why`: explains a member's history and the likely cause of its failure."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress

import click

from gossip._admin.reports import status_of
from gossip._admin.why import (
    ALIVE,
    HOUR,
    as_json,
    connectivity_problem,
    format_time,
    is_alive,
    timeline,
)
from gossip._io.tcp_probe import probe_tcp
from gossip.cli import _options
from gossip.cli._agentless_fallback import LocalPool, call_agent_or_node
from gossip.cli._failed_members import ask_for_failed
from gossip.cli._output import Output, output
from gossip.cli._rpc_client import call_agent, duration
from gossip.cli.doctor import seed
from gossip.errors import UnknownMemberError
from gossip.evidence import Fact
from gossip.rpc import Client, PoolMember, Why


@click.command("why")
@click.argument("name")
@click.argument("called", required=False)
@_options.key_file
@_options.label
@_options.rpc
@output
def command(
    rpc: _options.Rpc,
    out: Output,
    name: str,
    called: str | None,
    key_file: str | None,
    label: str,
) -> None:
    """Print what happened to a member, who reported it, and what is probably wrong.

    Exit 0 if it is alive, the agent reaches it, and no member has doubted it in the last hour;
    otherwise exit 1. A real `serf agent` keeps no history, so its log lines that name the member
    are shown instead.

    Without an agent, a node of this machine is asked for the member's status, and the member's
    address is tested; there is no history. --key-file and --label apply only to that node.

    With two names, as in `gossip why web db`, print why one service cannot call the other. Exit 0
    if nothing is in the way.
    """
    if called is not None:
        raise click.exceptions.Exit(0 if why_call(rpc, out, name, called) else 1)

    async def work(client: Client) -> tuple[Why, str, list[str] | None]:
        if await client.version() is not None:
            why = await client.why(name)
            return (
                why,
                connectivity_problem(await client.examine(name)) if is_alive(why) else "",
                None,
            )
        found = [row for row in await client.pool() if row.member.name == name]
        log = await read_serf_log(client, name)
        return Why(found[0] if found else None, (), (), ""), "", log

    result = call_agent_or_node(rpc, work, key_file, label)
    if isinstance(result, LocalPool):
        why, log = asyncio.run(investigate(result, name)), None
        lost = asyncio.run(path_error(result, why))
    else:
        why, lost, log = result
    if why.member is None and not why.facts:
        raise UnknownMemberError(f"no member is called {name}: see gossip members")
    now = time.time()
    response = {**as_json(name, why, now, lost), "log": log}
    if log is not None:
        response["verdict"] = f"The agent's log has {len(log)} such lines."
    elif isinstance(result, LocalPool) and "force-leave" in response["suggests"]:
        response["verdict"] += " (that command needs an agent)"
    if out.as_json:
        out.json(response)
    else:
        for line in [*report(name, why, now), *(log or ())]:
            out.line(line)
        if response["story"] or response["verdict"] != ALIVE:  # the first line says so
            out.line(response["verdict"])
    if lost or not is_healthy(why, now):
        raise click.exceptions.Exit(1)


async def investigate(pool: LocalPool, name: str) -> Why:
    """Probes a member from outside the pool."""
    member = next((each for each in pool.members if each.name == name), None)
    rows = [PoolMember(member)] if member else await ask_for_failed(pool, only_local=False)
    row = next((each for each in rows if each.member.name == name), None)
    if row is None:
        return Why(None, (), (), "")
    if row.member.status not in ("failed", "suspect"):
        return Why(row, (), (), "")
    address = row.member.address
    successors = [it.name for it in pool.members if it.address == address and it.status == "alive"]
    facts = [Fact(time.time(), "renamed", it, f"{it} is at its address now") for it in successors]
    return Why(row, tuple(facts), (), await probe_tcp(address))


async def path_error(pool: LocalPool, why: Why) -> str:
    """Returns why this process cannot reach a member that the pool considers alive, or ""."""
    if why.member is None or not is_alive(why):
        return ""
    findings = await seed.examine(why.member.member.address, pool.keys, pool.label)
    return next((each.text for each in findings if each.level == "FAIL"), "")


def why_call(rpc: _options.Rpc, out: Output, source: str, destination: str) -> bool:
    """Prints each step of a service connection, and returns whether all of them pass."""
    response = call_agent(
        rpc, lambda client: client.ask("why-call", source=source, destination=destination)
    )
    if out.as_json:
        out.json(response)
    else:
        for step in response["steps"]:
            out.line(f"{'ok  ' if step['passes'] else 'FAIL'} {step['text']}")
        out.line(response["verdict"])
    return bool(response["works"])


async def read_serf_log(client: Client, name: str) -> list[str]:
    """Returns the lines about a member in the log of a `serf agent`.

    The agent first replays its buffered log. The last buffered line is about this client's own
    connection, so reading stops at that line.
    """
    found: list[str] = []
    lines = await client.monitor("debug")
    with suppress(TimeoutError):
        async with asyncio.timeout(2.0):
            async for line in lines:
                if client.local_address in line:
                    break
                if name in line:
                    found.append(line)
    return found


def is_healthy(why: Why, now: float) -> bool:
    """Returns whether a member is alive and has not been accused in the last hour."""
    return is_alive(why) and not any(now - fact.at < HOUR for fact in why.facts if fact.by)


def report(name: str, why: Why, now: float) -> list[str]:
    """Formats the member's status, followed by its history."""
    if why.member is None:
        return [f"{name} is no longer a member", *format_history(name, why, now)]
    member, age = why.member.member, why.member.age
    state, status = f"{name} ({member.address})", status_of(member)
    # Show no age for "silent" or "unstable": `age` is the time since `member.status` changed.
    if age is None or status != member.status:
        state += " has left" if status == "left" else f" is {status}"
    elif member.status in ("failed", "left"):
        state += f" {member.status} at {format_time(now - age, now)[:-2]}, {duration(age)} ago"
    else:
        state += f" is {status}, for {duration(age)}"
    return [state, *format_history(name, why, now)]


def format_history(name: str, why: Why, now: float) -> list[str]:
    """Formats the history as rows of time, reporter and event, between empty lines."""
    rows = [(at, by or "now", text) for at, by, text in timeline(name, why, now)]
    if not rows:
        return []
    width = max(len(by) for _, by, _ in rows)
    return ["", *(f"{format_time(at, now)}  {by:{width}}  {text}" for at, by, text in rows), ""]
