"""Keeps the shared records through a reload of gunicorn, or else warns that they are lost.

At SIGHUP, the old workers could all leave before a new worker has imported the program. So a worker
that has shared records stays until a new one has them, unless the new one needs its port or name.

A worker cannot tell whether a live member will stay, so only the last workers to leave warn. A
member that has left may have the records on its disk, unless that member is another old worker.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

from gossip._io import clock, limits
from gossip._runtime.remote import records_request
from gossip._serf.tags import STATE, internal_tags
from gossip._util.text import counted
from gossip.errors import GossipError
from gossip.members import Member, Status, encode_name

if TYPE_CHECKING:
    from gossip._runtime.drivers.layer_interface import DriverInterface

_log = logging.getLogger("gossip")

_CATALOG_PREFIXES = (
    "bootstrap-override/",
    "bootstrapped/",
    "external/",
    "file-action/",
    "intention/",
    "intentions-changed",
    "kv/",
    "restore-unfinished",
    "signed-intentions",
)
"""An agent that is only restarting may have these records on its disk."""

_AGE_ERROR_SECONDS = 0.02
"""Linux gives the start of a process and its own uptime in steps of 10 ms."""


async def are_safe(
    driver: DriverInterface, members: Iterable[Member], keys: Iterable[str], age: float
) -> bool:
    """Whether there are no records to keep, or a member has them that has joined since the fork of
    the newest worker, `age` seconds ago."""
    if all(key.startswith(_CATALOG_PREFIXES) for key in keys):
        return True
    forked_at = clock.monotonic() - age - _AGE_ERROR_SECONDS
    for each in members:
        is_new = each.name != driver.name and each.since >= forked_at
        if is_new and each.status is Status.ALIVE and await _has_records(driver, each):
            return True
    return False


async def _has_records(driver: DriverInterface, member: Member) -> bool:
    """A member refuses a request for records until it has those of its pool."""
    if _has_state(member):
        name, request = encode_name(member.name), records_request.encode_request([])
        with suppress(GossipError, ValueError):
            response = await driver.request_over_tcp(name, request, limits.RELOAD_REQUEST_SECONDS)
            records_request.decode_response(response)
            return True
    return False


def warn_if_lost(
    name: str, host: str, members: Iterable[Member], keys: Iterable[str], age: float, workers: int
) -> None:
    """For a node without a store or a state file that closes `age` seconds after the fork of the
    newest worker. `workers` is the number of old workers, including this one."""
    forked_at = clock.monotonic() - age - _AGE_ERROR_SECONDS
    others = [member for member in members if member.name != name and _has_state(member)]
    if len(others) >= workers or not all(_has_stopped(each, host, forked_at) for each in others):
        return
    if count := sum(not key.startswith(_CATALOG_PREFIXES) for key in keys):
        _log.warning(
            "%s: this reload loses %s, because gunicorn stops the old workers before a new one "
            "has joined. Set GOSSIP_STORE to keep shared records",
            name,
            counted(count, "shared record"),
        )


def _has_state(member: Member) -> bool:
    return STATE.keys() <= internal_tags(member.meta).keys()


def _has_stopped(member: Member, host: str, since: float) -> bool:
    is_gone = member.status in (Status.LEAVING, Status.LEFT, Status.FAILED)
    return is_gone and member.address.host == host and member.since >= since
