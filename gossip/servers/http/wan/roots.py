"""Polls the CA roots of other datacenters. Gateways fetch them, and other agents ask a gateway."""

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
from gossip._admin.connect.manager import ConnectManager
from gossip._tls.spiffe import service_name_error
from gossip.catalog.intention_store import sign_text, verify_signature
from gossip.servers.http.handler_types import HandlerContext, Request
from gossip.servers.http.params import HTTPError
from gossip.servers.http.wan.forwarder import NO_PATH, Forwarder, RemoteRequest
from gossip.servers.http.wan.hops import WanForwarder

POLL_INTERVAL = 1.0
"""Seconds between polls. It is short because a new root must reach the gateways and agents of other
datacenters before it is used for signing."""

FETCH_TIMEOUT = 2.0

ROOTS_TTL = 600.0
"""Seconds for which roots stay trusted without being confirmed, to ride out a gateway restart."""

ROOTS_MAX = 64
"""Maximum number of roots per datacenter."""

CONSULS_DOMAIN = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
"""The UUID that starts a Consul trust domain. A datacenter with such a name is not trusted."""

Roots: TypeAlias = dict[str, list[str]]

_FETCH_ERRORS = HTTPError, gossip.GossipError, ValueError, LookupError, TypeError, AttributeError


async def poll_roots(calls: ConnectManager, forwarder: Forwarder) -> None:
    """Keeps the remote roots up to date, starting when they are first requested."""
    certificates = calls.certificates
    confirmed: dict[str, float] = {}
    spellings = {forwarder.datacenter.lower(): forwarder.datacenter}
    certificates.fetched.clear()
    await certificates.wanted.wait()
    while True:
        fetched: Roots = {}
        with suppress(*_FETCH_ERRORS):
            if isinstance(forwarder, WanForwarder):
                names = _first_spellings(calls, forwarder.in_wan_pool(), spellings)
                for each in await asyncio.gather(
                    *(_fetch_from_datacenter(forwarder, name) for name in names)
                ):
                    fetched |= each
                if forwarder.fault(forwarder.datacenter):
                    fetched = await _fetch_from_gateway(calls, forwarder.siblings) | fetched
            else:
                fetched = await _fetch_from_gateway(calls, forwarder)
        now = time.monotonic()
        confirmed = {name: at for name, at in confirmed.items() if now - at < ROOTS_TTL}
        confirmed |= dict.fromkeys(fetched, now)
        known = {**certificates.remote_roots, **fetched}
        certificates.remote_roots = {name: known[name] for name in confirmed}
        certificates.fetched.set()
        certificates.roots_index.refresh()
        await asyncio.sleep(POLL_INTERVAL)


def _first_spellings(
    calls: ConnectManager, names: Iterable[str], spellings: dict[str, str]
) -> list[str]:
    """Returns the names of the other datacenters. Certificates cannot distinguish names that differ
    only in case, so of such names only the first one seen is accepted."""
    found = []
    for name in names:
        if service_name_error(name) or CONSULS_DOMAIN.fullmatch(name.lower()):
            continue
        first = spellings.setdefault(name.lower(), name)
        if first != name:
            calls.warn(
                f"calls of the datacenter {name} are refused, because {first} exists already"
            )
        elif name.lower() != calls.policy.datacenter:
            found.append(name)
    return found


async def _fetch_from_datacenter(forwarder: WanForwarder, name: str) -> Roots:
    """Fetches a datacenter's roots. Keeps only roots whose name constraints prevent them from
    signing for another datacenter."""
    from gossip._tls.ca import load_constrained_root, to_pem  # slow to import

    request = RemoteRequest(URL("/v1/connect/ca/roots").with_query(dc=name), seconds=FETCH_TIMEOUT)
    with suppress(*_FETCH_ERRORS):
        fetched = json.loads((await forwarder.forward_directly(name, request)).body)["Roots"][
            :ROOTS_MAX
        ]
        found = (load_constrained_root(each["RootCert"], name) for each in fetched)
        return {name.lower(): [to_pem(each) for each in found if each is not None]}
    return {}


async def _fetch_from_gateway(calls: ConnectManager, forwarder: Forwarder) -> Roots:
    """Fetches the roots from a gateway of the local pool.

    Any member can pose as a gateway. So if the agents have a service key, the response must be
    signed with it. The nonce prevents replays.
    """
    nonce, here = secrets.token_hex(16), forwarder.datacenter
    target = URL("/v1/connect/ca/elsewhere").with_query(dc=here, nonce=nonce)
    fetched = json.loads(
        (await forwarder.forward(here, RemoteRequest(target, seconds=FETCH_TIMEOUT))).body
    )
    text, keys = fetched["Roots"], calls.service_keys
    if keys and not verify_signature(
        fetched["Seal"].encode(), text.encode(), keys(), f"roots {nonce!a}"
    ):
        calls.warn("the roots of other datacenters are ignored: a gateway lacks the service key")
        return {}
    return {name: list(map(str, pems)) for name, pems in json.loads(text).items()}


async def serve_roots(context: HandlerContext, request: Request) -> dict[str, str]:
    """Serves the remote roots to an agent of this gateway's pool."""
    if not isinstance(context.forwarder, WanForwarder):
        raise HTTPError(500, NO_PATH)
    text, keys = (
        json.dumps(await context.calls.certificates.wait_remote_roots()),
        context.calls.service_keys,
    )
    purpose = f"roots {request.query.get('nonce', '')!a}"
    return {
        "Roots": text,
        "Seal": sign_text(text.encode(), keys()[0], purpose).decode() if keys else "",
    }
