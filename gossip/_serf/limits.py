"""The limits of the Python part of Serf's layer."""

from __future__ import annotations

from typing import Final

PATTERN_BYTES: Final = 1024
"""Bytes of a filter pattern. This equals Serf's default limit for a whole query. Beyond it: the
filter matches nothing, and is counted in `stats().serf["patterns_refused"]`."""

PATTERN_MEMORY_BYTES: Final = 1 << 18
"""Memory limit of one compiled pattern; a pattern that needs more matches nothing."""

PATTERN_CACHE_SIZE: Final = 64
"""Size of the cache of compiled patterns."""

COALESCED_MAX: Final = 4096
"""A coalescer that holds this many events flushes early."""

DELIVERED_MAX: Final = 1 << 16
"""Number of members whose last published event the member coalescer remembers. Beyond it: a
coalesced event may be published twice."""

FACTS_PER_RESPONSE: Final = 4
"""Number of a member's newest facts in a response to `ask_members`, so that it fits in a packet."""

SNAPSHOT_BYTES: Final = 1 << 28
"""Bytes of a snapshot file that is read. Beyond it: `ConfigError`."""

SNAPSHOT_BUFFER_BYTES: Final = 1 << 20
"""Limit of the write buffer for a slow disk; beyond it, the whole file is rewritten instead."""

SNAPSHOT_FAILED_MAX: Final = 1024
"""Number of recently failed members that a snapshot saves, to reconnect after a restart. Equals the
core's LOST_MAX."""

CRASHES_MAX: Final = 256
CRASHED_APPS_MAX: Final = 256
"""How many crashes of workers a node remembers for each app, and for how many apps. Beyond it: the
oldest are forgotten, first those that have been made good."""

WATCHED_WORKERS_MAX: Final = 1 << 14
"""How many live workers a node watches, to tell a stop from a crash. Beyond it: the stop of one of
the oldest goes unnoticed at this node."""

CRASHES_REPORTED_MAX: Final = 32
"""How many of an app's latest crashes a node reports and an agent stores, and how many of those
that are not settled. Beyond it: others do not learn of the earlier ones."""
