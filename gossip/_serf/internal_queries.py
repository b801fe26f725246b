"""Responds to Serf's internal queries for name conflicts and key lists (Serf §12)."""

from __future__ import annotations

from gossip._core import Serf
from gossip._serf import key_queries, name_conflict
from gossip._serf.key_conflict_messages import (
    ConflictResponse,
    encode_conflict_response,
    encode_key_response,
)
from gossip._serf.tags import decode_tags
from gossip.keyring import Keyring
from gossip.members import decode_name

KEYRING_CHANGES = (key_queries.INSTALL, key_queries.USE, key_queries.REMOVE)
"""The queries that change the keyring; the node's driver handles those."""


class InternalQueryResponder:
    """Responds to the internal queries that need no I/O."""

    def __init__(self, name: str, serf: Serf, ring: Keyring, limit: int) -> None:
        self._name = name
        self._serf = serf
        self._ring = ring
        self._limit = limit

    def respond(self, ltime: int, query_id: int, name: str, payload: bytes) -> bytes | None:
        """Returns the response, or None if the query is unknown or this node must not respond."""
        if name == name_conflict.QUERY and decode_name(payload) != self._name:
            return self._conflict_response(payload)
        if name == key_queries.LIST:
            return encode_key_response(
                key_queries.list_keys(
                    self._ring,
                    self._limit,
                    lambda size: key_queries.response_size(ltime, query_id, self._name, size),
                )
            )
        return None

    def _conflict_response(self, name: bytes) -> bytes:
        row, serf_state = self._serf.member(name), self._serf.status(name)
        if row is None or serf_state is None:
            return encode_conflict_response(None)
        _, ip, port, meta, versions, *_ = row
        status, _, _ = serf_state
        return encode_conflict_response(
            ConflictResponse(decode_name(name), ip, port, decode_tags(meta), status, versions)
        )
