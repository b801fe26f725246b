"""The signatures that type checkers accept for a task. `spec.py` checks them at run time."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable
from threading import Event
from typing import Any, Protocol, TypeAlias, TypeVar, overload

Key = TypeVar("Key")
KeySource: TypeAlias = Collection[Key] | Callable[[], Iterable[Key] | Awaitable[Iterable[Key]]]

_NotAwaitable: TypeAlias = float | Collection[Any] | None
"""With `object` as the result, an async function that takes an `Event` would pass."""

Keyless = TypeVar("Keyless", bound=Callable[[], Awaitable[Any]] | Callable[[Event], _NotAwaitable])

_Key_co = TypeVar("_Key_co", covariant=True)
_Async = TypeVar("_Async", bound=Awaitable[Any])
_Plain = TypeVar("_Plain", bound=_NotAwaitable)


class KeyedDecorator(Protocol[_Key_co]):
    """Returns the function unchanged. No annotation can both check its parameters against the type
    of the keys and keep their names, so the result accepts any arguments."""

    @overload
    def __call__(self, code: Callable[[_Key_co], _Async], /) -> Callable[..., _Async]: ...
    @overload
    def __call__(self, code: Callable[[_Key_co, Event], _Plain], /) -> Callable[..., _Plain]: ...
