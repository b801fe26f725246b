"""Every bound of topics. docs/limits.md explains them."""

from __future__ import annotations

from typing import Final

MESSAGE_BYTES: Final = 16 << 20

NAME_BYTES: Final = 255

PIECE_BYTES: Final = 64 << 10
"""A longer message travels in pieces, and messages of other topics pass between them."""

MEMBER_BYTES: Final = 8 << 20
"""Bytes that wait for one member, beside the largest message."""

READER_BYTES: Final = 8 << 20
"""Bytes that wait for one reader, beside the largest message."""

OVERHEAD_BYTES: Final = 100
"""What a message costs beside its data while it waits for a reader."""

TOPICS_MAX: Final = 100_000
"""Topics that one member listens to."""

CONNECTIONS_MAX: Final = 256
"""Members with which a node has a connection for topics."""

GREETINGS_MAX: Final = 256
GREETING_SECONDS: Final = 10.0
"""How many callers may wait to be accepted, and for how long. A further one replaces the oldest."""

CONFIRM_SECONDS: Final = 2.0
"""How long the start of a node, or of a listener, waits for the other members."""

DRAIN_SECONDS: Final = 1.0
"""How long `drain`, and the end of a node, wait for members that do not read."""

LOOK_SECONDS: Final = 1.0
"""How often a node compares its connections with its members and its keys."""

REDIAL_SECONDS: Final = 5.0
REDIAL_FULL_SECONDS: Final = 30.0
"""The longest pause between two calls to a member, and the pause if one side had no room."""

UNREACHED_SECONDS: Final = 30.0
"""How long calls to a member that is up may fail until the log says so, and how often its
listeners and the log are reminded."""
