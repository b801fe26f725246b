"""Fails a call whose function has returned, but has made a change that would be lost.

A plain dict cannot see its writers, so these checks find only what no right program does.
`Run.require_kept` calls them when the dict's length or variable has changed.
"""

from __future__ import annotations

import reprlib

from gossip._app.entries.entries import own_key
from gossip._app.entries.group import Group
from gossip.errors import ArgumentError, StateError


class LostChanges:
    """The checks of one dict. They raise StateError. `argument` is the key of the call, as it was
    passed to the function."""

    def __init__(self, group: Group) -> None:
        self._group, self._entries = group, group.entries

    def require_same_dict(self, name: str, value: object) -> None:
        """`value` is what the dict's global variable now has instead of the dict."""
        if issubclass(type(value), dict):
            raise StateError(
                f"the changes of {self._entries.name} are neither moved nor stored, because "
                f"another dict was assigned to the variable {name}. Change the original dict "
                f"instead, as with {name}.clear() and {name}.update(...)"
            )

    def unaccounted_keys(self, count: int, argument: object) -> list[tuple[object, bool]]:
        """Of the keys that were added last, those that no other call can have added; each with
        whether its entry has data."""
        group, entries = self._group, self._entries
        last = [] if group.has_keyless_calls() else entries.last_keys(count + 1)
        others = [each for each in last if each != argument][:count]
        return [
            (it, self._has_data(it)) for it in others if entries.key_bytes(it) not in group.running
        ]

    def _has_data(self, key: object) -> bool:
        """A blank entry may come from a mere read."""
        data = self._entries.key_bytes(key)
        return key in self._entries.values and (data is None or not self._entries.is_blank(data))

    def require_no_other_key(self, added: list[tuple[object, bool]], argument: object) -> None:
        """The entry stays, because a thread of the program may have added it."""
        for each, had_data in added:
            if had_data or self._has_data(each):  # a deploy may have moved it since
                raise StateError(
                    f"during the call for {reprlib.repr(argument)}, an entry was added under "
                    f"{reprlib.repr(each)}, which may belong to another worker. Make that key the "
                    "first argument of a call by at_owner"
                )

    def require_no_foreign_key(self, count: int, argument: object) -> None:
        """For a function in a thread. Nothing shows which thread has added an entry, so this
        refuses only one that another member owns."""
        group = self._group

        def is_foreign(each: object) -> bool:
            key = self._entries.key_bytes(each)
            return key is not None and not group.is_mine(key) and group.is_stray(key)

        added = self.unaccounted_keys(count, argument)
        self.require_no_other_key([each for each in added if is_foreign(each[0])], argument)

    def require_movable(self, argument: object) -> None:
        """Removes a new entry that cannot move, so that the next such call fails, too."""
        if self._group.app.store is not None:  # it encodes the entry anyway
            return
        values = self._entries.values
        try:
            self._entries.codec.encode((own_key(values, argument), values.get(argument)))
        except ArgumentError as error:
            values.pop(argument, None)
            raise StateError(
                f"the new entry {reprlib.repr(argument)} cannot move, and is removed: {error}. "
                "Give the dict an annotation that fits its entries, such as dict[str, Room]"
            ) from None
