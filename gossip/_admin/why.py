"""`gossip why`: gathers the evidence about a member's failure and names the probable cause."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from shlex import quote
from typing import Any, NamedTuple

import gossip
from gossip import _internal
from gossip._admin import limits
from gossip._admin.doctor import connectivity_findings
from gossip._admin.reports import Checkup, PoolMember, Why, status_of
from gossip._io.tcp_probe import probe_tcp
from gossip._runtime.diagnostics.config_mismatch import remedy
from gossip._runtime.remote import remote_probe
from gossip._util.jsonable import to_jsonable
from gossip.evidence import Evidence, Fact

HOUR = 3600.0
HEALTH_FINE = 2
ALIVE = "It is alive."

_FACT_TEXTS = {
    "suspected": "suspects it",
    "confirmed": "confirms",
    "refuted": "proves that it is alive",
    "left": "has left",
    "reaped": "is forgotten",
    "joined": "has joined",
}


class Verdict(NamedTuple):
    """text: for the user. suggests: the subcommands that it names, apart from `why`."""

    text: str
    suggests: tuple[str, ...] = ()


def pool_member(node: gossip.Node, member: gossip.Member) -> PoolMember:
    """Returns a member with its status age and RTT, which Serf does not report."""
    rtt = _internal.serf(node).measured_rtt(member.name) if isinstance(node, gossip.Node) else None
    return PoolMember(member, max(0.0, time.monotonic() - member.since), rtt)


async def investigate(node: gossip.Node, name: str) -> Why:
    """Collects the evidence of this node and of the member's accusers, and probes the member."""
    evidence, local_name = node.why(name), node.name
    accusers = {fact.by for fact in evidence.facts} - {"", local_name, name}
    query = node.ask_members(*sorted(accusers), about=name, timeout=limits.WHY_QUERY_SECONDS)
    reports, (outcome, *now) = await asyncio.gather(query, _probe(node, evidence.member))
    facts = [*evidence.facts, *now, *(fact for each in reports.values() for fact in each.facts)]
    return Why(
        None if evidence.member is None else pool_member(node, evidence.member),
        tuple(sorted(facts, key=lambda fact: fact.at)),
        tuple(_failed_with(node, evidence)),
        outcome,
        tuple(sorted(accusers - {name for name, each in reports.items() if each.facts})),
    )


def _failed_with(node: gossip.Node, evidence: Evidence) -> list[str]:
    """Returns the members that failed within 10 s of this one and are still down."""
    moment = _failure_time(evidence)
    if moment is None:
        return []
    failed = [member.name for member in node.members() if member.status == "failed"]
    others = {name: _failure_time(node.why(name)) for name in failed}
    return sorted(name for name, at in others.items() if at is not None and abs(at - moment) <= 10)


def _failure_time(evidence: Evidence) -> float | None:
    """Returns the time of a member's last failure."""
    return next((fact.at for fact in reversed(evidence.facts) if fact.kind == "failed"), None)


async def _probe(node: gossip.Node, member: gossip.Member | None) -> tuple[str, *tuple[Fact, ...]]:
    """Opens a TCP connection to a member. Returns the outcome, followed by a fact if there is an
    explanation: another member has taken the address, the node there hangs or has mismatched
    settings, or this node is isolated."""
    if member is None or member.status not in ("failed", "suspect"):
        return ("",)
    outcome, kind, detail = await probe_tcp(member.address), "", ""
    occupants = [other.name for other in node.alive() if other.address == member.address]
    if occupants and member.name not in occupants:
        kind, detail = "renamed", f"{occupants[0]} is at its address now"
    elif outcome == "connected":
        ping = {"SeqNo": 1, "Node": b""}
        keys, label = tuple(node.keyring), node.config.label
        error, response = await remote_probe.request(member.address, keys, label, "ping", ping)
        reason = error or remote_probe.error_in(response)
        kind, detail = (
            ("hangs", str(reason))
            if isinstance(reason, remote_probe.NoResponse)
            else ("misfit", remedy(reason) or "")
        )
    elif outcome != "refused" and node.isolated:
        kind, detail = "isolated", "no other member answers this agent"
    return (outcome, Fact(time.time(), kind, node.name, detail)) if detail else (outcome,)


def is_alive(why: Why) -> bool:
    return why.member is not None and why.member.member.status == "alive"


def connectivity_problem(checkup: Checkup) -> str:
    """Describes a connectivity problem between the agent and a live member, or returns "".

    The recorded evidence cannot show such a problem: as long as other members reach the member, it
    is never suspected.
    """
    return next(
        (each.text for each in connectivity_findings(checkup) if each.code != "no-path"), ""
    )


def as_json(name: str, why: Why, now: float, lost: str = "") -> dict[str, Any]:
    """Returns the report as JSON, including the timeline and the verdict as text."""
    rows = [
        {"at": at, "by": to_jsonable(by), "text": text} for at, by, text in timeline(name, why, now)
    ]
    text, suggests = conclude(name, why, now, lost)
    return {**to_jsonable(why), "story": rows, "verdict": text, "suggests": [*suggests]}


