"""The pool's current problems as one node sees them, and which recorded ones are resolved."""

from __future__ import annotations

import asyncio
import os
import resource
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress

import gossip
from gossip import _internal
from gossip._admin.roster import Roster, is_isolated
from gossip._admin.why import format_time
from gossip._io.tcp_probe import probe_tcp
from gossip._util.problem_codes import Scope, has_scope

RESOLVED_AFTER_SECONDS = 600.0
"""A node with a mismatched key, label or kind retries its join far more often than this. So a
mismatch that has not been seen for this long counts as resolved."""

OVER = "over"
"""The code of a resolved problem; `where` then holds its original code."""

_RESOLVED_TEXTS = {
    "key": "another key at {}",
    "label": "another label at {}",
    "kind": "another kind of member at {}",
    "name": "two nodes were called {}",
}
_NAMES_MAX = 5


async def pool_problems(
    node: gossip.Node, roster: Roster | None = None
) -> Sequence[gossip.Problem]:
    """Returns the node's recorded problems, and those derived from its member list."""
    now, noticed = time.time(), node.problems()
    names = [problem for problem in noticed if problem.code == "name"]
    lone = await asyncio.gather(*(_is_conflict_resolved(node, problem) for problem in names))
    resolved = {problem for problem, is_lone in zip(names, lone, strict=True) if is_lone}
    resolved |= {
        each
        for each in noticed
        if has_scope(each.code, Scope.MISMATCH)
        and each not in names
        and _is_mismatch_resolved(node, each, now)
    }
    current = [
        _as_resolved(problem, now) if problem in resolved else problem for problem in noticed
    ]
    return [
        *current,
        *(_internal.serf(node).clock_problems() if isinstance(node, gossip.Node) else ()),
        *_member_problems(node, roster or Roster(), now),
        *_descriptor_problems(now),
    ]


def _as_resolved(problem: gossip.Problem, now: float) -> gossip.Problem:
    what = _RESOLVED_TEXTS[problem.code].format(problem.where)
    text = f"until {format_time(problem.at, now)[:-2]} {what}"
    return gossip.Problem(problem.at, OVER, problem.code, text, problem.times)


async def _is_conflict_resolved(node: gossip.Node, problem: gossip.Problem) -> bool:
    """Whether a name conflict is resolved, because one of the two nodes is gone or renamed."""
    addresses = {*map(gossip.Address.parse, problem.addresses)}
    addresses.discard(node.address)  # behind NAT a node may not reach itself
    if any(each.address in addresses for each in node.alive() if each.name != problem.where):
        return True
    return {*await asyncio.gather(*map(probe_tcp, addresses))} != {"connected"}


def _is_mismatch_resolved(node: gossip.Node, problem: gossip.Problem, now: float) -> bool:
    """Whether a key, label or kind mismatch is resolved: either a member has joined from that host
    since, or the mismatch has not been seen for `RESOLVED_AFTER_SECONDS`."""
    age = now - problem.at
    return age > RESOLVED_AFTER_SECONDS or any(
        member.address.host == problem.where and time.monotonic() - member.since < age
        for member in node.alive()
        if member.name != node.name
    )


def _member_problems(node: gossip.Node, roster: Roster, now: float) -> Iterator[gossip.Problem]:
    """Yields a single problem that covers all failed members, or that says this node is
    isolated. A blocked member accepts connections, so the network works."""
    members = [it for it in node.members() if it.status != "left"]
    members = [it for it in members if it.name not in roster.replaced]
    times = {name: crash.at for name, crash in roster.lost.items()}
    times |= {member.name: member.since for member in members if member.status == "failed"}
    failed = sorted(times, key=times.__getitem__, reverse=True)
    if is_isolated(node, roster.log) and not any(each.is_blocked for each in roster.asked):
        text = "no other member answers: this machine is cut off, or all others are down"
        yield gossip.Problem(now, "members", failed[0] if failed else "", text)
    elif failed:
        names = ", ".join(failed[:_NAMES_MAX])
        more = f" and {len(failed) - _NAMES_MAX} more" if len(failed) > _NAMES_MAX else ""
        at = now - (time.monotonic() - times[failed[0]])
        when = format_time(at, now)[:-2]
        total = len(failed) + sum(member.status != "failed" for member in members)
        text = f"{len(failed)} of {total} members failed, the last at {when}: {names}{more}"
        if (known := node.member(failed[0])) and known.status == "failed":
            yield gossip.Problem(at, "members", failed[0], text, len(failed))
        else:  # `gossip why` knows nothing of it here
            text += ": see gossip app; if they are gone for good: gossip app NAME --dismiss"
            yield gossip.Problem(at, "members", "", text, len(failed))


def _descriptor_problems(now: float) -> Iterator[gossip.Problem]:
    """Warns if over half of the file descriptors are in use, because clients may then be
    refused."""
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError):
        if (count := len(os.listdir("/dev/fd"))) > limit // 2:
            text = f"{count} of {limit} files and connections are open: it may refuse clients"
            yield gossip.Problem(now, "files", "", text)
