"""Fetches the roots of other datacentres: a gateway asks them, and other agents ask a gateway."""

from __future__ import annotations

import asyncio
import json
import re
import secrets
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import TypeAlias

from yarl import URL

import gossip
from gossip._tls.names import name_problem
from gossip.catalog.rulebooks import is_sealed, seal
from gossip.desk.calls.calls import Calls
from gossip.servers.http.reading import Refusal
from gossip.servers.http.requests import Pool, Request
from gossip.servers.http.wan.elsewhere import NO_PATH, Elsewhere, OfGateway, Question

PAUSE = 1.0
"""Seconds between two questions. A new root must pass a gateway and an agent before it signs."""

ANSWERING = 2.0

KEPT = 600.0
"""Seconds for which roots count without being confirmed: a gateway may restart."""

ROOTS_MAX = 64
"""Of one datacentre."""

CONSULS_DOMAIN = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
"""How Consul begins its trust domain. No datacentre of this name may sign."""

Roots: TypeAlias = dict[str, list[str]]

_FAULTS = Refusal, gossip.GossipError, ValueError, LookupError, TypeError, AttributeError


async def follow(calls: Calls, elsewhere: Elsewhere) -> None:
    """Keeps them up to date, from the moment at which somebody wants them."""
    certificates = calls.certificates
    confirmed: dict[str, float] = {}
    spelt = {elsewhere.datacenter.lower(): elsewhere.datacenter}
    certificates.fetched.clear()
    await certificates.wanted.wait()
    while True:
        told: Roots = {}
        with suppress(*_FAULTS):
            if isinstance(elsewhere, OfGateway):
                names = _first_spellings(calls, await elsewhere.datacenters(), spelt)
                for each in await asyncio.gather(*(_of(elsewhere, name) for name in names)):
                    told |= each
            else:
                told = await _of_gateway(calls, elsewhere)
        now = time.monotonic()
        confirmed = {name: at for name, at in confirmed.items() if now - at < KEPT}
        confirmed |= dict.fromkeys(told, now)
        known = {**certificates.elsewhere, **told}
        certificates.elsewhere = {name: known[name] for name in confirmed}
        certificates.fetched.set()
        certificates.roots_index.look()
        await asyncio.sleep(PAUSE)


def _first_spellings(calls: Calls, names: Iterable[str], spelt: dict[str, str]) -> list[str]:
    """The other datacentres. Certificates cannot tell apart names that differ only in case."""
    found = []
    for name in names:
        if name_problem(name) or CONSULS_DOMAIN.fullmatch(name.lower()):
            continue
        first = spelt.setdefault(name.lower(), name)
        if first != name:
            calls.warn(
                f"calls of the datacentre {name} are refused, because {first} exists already"
            )
        elif name.lower() != calls.policy.datacenter:
            found.append(name)
    return found


async def _of(elsewhere: OfGateway, name: str) -> Roots:
    """The roots of one datacentre, as far as they can sign for no other one."""
    from gossip._tls.authority import limited_root, pem_of  # which takes long to load

    question = Question(URL("/v1/connect/ca/roots").with_query(dc=name), seconds=ANSWERING)
    with suppress(*_FAULTS):
        told = json.loads((await elsewhere.ask(name, question)).body)["Roots"][:ROOTS_MAX]
        found = (limited_root(each["RootCert"], name) for each in told)
        return {name.lower(): [pem_of(each) for each in found if each is not None]}
    return {}


async def _of_gateway(calls: Calls, elsewhere: Elsewhere) -> Roots:
    """Every member can pose as a gateway. So with a service key only a sealed answer counts, and
    the nonce keeps an old one from being used again."""
    nonce, here = secrets.token_hex(16), elsewhere.datacenter
    target = URL("/v1/connect/ca/elsewhere").with_query(dc=here, nonce=nonce)
    told = json.loads((await elsewhere.ask(here, Question(target, seconds=ANSWERING))).body)
    text, keys = told["Roots"], calls.service_keys
    if keys and not is_sealed(told["Seal"].encode(), text.encode(), keys(), f"roots {nonce!a}"):
        calls.warn("the roots of other datacentres are ignored: a gateway lacks the service key")
        return {}
    return {name: list(map(str, pems)) for name, pems in json.loads(text).items()}


async def tell(pool: Pool, request: Request) -> dict[str, str]:
    """The answer of a gateway to an agent of its pool."""
    if not isinstance(pool.elsewhere, OfGateway):
        raise Refusal(500, NO_PATH)
    text, keys = json.dumps(await pool.calls.certificates.of_others()), pool.calls.service_keys
    purpose = f"roots {request.query.get('nonce', '')!a}"
    return {"Roots": text, "Seal": seal(text.encode(), keys()[0], purpose).decode() if keys else ""}
