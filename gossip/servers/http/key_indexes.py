"""Translates the indexes of shared records into the smaller ones that `/v1/kv` reports.

A node's index starts at its start time in seconds, shifted left by 20 bits, so that it never goes
back. That is too large for some of Consul's clients, such as Micronaut, which read a key's indexes
into 31 bits. So an offset is subtracted.

The translated index starts higher by `PER_SECOND` for each second that the node starts later. It is
therefore still higher after a restart, with two exceptions: the pool made more than `PER_SECOND`
changes a second, or the start value wrapped around, as it does every two years. Consul's clients
cope with an index that goes back. Only in those two cases can a changed key get, by chance, the
index that a client already has.
"""

from __future__ import annotations

from functools import cached_property

import gossip
from gossip._util.cache import VersionedCache

PER_SECOND = 16
_TIME_SHIFT = 20
_START_MIN, _START_RANGE = 1 << 28, 1 << 30  # leaves room for 800 million changes


class KeyIndexes:
    """The translation for one node."""

    def __init__(self, node: gossip.Node) -> None:
        self._node = node

    @cached_property
    def _offset(self) -> int:
        seconds = self._node.state.index >> _TIME_SHIFT
        return (seconds << _TIME_SHIFT) - _START_MIN - seconds * PER_SECOND % _START_RANGE

    @cached_property
    def current(self) -> VersionedCache:
        """The indexes of keys and folders until a record changes, shared by their watchers."""
        return self._node.state.shared.kept()

    def of(self, index: int) -> int:
        """Translates an index. 0, which means never written, becomes 1 as in Consul."""
        return max(index - self._offset, 1)
