"""Encodes tags in a node's metadata, in Serf's format (Serf §2). The core decodes them."""

from __future__ import annotations

from collections.abc import Mapping

from gossip._core import decode_tags as decode_tags
from gossip._core import pack
from gossip.errors import ArgumentError
from gossip.members import META_BYTES_MAX, encode_name

_MAGIC = b"\xff"
ROLE = "role"
STATE = {"gs": "1"}
"""The tag that marks a node with replicated state. Its value is the version of the messages."""
CHANNELS = "gossip.ch"
"""The tag that announces the channels of a node: eight hexadecimal digits for each."""
MAP_SINCE = 3
"""The first Serf protocol in which tags are a map. Before, there is only the role."""


def encode_tags(tags: Mapping[str, str], serf_protocol: int = 5) -> bytes:
    """The metadata for these tags. Raises ArgumentError if they are too long together."""
    try:
        if serf_protocol < MAP_SINCE:
            meta = encode_name(tags.get(ROLE, ""))
        else:
            meta = _MAGIC + pack(dict(sorted(tags.items())))
    except UnicodeEncodeError:
        raise ArgumentError("tags must be strings that UTF-8 can encode") from None
    except ValueError:
        meta = bytes(META_BYTES_MAX + 1)
    if len(meta) > META_BYTES_MAX:
        raise ArgumentError(f"Encoded length of tags exceeds limit of {META_BYTES_MAX} bytes")
    return meta


def internal_tags(meta: bytes) -> dict[str, str]:
    """Decodes the internal tags, which `decode_tags` omits."""
    return decode_tags(meta, internal=True)
