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

    def unaccounted_keys(self, count: int, argument: object) -> list[object]:
        """Of the keys that were added last, those that no other call can have added."""
        group, entries = self._group, self._entries
        last = [] if group.has_keyless_calls() else entries.last_keys(count + 1)
        others = [each for each in last if each != argument][:count]
        return [each for each in others if entries.key_bytes(each) not in group.running]

    def require_no_other_key(self, added: list[object], argument: object) -> None:
        """A blank entry may come from a mere read. The entry stays, because a thread of the program
        may have added it."""
        entries = self._entries
        for each in added:
            key = entries.key_bytes(each)
            if each in entries.values and (key is None or not entries.is_blank(key)):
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

        added = [*filter(is_foreign, self.unaccounted_keys(count, argument))]
        self.require_no_other_key(added, argument)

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
