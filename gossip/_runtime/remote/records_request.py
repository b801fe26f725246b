"""The request for a node's replicated records, which `gossip services` sends without an agent.

It is a request for a report, with the further field `prefixes`.
"""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from gossip._runtime.remote.report_request import MARK
from gossip.members import Address, Member, Status

if TYPE_CHECKING:
    from gossip._runtime.handles.replicated_state import State
    from gossip.records import Record

START = MARK + b'{"prefixes":'

PREFIXES_MAX = 4
RESPONSE_BYTES_MAX = 16 << 20

_TOO_LARGE = "its records are too large for one response"


class PoolRecords(NamedTuple):
    members: list[Member]
    records: list[Record]  # shared ones too


def encode_request(prefixes: Sequence[str]) -> bytes:
    return _encode(prefixes=prefixes)


def respond(request: bytes, state: State | None, members: Iterable[Member]) -> bytes:
    """Raises ValueError if the request is invalid."""
    prefixes = _decode(request).get("prefixes")
    if not isinstance(prefixes, list) or len(prefixes) > PREFIXES_MAX:
        raise ValueError("expected a short list of prefixes")
    if state is None:
        return _encode(refusal="it has no replicated state")
    if not state.ready:
        return _encode(refusal="it has not joined its pool")
    records = []
    for prefix in map(str, prefixes):
        records += state.find(prefix) + state.shared.find(prefix)
    if sum(len(each.value) for each in records) > RESPONSE_BYTES_MAX:
        return _encode(refusal=_TOO_LARGE)
    response = _encode(
        members=[(it.name, str(it.address), it.status, it.silent, it.unstable) for it in members],
        records=[(it.owner, it.key, b64encode(it.value).decode()) for it in records],
    )
    return response if len(response) <= RESPONSE_BYTES_MAX else _encode(refusal=_TOO_LARGE)


def decode_response(data: bytes) -> PoolRecords:
    """Raises ValueError, with the reason why the node has sent no records."""
    from gossip.records import Record  # a node without replicated state only refuses requests

    fields = _decode(data)
    if "records" not in fields:
        raise ValueError(fields.get("refusal", "its response is invalid"))
    try:
        members = [_member(*row) for row in fields["members"]]
        records = [
            Record(str(owner), str(key), b64decode(value))
            for owner, key, value, *_ in fields["records"]
        ]
    except (TypeError, KeyError, ValueError) as error:
        raise ValueError(f"its response is invalid: {error!r}") from None
    return PoolRecords(members, records)


def _member(name: Any, address: Any, status: Any, silent: Any, unstable: Any, *_: Any) -> Member:
    place = Address.parse(str(address))
    return Member(
        str(name), place, b"", Status(status), silent=bool(silent), unstable=bool(unstable)
    )


def _encode(**fields: object) -> bytes:
    return MARK + json.dumps(fields).encode()


def _decode(data: bytes) -> dict[str, Any]:
    try:
        return dict(json.loads(data.removeprefix(MARK)))
    except (TypeError, RecursionError) as error:
        raise ValueError(f"expected a JSON object: {error}") from None
