"""Refuses code that uses an entry outside its calls.

Each worker has only a part of the entries, and they move. Code that could use any entry at any time
would read wrong values, and make changes that are lost. So these rules apply:

| code | may use |
|---|---|
| a call by key, of a function with this `handover` | the entry of its key |
| a task for an entry | that entry |
| a call without a key | the worker's part; see keyless_call.py |
| any other call | nothing |
| other code, such as a thread without the call's context | an entry whose call runs now |

No rule depends on who owns a key. So a test with one worker finds each wrong use, and a move never
interrupts a correct one. A refusal puts back what the code has removed; otherwise
`new[key] = old.pop(key)` would lose the entry.
"""

from __future__ import annotations

import reprlib
from collections.abc import Iterable
from contextvars import ContextVar
from typing import Any, NoReturn

from gossip._app.entries.group import Group
from gossip._app.entries.keyless_call import KeylessCall
from gossip._app.entries.mapping import Entries
from gossip._app.functions import nesting
from gossip._app.ownership.view import key_bytes
from gossip._native.calls import Run
from gossip.errors import ArgumentError, StateError

_MISSING = object()
_last_removal: ContextVar[tuple[Group, bytes, object] | None] = ContextVar("removal", default=None)
"""For code outside calls: the group, the key, and the item of `Group.taken`."""


class Guard:
    """Guards the mapping of one `Group` until `close`. Any thread may call the `require_*`
    methods, which raise StateError. `GuardedDict` admits the usual uses without calling them."""

    def __init__(self, group: Group, mapping: Entries[Any, Any]) -> None:
        self._group = group
        self._mapping = mapping
        mapping._guard = self

    def close(self) -> None:
        if self._mapping._guard is self:  # in a simulation, a later run may have the mapping
            self._mapping._guard = None

    def require_read(self, key: object) -> None:
        self._require_key(key, changes=False)

    def require_write(self, keys: Iterable[object]) -> None:
        """Admits all the keys, or none."""
        call = None
        missing = []
        for key in keys:
            call = self._require_key(key, changes=True)
            if call is None or key in self._group.entries.values:
                continue
            if not call.may_add(key):
                self._refuse(
                    f"{call.name} was called without a key, so it cannot add the entry "
                    f"{reprlib.repr(key)} to {self._name}. Add an entry in a call by at_owner, and "
                    "read one that may be missing with `get`"
                )
            missing.append(key)
        if call is not None:
            call.on_additions(missing)

    def require_removal(self, key: object) -> None:
        call = self._require_key(key, changes=True)
        group = self._group
        if (value := group.entries.values.get(key, _MISSING)) is _MISSING:
            return
        if call is not None:
            call.on_removal(key, value)
            # An earlier removal was followed by a write, so nobody may undo it any more.
            if group.taken and (data := _encoded(key)) is not None:
                group.taken.pop(data, None)
        else:
            data = key_bytes(key)
            item = key, value, self._removers(data)
            group.taken[data] = item
            _last_removal.set((group, data, item))

    def _removers(self, data: bytes) -> tuple[Run, ...]:
        """For which calls the current code may remove the entry of this key; see `Group.taken`."""
        if (run := _executing_call()) is not None:
            return (run,)
        return () if self._is_in_task(data) else tuple(self._group.executing.get(data, ()))

    def require_all(self) -> None:
        run = _executing_call()
        if run is not None and run.key is None:
            self._admit_keyless(run, changes=False)
            return
        user = "code outside a call"
        if run is not None:
            user = f"the call of {run.served.spec.name} for {reprlib.repr(run.argument)}"
        self._refuse(
            f"{user} cannot use all entries of {self._name}, because each worker has only a part. "
            "Use them in a function that you call by at_all, or use `.local` in a test or a gauge"
        )

    def _require_key(self, key: object, *, changes: bool) -> KeylessCall | None:
        """Returns the current call, if it has no key."""
        run = _executing_call()
        if run is None:
            if not self._is_held(key):
                self._refuse(
                    f"the entry {reprlib.repr(key)} of {self._name} cannot be used outside a call "
                    "for that key, because another worker may have it. Use it in a function with "
                    "this `handover` that you call by at_owner, or use `.local` in a test"
                )
        elif run.key is None:
            return self._admit_keyless(run, changes=changes)
        elif run.served.mapping is not self._mapping:
            self._refuse_undeclared(run, f"use the entry {reprlib.repr(key)}")
        elif _encoded(key) != run.key:
            self._refuse(
                f"the call of {run.served.spec.name} for {reprlib.repr(run.argument)} cannot use "
                f"the entry {reprlib.repr(key)} of {self._name}, because another worker may have "
                "it. Make that key the first argument of another call by at_owner"
            )
        return None

    def _is_held(self, key: object) -> bool:
        """Whether a call or task keeps the entry here, and saves it afterwards. A task holds its
        key all the time, so that admits only the task's own code."""
        data = _encoded(key)
        return data in self._group.executing or self._is_in_task(data)

    def _is_in_task(self, data: bytes | None) -> bool:
        """Whether the current code belongs to the task of this key."""
        group = self._group
        link = group.app.name, group.name, data, group.app.local.name
        return data in group.tasks and link in (nesting.held_by_callers.get() or ())

    def _admit_keyless(self, run: Run, *, changes: bool) -> KeylessCall:
        """Admits a call without a key, if it has waited for the entries of this group."""
        call: KeylessCall | None = run.keyless
        if call is None or self._group not in call.groups:
            self._refuse_undeclared(run, "use the entries")
        if changes and run.served.group is not self._group:
            self._refuse_undeclared(run, "change the entries")
        call.used.add(self._group)
        run.open(self._mapping)
        return call

    def _refuse_undeclared(self, run: Run, what: str) -> NoReturn:
        advice = f"Declare it with the same `handover=` as {self._group.name}"
        if variable := self._variable:
            advice = f"Declare it with `handover={variable}`"
        if run.served.group.has_dict:
            advice = f"Let it call a function of those entries, such as {self._group.name}"
        self._refuse(
            f"{run.served.spec.name} cannot {what} of {self._name}, which is not its `handover`. "
            f"{advice}"
        )

    def _refuse(self, text: str) -> NoReturn:
        """Raises StateError. Also logs it, because a background task may never be awaited."""
        _undo_removals(text)
        self._group.entries.warn("refused", f"refuses a use of entries: {text}")
        raise StateError(text)

    @property
    def _variable(self) -> str:
        return next((name for _, name in self._group.entries.globals), "")

    @property
    def _name(self) -> str:
        return self._variable or f"the handover of {self._group.name}"


def _executing_call() -> Run | None:
    run = nesting.caller.get()
    return run if isinstance(run, Run) and run.is_executing else None


def _undo_removals(refusal: str) -> None:
    """Puts back what the current code has removed. A call whose removal is undone fails even if it
    catches the refusal, or it would confirm a deletion that did not happen."""
    if (run := _executing_call()) is not None:
        if run.keyless is None:
            run.served.group.undo_removal(run.key, run, refusal)
        elif run.keyless.undo_removals():
            run.undone = refusal
    elif (last := _last_removal.get()) is not None:
        group, data, item = last
        if group.taken.get(data) is item:  # or else that call or task has ended
            group.undo_removal(data, None, refusal)


def _encoded(key: object) -> bytes | None:
    try:
        return key_bytes(key)
    except ArgumentError:
        return None
