"""What happened to a member, who said so, and what is probably wrong."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from shlex import quote
from typing import Any

import gossip
from gossip._io.calling import call
from gossip._io.reporting import outside
from gossip._io.reporting.misfits import remedy
from gossip._plain import plain
from gossip.desk import bounds
from gossip.desk.findings import obstacles
from gossip.desk.reports import Checkup, PoolMember, Why
from gossip.evidence import Evidence, Fact

HOUR = 3600.0
HEALTH_FINE = 2
ALIVE = "It is alive."

_SAID = {
    "suspected": "suspects it",
    "confirmed": "confirms",
    "refuted": "proves that it is alive",
    "left": "has left",
    "reaped": "is forgotten",
    "joined": "is back",
}


def seen(node: gossip.Node, member: gossip.Member) -> PoolMember:
    """A member with what this node knows of it beyond Serf."""
    own = member.name == node.name
    rtt = None if own else node.distance(member.name)
    return PoolMember(member, max(0.0, time.monotonic() - member.since), rtt)


async def investigate(node: gossip.Node, name: str) -> Why:
    """What is remembered of a member in trouble here and by those who accused it, and what a call
    of it says now."""
    found, own = node.why(name), node.name
    accusers = {fact.by for fact in found.facts} - {"", own, name}
    asked = node.ask_members(*sorted(accusers), about=name, timeout=bounds.ASK_SECONDS)
    in_trouble = found.member is not None and found.member.status in ("failed", "suspect")
    called = _called(node, found.member) if in_trouble and found.member else _nobody()
    told, (outcome, *now) = await asyncio.gather(asked, called)
    facts = [*found.facts, *now, *(fact for each in told.values() for fact in each.facts)]
    return Why(
        None if found.member is None else seen(node, found.member),
        tuple(sorted(facts, key=lambda fact: fact.at)),
        tuple(_failed_with(node, found)),
        outcome,
        tuple(sorted(accusers - {name for name, each in told.items() if each.facts})),
    )


def _failed_with(node: gossip.Node, found: Evidence) -> list[str]:
    """Who else failed within 10 s of a member's failure, and has not come back."""
    moment = _failure(found)
    if moment is None:
        return []
    failed = [member.name for member in node.members() if member.status == "failed"]
    others = {name: _failure(node.why(name)) for name in failed}
    return sorted(name for name, at in others.items() if at is not None and abs(at - moment) <= 10)


def _failure(found: Evidence) -> float | None:
    """When a member failed last."""
    return next((fact.at for fact in reversed(found.facts) if fact.kind == "failed"), None)


async def _called(node: gossip.Node, member: gossip.Member) -> tuple[str, *tuple[Fact, ...]]:
    """What a call of a member comes to, and what is wrong with whoever is at its address."""
    outcome, kind, detail = await call(member.address), "", ""
    there = [other.name for other in node.alive() if other.address == member.address]
    if there and member.name not in there:
        kind, detail = "renamed", f"{there[0]} is at its address now"
    elif outcome == "connected":
        ping = {"SeqNo": 1, "Node": b""}
        keys, label = tuple(node.keyring), node.config.label
        fault, answer = await outside.ask(member.address, keys, label, "ping", ping)
        said = fault or outside.refusal(answer)
        kind, detail = ("hangs", said) if said == outside.SILENT else ("misfit", remedy(said) or "")
    elif outcome != "refused" and node.isolated:
        kind, detail = "isolated", "no other member answers this agent"
    return (outcome, Fact(time.time(), kind, node.name, detail)) if detail else (outcome,)


async def _nobody() -> tuple[str]:
    """What a call comes to that is not made."""
    return ("",)


def is_alive(why: Why) -> bool:
    return why.member is not None and why.member.member.status == "alive"


def obstacle(found: Checkup) -> str:
    """What is lost between the agent and a living member. While others reach it nobody accuses it,
    so that no member remembers anything."""
    return next((each.text for each in obstacles(found) if each.code != "no-path"), "")


def as_json(name: str, why: Why, now: float, lost: str = "") -> dict[str, Any]:
    """The answer for programs, with the texts that people read."""
    rows = [{"at": at, "by": plain(by), "text": text} for at, by, text in story(name, why, now)]
    return {**plain(why), "story": rows, "verdict": judge(name, why, now, lost)}