def timeline(name: str, why: Why, now: float) -> list[tuple[float, str, str]]:
    """Returns rows of time, author and text. The author is empty for the probe made just now."""
    rows = [(fact.at, fact.by or name, describe_fact(fact)) for fact in why.facts]
    if why.called:
        outcome = {"refused": "connection refused", "connected": "it answers"}
        rows.append((now, "", f"TCP: {outcome.get(why.called, why.called)}"))
    accused = {fact.by: fact.at for fact in why.facts}
    text = "accused it; its reasons are in its own log"
    rows += [(accused[by], by, text) for by in why.silent if by in accused]
    return sorted(rows, key=lambda row: row[0])


def describe_fact(fact: Fact) -> str:
    if fact.kind == "failed":
        return f"{fact.detail}: failed" if fact.detail else "failed"
    return fact.detail or _FACT_TEXTS.get(fact.kind, fact.kind)


def explain(name: str, why: Why, now: float, lost: str = "") -> str:
    return conclude(name, why, now, lost).text


def conclude(name: str, why: Why, now: float, lost: str = "") -> Verdict:
    """Returns the most likely cause of the member's status. lost: the result of
    `connectivity_problem`."""
    kinds = [fact.kind for fact in why.facts]
    status = None if why.member is None else why.member.member.status
    shown = None if why.member is None else status_of(why.member.member)
    if status is None and not kinds:
        return Verdict(f"No member is called {name}.")
    if status == "left" or (status is None and "left" in kinds):
        return Verdict(explain_leave(kinds))
    details = {fact.kind: fact.detail for fact in why.facts} if status != "alive" else {}
    if "renamed" in details:
        return Verdict(
            f"{details['renamed']}. If that is its new name: gossip force-leave {quote(name)}",
            ("force-leave",),
        )
    if "misfit" in details:
        return Verdict(f"It runs, but {details['misfit']}.")
    if "isolated" in details:
        return Verdict(
            f"The cause is unknown: {details['isolated']}. Is the agent's own machine cut off? "
            "gossip doctor",
            ("doctor",),
        )
    if "hangs" in details:
        return Verdict(
            f"Its process hangs: {details['hangs']}. Look at its machine, or restart it."
        )
    if shown == "unstable":
        return Verdict(
            "It is unstable: it misses pings again and again, so lookups avoid it until it has "
            "been well for a while. Look at its network and its load."
        )
    refuted = sum(fact.kind == "refuted" and now - fact.at < HOUR for fact in why.facts)
    if refuted >= 3 and (status != "failed" or why.called == "connected"):
        return Verdict("It answers, but late: look at its load and its health.")
    cut_off = [fact for fact in why.facts if fact.kind == "blocked" and now - fact.at < HOUR]
    if lost:
        return Verdict(f"It runs, but {lost}: gossip doctor {quote(name)}", ("doctor",))
    elsewhere = [fact.detail for fact in why.facts if fact.kind == "elsewhere"]
    if elsewhere and status != "alive":
        return Verdict(f"It runs, but {elsewhere[-1]}: set `advertise` there.")
    if shown == "silent" and status == "alive":  # a suspect gets a more detailed answer below
        return Verdict(
            "It is silent: it answers no member right now, and will be marked as failed if that "
            "lasts."
        )
    if status == "alive" and cut_off:
        return Verdict(
            f"It runs, but {cut_off[-1].by} finds that {cut_off[-1].detail}: gossip doctor there.",
            ("doctor",),
        )
    if status == "alive":
        return Verdict(ALIVE + (" It refuted the claims about it." if refuted else ""))
    if why.called == "refused":
        advice = f"Start it, or: gossip force-leave {quote(name)}"
        return Verdict(f"Its process is gone, its host answers. {advice}", ("force-leave",))
    # An accuser's health score also worsens when it probes members that really are down. So blame
    # the accuser only if the TCP probe did not fail.
    unwell = [fact.by for fact in why.facts if fact.health > HEALTH_FINE]
    if unwell and why.called in ("", "connected"):
        return Verdict(
            f"{unwell[-1]}, who accuses it, is itself in trouble: gossip why {quote(unwell[-1])}"
        )
    if len(why.together) > 2:
        some = ", ".join(why.together[:5]) + (" ..." if len(why.together) > 5 else "")
        return Verdict(
            f"{len(why.together)} members failed at once: a switch, a zone, a partition? {some}"
        )
    if why.called == "connected":
        return Verdict(
            "It runs, and TCP reaches it; its packets, which use UDP by default, may be lost."
        )
    for_good = f"If it is gone for good: gossip force-leave {quote(name)}"
    if_up = "If the host is up, run gossip doctor there."
    return Verdict(
        f"Its host, or the network to it, is down. {if_up} {for_good}", ("force-leave", "doctor")
    )


def explain_leave(kinds: Sequence[str]) -> str:
    """Explains whether a member left voluntarily or was forced out."""
    before = [kind for kind in kinds if kind in ("failed", "joined", "refuted")]
    if before and before[-1] == "failed":
        return "Somebody forced it out after it had failed; the message does not say who."
    return "It said goodbye."


def format_time(at: float, now: float) -> str:
    """Formats a time of day with tenths of a second, and with the date unless it is today."""
    day = time.strftime("%Y-%m-%d ", time.localtime(at))
    today = day == time.strftime("%Y-%m-%d ", time.localtime(now))
    tenths = int(at * 10) % 10
    return ("" if today else day) + time.strftime("%H:%M:%S", time.localtime(at)) + f".{tenths}"
