"""The message queues and group memberships of one process's channels, for the Channels layer."""

from __future__ import annotations

import asyncio
import logging
import math
import threading
from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from gossip._io import clock
from gossip.errors import ClosedError

LOSSES_MAX: Final = 10_000
"""For how many channels a loss is remembered, to warn if their reader comes back."""

_log = logging.getLogger("gossip")


class Limits(NamedTuple):
    """The layer's settings. `capacity` maps a channel name to its limit; the others are seconds."""

    capacity: Callable[[str], int]
    expiry: float
    group_expiry: float


class _Inbox:
    """The messages of one channel, each with the time at which it expires."""

    def __init__(self) -> None:
        self.messages: deque[tuple[float, bytes]] = deque()
        self.changed = asyncio.Event()
        self.receivers = 0
        self.overflowed = self.warned = False


class Inboxes:
    """Keeps state for a channel only while it has messages, groups, a receiver or a consumer.

    Any thread may call `pop`. All other methods must run on the node's loop.

    Args:
        limits: the settings of the layer.
        group_emptied: called with the name of a group that has lost its last channel.

    Attributes:
        consumers: the channels of running consumers, whose group memberships never expire.
    """

    def __init__(self, limits: Limits, group_emptied: Callable[[str], None]) -> None:
        self._limits, self._group_emptied = limits, group_emptied
        self._inboxes: dict[str, _Inbox] = {}
        self._written: dict[str, None] = {}  # the channels that may have messages
        self._first_group_expiry = math.inf  # no membership expires earlier
        self._lock = threading.Lock()  # for removing messages, and for `_losses`
        self._groups: dict[str, dict[str, float]] = {}  # when each channel's membership expires
        self._groups_of: dict[str, set[str]] = {}
        self._losses: dict[str, bool] = {}  # by channel, oldest first: whether it lost its groups
        self._closed = False
        self.consumers: set[str] = set()

    # Messages.

    def put(self, channel: str, message: bytes) -> None:
        inbox = self._inbox(channel)
        with self._lock:
            inbox.messages.append((clock.monotonic() + self._limits.expiry, message))
            if full := len(inbox.messages) > self._limits.capacity(channel):
                inbox.messages.popleft()
        self._written[channel] = None
        inbox.changed.set()
        if full and not inbox.overflowed:
            inbox.overflowed = True
            _log.warning("the channel %s is full, and loses its oldest messages", channel)

    def pop(self, channel: str) -> bytes | None:
        """Removes and returns the oldest unexpired message, or None."""
        if (inbox := self._inboxes.get(channel)) is not None:
            self._drop_expired(channel, inbox)
        with self._lock:
            lost_groups = self._losses.pop(channel, None)
            message = inbox.messages.popleft()[1] if inbox and inbox.messages else None
        # A reader that stays behind gets one warning, until it has caught up.
        if lost_groups is not None and (lost_groups or not (inbox and inbox.warned)):
            _log.warning(
                "the channel %s has lost messages that were not read within its expiry of %g s%s",
                channel,
                self._limits.expiry,
                ", and has left its groups" if lost_groups else "",
            )
            if inbox is not None:
                inbox.warned = True
        return message

    async def wait(self, channel: str) -> None:
        """Waits until the channel has a message, without removing it. Raises ClosedError."""
        inbox = self._inbox(channel)
        inbox.receivers += 1
        try:
            while not inbox.messages:
                if self._closed:
                    raise ClosedError("the channel layer was closed while this call waited")
                inbox.changed.clear()
                await inbox.changed.wait()
        finally:
            inbox.receivers -= 1
            self._free(channel)

    def _inbox(self, channel: str) -> _Inbox:
        if channel not in self._inboxes:
            self._inboxes[channel] = _Inbox()
        return self._inboxes[channel]

    def _drop_expired(self, channel: str, inbox: _Inbox) -> int:
        now, count = clock.monotonic(), 0
        with self._lock:
            while inbox.messages and inbox.messages[0][0] <= now:
                inbox.messages.popleft()
                count += 1
        if count:
            _log.info("%d messages of the channel %s expired unread", count, channel)
            self._remember_loss(channel, groups=False)
        return count

    def _remember_loss(self, channel: str, *, groups: bool) -> None:
        """Most such channels have no reader any more, and a warning for each would be noise."""
        with self._lock:
            self._losses[channel] = self._losses.pop(channel, False) or groups
            if len(self._losses) > LOSSES_MAX:
                del self._losses[next(iter(self._losses))]

    def _free(self, channel: str) -> None:
        inbox = self._inboxes.get(channel)
        if inbox is not None and not inbox.messages and not inbox.receivers:
            del self._inboxes[channel]
            self._written.pop(channel, None)

    # Groups.

    def join(self, group: str, channel: str) -> None:
        expires = clock.monotonic() + self._limits.group_expiry
        self._first_group_expiry = min(self._first_group_expiry, expires)
        self._groups.setdefault(group, {})[channel] = expires
        self._groups_of.setdefault(channel, set()).add(group)

    def leave(self, group: str, channel: str) -> None:
        if self._groups.get(group, {}).pop(channel, None) is None:
            return
        self._groups_of[channel].remove(group)
        if not self._groups_of[channel]:
            del self._groups_of[channel]
        if not self._groups[group]:
            del self._groups[group]
            self._group_emptied(group)

    def members(self, group: str) -> list[str]:
        """Returns the channels of a group, after removing expired memberships."""
        now = clock.monotonic()
        for channel, expires in list(self._groups.get(group, {}).items()):
            if expires <= now and channel not in self.consumers:
                self.leave(group, channel)
        return list(self._groups.get(group, ()))

    def _leave_all(self, channel: str) -> None:
        for group in list(self._groups_of.get(channel, ())):
            self.leave(group, channel)

    # Cleaning up.

    def in_use(self, channel: str) -> bool:
        return channel in self._inboxes or channel in self._groups_of

    def expire(self) -> None:
        """Drops expired messages and memberships. A channel whose message expired is assumed to
        have lost its reader, so it leaves its groups. An idle channel costs nothing here."""
        for channel in list(self._written):
            inbox = self._inboxes[channel]
            if self._drop_expired(channel, inbox) and channel not in self.consumers:
                self._remember_loss(channel, groups=channel in self._groups_of)
                self._leave_all(channel)
            if not inbox.messages:
                del self._written[channel]
            self._free(channel)
        if self._first_group_expiry <= clock.monotonic():
            expiries = [
                self._groups[group][channel]
                for group in list(self._groups)
                for channel in self.members(group)
                if channel not in self.consumers
            ]
            self._first_group_expiry = min(expiries, default=math.inf)

    def clear(self, channel: str) -> None:
        """Drops the messages and groups of a channel. A receiver goes on waiting."""
        self._leave_all(channel)
        with self._lock:
            self._losses.pop(channel, None)
        if channel in self._inboxes:
            with self._lock:
                self._inboxes[channel].messages.clear()
            self._free(channel)

    def clear_all(self) -> None:
        for channel in [*self._inboxes, *self._groups_of]:
            self.clear(channel)

    def close(self) -> None:
        if not self._closed:
            self._closed = True
            for inbox in self._inboxes.values():
                inbox.changed.set()