def story(name: str, why: Why, now: float) -> list[tuple[float, str, str]]:
    """When, who, what; nobody for what was found out just now."""
    rows = [(fact.at, fact.by or name, said(fact)) for fact in why.facts]
    if why.called:
        outcome = {"refused": "connection refused", "connected": "it answers"}
        rows.append((now, "", f"TCP: {outcome.get(why.called, why.called)}"))
    rows += [(now, by, "accused it; its reasons are in its own log") for by in why.silent]
    return rows


def said(fact: Fact) -> str:
    if fact.kind == "failed":
        return f"{fact.detail}: failed" if fact.detail else "failed"
    return fact.detail or _SAID.get(fact.kind, fact.kind)


def judge(name: str, why: Why, now: float, lost: str = "") -> str:
    """The first explanation that fits. lost: what does not pass between agent and member."""
    kinds = [fact.kind for fact in why.facts]
    status = None if why.member is None else why.member.member.status
    if status is None and not kinds:
        return f"No member is called {name}."
    if status == "left" or (status is None and "left" in kinds):
        return forced_or_goodbye(kinds)
    there = {fact.kind: fact.detail for fact in why.facts} if status != "alive" else {}
    if "renamed" in there:
        return f"{there['renamed']}. If that is its new name: gossip force-leave {quote(name)}"
    if "misfit" in there:
        return f"It runs, but {there['misfit']}."
    if "isolated" in there:
        return (
            f"The cause is unknown: {there['isolated']}. Is the agent's own machine cut off? "
            "gossip doctor"
        )
    if "hangs" in there:
        return f"Its process hangs: {there['hangs']}. Look at its machine, or restart it."
    refuted = sum(fact.kind == "refuted" and now - fact.at < HOUR for fact in why.facts)
    if refuted >= 3 and (status != "failed" or why.called == "connected"):
        return "It answers, but late: look at its load and its health."
    cut_off = [fact.by for fact in why.facts if fact.kind == "blocked" and now - fact.at < HOUR]
    if lost:
        return f"It runs, but {lost}: gossip doctor {quote(name)}"
    elsewhere = [fact.detail for fact in why.facts if fact.kind == "elsewhere"]
    if elsewhere and status != "alive":
        return f"It runs, but {elsewhere[-1]}: set `advertise` there."
    if status == "alive" and why.member is not None and why.member.member.silent:
        return (
            "It is silent: it answers no member right now, and will be marked as failed if that "
            "lasts."
        )
    if status == "alive" and cut_off:
        return f"It runs, but UDP between it and {cut_off[-1]} fails: gossip doctor there."
    if status == "alive":
        return ALIVE + (" It refuted the claims about it." if refuted else "")
    if why.called == "refused":
        return (
            f"Its process is gone, its host answers. Start it, or: gossip force-leave {quote(name)}"
        )
    # Members that are really gone spoil the health of those who probe them.
    unwell = [fact.by for fact in why.facts if fact.health > HEALTH_FINE]
    if unwell and why.called in ("", "connected"):
        return f"{unwell[-1]}, who accuses it, is itself in trouble: gossip why {quote(unwell[-1])}"
    if len(why.together) > 2:
        some = ", ".join(why.together[:5]) + (" ..." if len(why.together) > 5 else "")
        return f"{len(why.together)} members failed at once: a switch, a zone, a partition? {some}"
    if why.called == "connected":
        return "It runs, and TCP reaches it; UDP between it and the others may not."
    for_good = f"If it is gone for good: gossip force-leave {quote(name)}"
    return f"Its host, or the network to it, is down. {for_good}"


def forced_or_goodbye(kinds: Sequence[str]) -> str:
    """Why a member has left."""
    before = [kind for kind in kinds if kind in ("failed", "joined", "refuted")]
    if before and before[-1] == "failed":
        return "Somebody forced it out after it had failed; the message does not say who."
    return "It said goodbye."


def clock(at: float, now: float) -> str:
    """The time of day with tenths; with the date when it is another one."""
    day = time.strftime("%Y-%m-%d ", time.localtime(at))
    today = day == time.strftime("%Y-%m-%d ", time.localtime(now))
    tenths = int(at * 10) % 10
    return ("" if today else day) + time.strftime("%H:%M:%S", time.localtime(at)) + f".{tenths}"
