"""`/v1/config`: the intentions as config entries, one for each destination."""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from gossip._admin.connect.manager import ConnectManager
from gossip._admin.intention_sync import CONFIRM_SECONDS, wait_for_members
from gossip.catalog.intention_config_entries import KIND, field_of, parse_entry
from gossip.catalog.intentions import Intention, records_of, replacement_steps
from gossip.catalog.schema_validation import Dialect
from gossip.errors import ArgumentError, ClockError, NoRoomError
from gossip.servers.http import params
from gossip.servers.http.endpoints.intentions import IntentionQuery, require_enforced
from gossip.servers.http.handler_types import HandlerContext, Reply, Request, Routes
from gossip.servers.http.lasting import saves_records
from gossip.servers.http.params import HTTPError

_log = logging.getLogger("gossip")


def _entries(calls: ConnectManager) -> dict[str, dict[str, Any]]:
    """Returns all entries by lowercase name."""
    grouped = defaultdict(list)
    for each in calls.intentions.all():
        grouped[each.destination.lower()].append(each)
    index = calls.rules_index.refresh()
    return {
        name: {
            "Kind": KIND,
            "Name": intentions[0].destination,
            "Sources": [*map(_source, intentions)],
            "CreateIndex": index,
            "ModifyIndex": index,
        }
        for name, intentions in sorted(grouped.items())
    }


def _source(intention: Intention) -> dict[str, Any]:
    return {
        "Name": intention.source,
        "Action": "allow" if intention.allowed else "deny",
        "Precedence": intention.precedence,
        "Type": "consul",
        **({"Description": intention.description} if intention.description else {}),
    }


def _list(calls: ConnectManager, request: Request) -> Any:
    return [*_entries(calls).values()]


def _get(calls: ConnectManager, request: Request) -> Any:
    text = f'Config entry not found for "{KIND}" / "{request.rest[:200]}"\n'  # clients match this
    return _entries(calls).get(request.rest.lower()) or Reply(404, text.encode(errors="replace"))


async def _put(context: HandlerContext, request: Request) -> bool:
    raw = params.parse_json(request.body)
    if field_of(raw, "kind") != KIND:
        raise HTTPError(501, f"/v1/config supports only the Kind {KIND}: the others are for Envoy")
    intentions = params.require_valid(parse_entry(raw, Dialect.REQUEST))
    for each in intentions:
        require_enforced(context, each)
    await _replace(context, request, intentions[0].destination, intentions)
    return True


async def _delete(context: HandlerContext, request: Request) -> dict[str, Any]:
    await _replace(context, request, request.rest, ())
    return {}


async def _replace(
    context: HandlerContext, request: Request, destination: str, intentions: Sequence[Intention]
) -> None:
    """Replaces the intentions of a destination. The stricter changes are written first, so that no
    call that both the old and the new intentions deny is allowed in between."""
    if "cas" in request.query:
        raise HTTPError(501, "cas is not supported for intentions: the last write wins")
    context.admin.require_joined()  # or the intentions to remove are not known yet
    store, new = context.calls.store, records_of(intentions)
    read = partial(context.calls.intentions.records_to, destination)
    _renew_denials(context.calls, new)
    stricter, looser = replacement_steps(read(), new)
    if store.is_atomic or not looser:
        if stricter or looser:
            store.write(stricter | looser)
        return
    if stricter:
        store.write(stricter)
    written = read()
    # Records replicate in any order. Wait even if there were no stricter changes: this request may
    # repeat one that has made them, and then failed.
    if late := await wait_for_members(context.services.node, CONFIRM_SECONDS):
        names = ", ".join(ascii(name) for name in late[:5])
        raise HTTPError(503, f"only the stricter changes were made: no confirmation by {names}")
    if read() not in (written, new):
        raise HTTPError(409, "only the stricter changes were made: another write came in between")
    store.write(looser)


def _renew_denials(calls: ConnectManager, records: Mapping[str, bytes]) -> None:
    due = {key: value for key, value in records.items() if calls.store.needs_renewal(key, value)}
    try:
        if due:
            calls.store.write(due)
    except (ArgumentError, ClockError, NoRoomError) as error:  # an unchanged entry must not fail
        _log.warning("the unchanged denials of a config entry are not written again: %s", error)


ROUTES: Routes = {
    "config": {"PUT": saves_records(_put)},
    f"config/{KIND}": {"GET": IntentionQuery(_list)},
    f"config/{KIND}/": {"GET": IntentionQuery(_get), "DELETE": saves_records(_delete)},
}
