"""The relationships of SQLModel's rows, which are never sent.

SQLAlchemy takes a row that has arrived for a new one, whose relationships are empty. A merge could
then unlink the related rows in the database. So the sender names each relationship that may have
rows, and reading it raises in the receiver, as it does for a row whose session has closed.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Any

_UNSENT = "unsent_relationships"  # in the pickles of users, so it must not change


def names_in(kind: type) -> list[str]:
    return [*getattr(kind, "__sqlmodel_relationships__", ())]


def may_have_rows(row: Any, name: str) -> bool:
    """A relationship that is not loaded is empty only in a row that was never in a database."""
    if name in vars(row):
        return bool(vars(row)[name])
    state = _state_of(row)
    return state is not None and (state.has_identity or name in state.callables)


def make_unreadable(row: Any, names: Iterable[str]) -> None:
    """The row stays transient: `session.add` would skip the INSERT of a detached one."""
    if (state := _state_of(row)) is not None:
        _set_loaders(state, names)


def watch_pickles(kind: type) -> None:
    """A pickle gets only the names, so that a process without this module can load it."""
    from sqlalchemy import event

    if not event.contains(kind, "pickle", _on_pickle):
        event.listen(kind, "pickle", _on_pickle, raw=True)
        event.listen(kind, "unpickle", _on_unpickle, raw=True)


def _on_pickle(state: Any, pickled: dict[str, Any]) -> None:
    loaders = dict(pickled.get("callables", ()))
    if names := [name for name, each in loaders.items() if getattr(each, "func", None) is _load]:
        pickled["callables"] = {name: loaders[name] for name in loaders.keys() - names}
        pickled[_UNSENT] = names


def _on_unpickle(state: Any, pickled: dict[str, Any]) -> None:
    if _UNSENT in pickled:
        _set_loaders(state, pickled[_UNSENT])


def _set_loaders(state: Any, names: Iterable[str]) -> None:
    state.callables = dict(state.callables) | {name: partial(_load, name) for name in names}


def _state_of(row: Any) -> Any:
    """SQLAlchemy's `InstanceState`, or None for a model that is no table."""
    return getattr(row, "_sa_instance_state", None)


def _load(name: str, state: Any, passive: Any) -> Any:
    """SQLAlchemy calls this for an attribute that has no value."""
    from sqlalchemy.orm import LoaderCallableStatus, PassiveFlag, exc

    if state.transient and not passive & PassiveFlag.SQL_OK:  # as for `Hero(team=team)`
        return LoaderCallableStatus.PASSIVE_NO_RESULT
    if state.transient and passive is PassiveFlag.PASSIVE_OFF:  # the program reads it
        raise exc.DetachedInstanceError(
            f"the relationship {state.class_.__name__}.{name} was not sent with its row: send a "
            "model that has it as a field, or load it from `session.merge(row)`"
        )
    return state.manager[name].impl.callable_(state, passive)
