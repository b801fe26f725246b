"""Where calls between services are less secure than an operator may think."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime

import gossip
from gossip._text import printable
from gossip.catalog.policy import policies
from gossip.catalog.rulebooks import INTENTION
from gossip.desk.calls.calls import Calls

NAMES_MAX = 10


def cautions(calls: Calls) -> Iterator[str]:
    """All of them, a sentence each."""
    yield from of_keys(calls)
    if calls.policy.foreign:
        yield from _of_files(calls)
    yield from _of_agents(calls)
    yield from of_rules(calls)
    if calls.allows:
        yield from _of_default(calls)
    catalog = calls.services.look()
    for name in catalog.indexes("takers"):
        for each in catalog.takers(name):
            if place := each.meta.get("exposed"):
                text = f"{name} on {each.node} also listens at {place}"
                yield f"{printable(text)}: whoever reaches that needs no certificate"


def of_keys(calls: Calls) -> Iterator[str]:
    """Who else could sign."""
    try:
        calls.certificates.issuer.roots()
    except gossip.StateError as error:
        yield str(error)
        return
    if not calls.policy.signed:
        yield "whoever has the pool's key can be any service: give the agents --service-key-file"
    keys = calls.service_keys() if calls.service_keys else calls.services.node.keyring.keys
    if len(keys) > 1 and not calls.policy.foreign:
        yield f"each of {len(keys)} keys can sign for services: remove those that are not in use"


def of_rules(calls: Calls) -> Iterator[str]:
    """Rules that do not count."""
    if calls.book.unreadable:
        yield (
            "no key of --service-key-file has signed the rules of the pool, so every call is "
            "refused: add the key that signed them, or create the rules again"
        )
    if calls.policy.service_key and calls.services.node.state.shared.find(INTENTION):
        yield "the pool has rules that no agent has signed, so they are ignored: create them again"


def _of_files(calls: Calls) -> Iterator[str]:
    """Certificates that somebody else must renew, of the services that take calls here."""
    for name in sorted({each.stands_for for each in calls.services.own.values()} - {""}):
        try:
            leaf = calls.certificates.issuer.leaf(name)
        except gossip.StateError as error:
            yield printable(str(error))
            continue
        if leaf.end - datetime.now(UTC) < (leaf.end - leaf.begin) / 5:
            yield (
                f"the certificate of {name} expires at {leaf.end:%Y-%m-%d %H:%M} UTC: renew its "
                "file"
            )


def _of_agents(calls: Calls) -> Iterator[str]:
    agents = policies(calls.services.node)
    if lax := [name for name, each in agents.items() if not each.identity]:
        yield f"every user can be any service at agents without --identity: {_listed(lax)}"
    if any(each.service_key for each in agents.values()) and (
        others := [name for name, each in agents.items() if not each.service_key]
    ):
        yield f"agents without --service-key-file have other roots and rules: {_listed(others)}"


def _of_default(calls: Calls) -> Iterator[str]:
    rules = calls.intentions.all()
    for to in sorted({each.destination for each in rules if each.allowed} - {"*"}):
        if calls.intentions.decisive("*", to) is None:
            name = printable(to)
            yield (
                f"the rules that allow calls to {name} do not block other callers: add `deny * to "
                f"{name}`"
            )


def _listed(names: Iterable[str]) -> str:
    shown = sorted(map(printable, names))
    more = len(shown) - NAMES_MAX
    return ", ".join(shown[:NAMES_MAX]) + (f" and {more} more" if more > 0 else "")
