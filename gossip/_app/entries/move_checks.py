"""Fails a call instead of confirming it, if a move would lose its entry.

Without a store, an entry is encoded only when it moves, and no call is left that could fail then.
So it is also encoded at the end of a call. That costs time, so after a burst, in which a test
finds the mistake, only samples are encoded. A sample only warns: the call that has added the value
may be confirmed already, and a later reader is not to blame.
"""

from __future__ import annotations

import reprlib
from collections.abc import Mapping

from gossip._app import limits
from gossip._app.entries.local_entries import LocalEntries, equal_keys, own_key
from gossip.errors import ArgumentError, StateError, WrongTypeError

_MISSING = object()


class MoveChecks:
    """Checks the entries of one dict. Use it only on the node's loop.

    Args:
        running: how many calls and tasks run for each key.
        tasks: how many of those are tasks.
    """

    def __init__(
        self, entries: LocalEntries, running: Mapping[bytes, int], tasks: Mapping[bytes, int]
    ) -> None:
        self._entries = entries
        self._encode = entries.codec.converter.encode_leniently
        self._running = running
        self._tasks = tasks
        self._debt = 0  # the bytes that were encoded beyond the allowance of the calls so far
        self._has_skipped = False

    def after_call(self, key: bytes, argument: object, is_new: bool) -> None:
        """Raises StateError. Work that still runs may remove the value again, so only the last call
        for the key is checked."""
        if is_new and self._running[key] == 1 and argument in self._entries.values:
            self._require_declared_types(argument)
        elif self._debt > limits.CHECK_BURST_BYTES:
            self._debt -= limits.CHECK_BYTES_PER_CALL
            self._has_skipped = True
        elif (users := self._running[key]) == 1 or users == 1 + self._tasks.get(key, 0):
            if (value := self._entries.values.get(argument, _MISSING)) is _MISSING:
                size = self._check_aliases(key) if is_new else 0
            else:
                try:  # each call passes here, so the usual entry runs no further Python code
                    size = len(self._encode((argument, value), self._entries.codec.warn))
                except Exception:
                    size = 0
                if not 0 < size <= limits.VALUE_BYTES_MAX:
                    size = self._check(key, argument, value)
            if self._debt or size > limits.CHECK_BYTES_PER_CALL:
                self._debt = max(0, self._debt + size - limits.CHECK_BYTES_PER_CALL)

    def _require_declared_types(self, alias: object) -> None:
        """Removes a new entry that breaks its annotation, so that the next such call fails, too."""
        entries = self._entries
        if (value := entries.values.get(alias, _MISSING)) is _MISSING:
            return  # a thread has just removed it
        try:
            data = entries.codec.encode((own_key(entries.values, alias), value))
        except ArgumentError as error:
            entries.values.pop(alias, None)
            raise StateError(
                f"the new entry {reprlib.repr(alias)} cannot move, and is removed: {error}. "
                "Declare types that fit the entries, as in gossip.Entries[str, Room]()"
            ) from None
        if len(data) > limits.VALUE_BYTES_MAX:
            entries.checked_size(alias, data, limits.ENTRY_BYTES_MAX)

    def _check_aliases(self, key: bytes) -> int:
        """A function that is called with 7 may keep its entry under "7"."""
        size = 0
        for alias in equal_keys(key):
            if (value := self._entries.values.get(alias, _MISSING)) is not _MISSING:
                size += self._check(key, alias, value)
        return size

    def _check(self, key: bytes, alias: object, value: object) -> int:
        """Encodes an entry as a move does. Returns the bytes that the check counts as."""
        try:
            data = self._entries.codec.encode_to_move((alias, value))
        except ArgumentError as error:
            return self._on_failure(key, alias, error)
        if (size := len(data)) > limits.VALUE_BYTES_MAX:
            self._entries.checked_size(alias, data, limits.ENTRY_BYTES_MAX)
        return size

    def _on_failure(self, key: bytes, alias: object, error: ArgumentError) -> int:
        self._entries.report("encode", f"cannot hand over the entry {alias!r}", str(error))
        if not isinstance(error, WrongTypeError):
            return limits.ENTRY_BYTES_MAX  # it is too large, which no declaration mends
        if self._has_skipped or key in self._tasks:  # a task's clean-up may remove the value
            return limits.CHECK_BURST_BYTES  # the next calls need not repeat the warning
        raise StateError(
            f"the entry {reprlib.repr(alias)} would be lost when it moves: {error}. Declare that "
            "value's type in the entry's class, or store it as plain data"
        ) from None
