"""Serf's key queries: a node's responses, and the tally of all responses (Serf §12).

No I/O: the driver changes the keyring and writes its file.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable

from gossip._core import pack
from gossip._serf.key_conflict_messages import (
    KEY_RESPONSE,
    KeyResponse,
    decode_key_request,
    decode_key_response,
    encode_key_response,
)
from gossip._serf.msgpack_reader import WireError
from gossip.errors import KeyringError
from gossip.keyring import Keyring
from gossip.keys import encode_key
from gossip.reports import KeyReport

INSTALL = "_serf_install-key"
USE = "_serf_use-key"
REMOVE = "_serf_remove-key"
LIST = "_serf_list-keys"

_NOTHING_TO_MODIFY = "No keyring to modify (encryption not enabled)"
_NOTHING_TO_LIST = "Keyring is empty (encryption not enabled)"
_BYTES_PER_KEY = 25


def format_keyring(keys: Iterable[bytes]) -> str:
    """Formats keys as Serf's keyring file, the primary first."""
    import json  # slow to import

    return json.dumps([encode_key(key) for key in keys], indent=2)


def change_keyring(ring: Keyring, query: str, payload: bytes) -> KeyResponse:
    """Installs, uses or removes a key. If the response reports failure, the keyring is
    unchanged."""
    try:
        key = decode_key_request(payload)
    except WireError:
        return KeyResponse(False)
    if ring.primary is None:
        return KeyResponse(False, _NOTHING_TO_MODIFY)
    change = {INSTALL: ring.add, USE: ring.use, REMOVE: ring.remove}[query]
    try:
        change(key)
    except KeyringError as error:
        return KeyResponse(False, str(error))
    return KeyResponse(True)


def list_keys(ring: Keyring, limit: int, size: Callable[[int], int]) -> KeyResponse:
    """Lists as many keys as fit into a response of `limit` bytes. `size(n)` is the size of a
    response with a payload of n bytes."""
    if ring.primary is None:
        return KeyResponse(False, _NOTHING_TO_LIST)
    keys = tuple(encode_key(key) for key in ring.keys)
    for count in range(min(limit // _BYTES_PER_KEY, len(keys)), -1, -1):
        note = f"truncated key list response, showing first {count} of {len(keys)} keys"
        response = KeyResponse(True, "" if count == len(keys) else note, keys[:count], keys[0])
        if size(len(encode_key_response(response))) <= limit:
            break
    return response


def response_size(ltime: int, query: int, node: str, payload: int) -> int:
    """Bytes of a query response on the wire, its type byte included (Serf §4)."""
    body = {"Flags": 0, "From": node, "ID": query, "LTime": ltime, "Payload": bytes(payload)}
    return 1 + len(pack(body))


class KeyTally:
    """Tallies the responses to a key query that was sent to `nodes` members."""

    def __init__(self, nodes: int) -> None:
        self._nodes = nodes
        self._responded: set[str] = set()
        self._errors: dict[str, str] = {}
        self._notes: dict[str, str] = {}
        self._keys: Counter[str] = Counter()
        self._primary: Counter[str] = Counter()

    def add(self, node: str, payload: bytes) -> None:
        """Adds one node's response; a malformed one counts as an error."""
        self._responded.add(node)
        if payload[:1] != bytes([KEY_RESPONSE]):
            self._errors[node] = f"Invalid key query response type: {list(payload[:1])}"
            return
        try:
            response = decode_key_response(payload)
        except WireError as error:
            self._errors[node] = f"Failed to decode key query response: {error}"
            return
        if not response.result:
            self._errors[node] = response.message
            return
        if response.message:
            self._notes[node] = response.message
        self._keys.update(response.keys or ())
        if response.primary_key:
            self._primary[response.primary_key] += 1

    def report(self) -> KeyReport:
        return KeyReport(
            nodes=self._nodes,
            answered=frozenset(self._responded),
            errors=dict(self._errors),
            notes=dict(self._notes),
            keys=dict(self._keys),
            primary_keys=dict(self._primary),
        )
