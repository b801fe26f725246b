"""The internal query with which members check that they have the same intentions (the service
mesh's access rules, stored as shared records). Each member responds with a checksum."""

from __future__ import annotations

from typing import TYPE_CHECKING

from gossip.members import encode_name

if TYPE_CHECKING:
    from gossip._serf.record_maps import SharedRecords

QUERY = "_serf_gossip-checksum"

PREFIX = b"intention/"
"""The only key prefix for which a checksum is computed: hashing all records would stall the event
loop."""


def checksum(shared: SharedRecords) -> bytes:
    """SHA-256 over the keys and values of all intentions: the response to the query."""
    from hashlib import sha256  # slow to import

    digest = sha256()
    for record in shared.find(PREFIX.decode()):
        for part in encode_name(record.key), record.value:
            digest.update(len(part).to_bytes(4, "big") + part)
    return digest.digest()
