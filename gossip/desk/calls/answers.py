"""What operators ask about calls: who calls whom, and why one service cannot call another."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, TypeAlias

import gossip
from gossip._plain import plain
from gossip._text import counted, printable
from gossip._tls.names import Name, name_problem
from gossip.catalog import Health, Intention
from gossip.desk.calls.calls import Calls, Counted
from gossip.desk.calls.cautions import cautions

Step: TypeAlias = tuple[bool, str]
"""Whether a call gets so far, and a sentence."""


def overview(calls: Calls) -> dict[str, Any]:
    """The rules, the callers of this agent's services, and what is not secure."""
    pairs = sorted({(each.destination, each.source) for each in calls.counts})
    return {
        "default": "allow" if calls.allows else "deny",
        "rules": [plain(said(each)) for each in calls.intentions.all()],
        "callers": [
            {
                "source": source,
                "destination": to,
                "allowed": calls.counts[Counted(source, to, True)],
                "refused": calls.counts[Counted(source, to, False)],
            }
            for to, source in pairs
        ],
        "warnings": [*cautions(calls)],
    }


def explained(calls: Calls, source: str, destination: str) -> dict[str, Any]:
    """Whether a service can call another one, step by step. Either may name its datacentre."""
    here = calls.policy.datacenter
    steps = [*_steps(calls, _name(source, here), _name(destination, here))]
    fault = next((text for passes, text in steps if not passes), "")
    verdict = f"{source} cannot call {destination}: {fault}"
    return {
        "works": not fault,
        "steps": [{"passes": passes, "text": text} for passes, text in steps],
        "verdict": printable(
            verdict if fault else f"Nothing here keeps {source} from calling {destination}."
        ),
    }


def said(rule: Intention) -> str:
    return f"{'allow' if rule.allowed else 'deny'} {rule.source} to {rule.destination}"


def _name(text: str, here: str) -> Name:
    """Raises ArgumentError."""
    service, dot, datacenter = text.rpartition(".")
    parts = (service, datacenter) if dot else (text, here)
    if problem := next(filter(None, map(name_problem, parts)), None):
        raise gossip.ArgumentError(problem)
    return Name(*map(str.lower, parts))


def _steps(calls: Calls, source: Name, destination: Name) -> Iterator[Step]:
    here = calls.policy.datacenter
    try:
        yield True, f"this agent has {counted(len(calls.certificates.issuer.roots()), 'root')}"
    except gossip.StateError as error:
        yield False, str(error)
    for datacenter in sorted({source.datacenter, destination.datacenter} - {here}):
        yield from _of_datacenter(calls, datacenter)
    if destination.datacenter != here:
        yield True, f"the rules of {destination.datacenter} decide: ask an agent there, too"
        return
    allowed, rule = calls.decide(source, destination.service)
    if rule is not None:
        yield allowed, f"the rule `{printable(said(rule))}` decides"
    else:
        yield allowed, f"no rule matches, and the default is {'allow' if allowed else 'deny'}"
    name = destination.service
    yield _of_takers(calls, name, f"start `gossip connect {name} --local PORT` beside it")


def _of_datacenter(calls: Calls, datacenter: str) -> Iterator[Step]:
    certificates = calls.certificates
    if certificates.elsewhere.get(datacenter):
        yield True, f"this agent has the roots of {datacenter}"
    elif not calls.policy.foreign:
        is_late = certificates.wanted.is_set()
        advice = (
            "see whether the gateways reach it" if is_late else "it fetches them now; ask again"
        )
        certificates.wanted.set()
        yield False, f"this agent has no root of {datacenter}: {advice}"
    gateways = calls.services.look().find("mesh-gateway", passing=True)
    advice = "" if gateways else ": start `gossip connect --gateway`"
    yield bool(gateways), f"this datacentre has {counted(len(gateways), 'passing gateway')}{advice}"


def _of_takers(calls: Calls, name: str, advice: str) -> Step:
    takers = calls.services.look().takers(name)
    if not takers:
        return False, f"no instance of {name} takes calls by mutual TLS: {advice}"
    if passing := sum(each.status is Health.PASSING for each in takers):
        return True, f"{name} has {counted(passing, 'passing instance')} for such calls"
    check = next(each for each in takers[0].checks if each.status is not Health.PASSING)
    text = f"on {takers[0].node}, {check.name} is {check.status} {check.output}".rstrip()
    return False, f"no instance of {name} is passing: {printable(text)}"
