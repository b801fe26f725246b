"""Finds the type of the entries of a `handover` dict, from the annotation of a variable or an
attribute that holds the dict."""

from __future__ import annotations

import inspect
import logging
import sys
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from itertools import repeat
from operator import is_
from types import GenericAlias, ModuleType
from typing import Any, NamedTuple, get_args, get_origin

from gossip._app.values.annotations import Late, evaluate, own_annotations, substitute, unwrap
from gossip._app.values.entry_codec import EntryCodec
from gossip.errors import WrongTypeError

_log = logging.getLogger("gossip")


class EntryType(NamedTuple):
    """The codec for `(key, value)` pairs, and how sure its type is: 2 if it was stated, 1 if an
    annotation was found, else 0. Functions that share a dict use the highest."""

    codec: EntryCodec
    rank: int


def entry_type(
    function: Callable[..., object], entries: dict[Any, Any] | None, stated: object
) -> EntryType:
    """Raises WrongTypeError if the stated type cannot be sent, or that of a global variable which
    the function's module defines or imports by name."""
    what = f"the handover of {function.__name__}"

    def codec(*types: object) -> EntryCodec:
        return EntryCodec(GenericAlias(tuple, types), what)

    if stated is not None:
        if entries is None or (types := _item_types(stated)) is None:
            raise WrongTypeError(
                f"handover_type must be the type of a handover dict, such as dict[str, Room], "
                f"not {stated!r}"
            )
        return EntryType(codec(*types), 2)
    variables = getattr(inspect.unwrap(function), "__globals__", {})
    for name, annotation, namespace in () if entries is None else _annotations(function, entries):
        # Entries with any other annotation are stored in the format of `Late`.
        strict = variables.get(name) is entries and namespace.get(name) is entries
        try:
            annotation = evaluate(annotation, namespace)
            if (types := _item_types(annotation)) is not None:
                strict = strict and get_args(annotation) == types
                return EntryType(codec(*(types if strict else map(Late, types))), 1)
        except Exception as error:  # an annotation is an expression, and can raise anything
            if not strict:
                _log.warning("%s ignores the annotation of %s: %s", what, name, error)
            elif isinstance(error, NameError):
                raise WrongTypeError(f"{what}: {error}") from None
            else:
                raise
    types = _item_types(getattr(entries, "__orig_class__", type(entries))) or (Any, Any)
    return EntryType(codec(*map(Late, types)), 0)


def _item_types(annotation: Any) -> tuple[Any, ...] | None:
    """The types of the keys and the values of a mapping's annotation, if it has any."""
    annotation = unwrap(annotation, optional=True)
    origin, arguments = get_origin(annotation) or annotation, get_args(annotation)
    if origin is Counter:
        return (arguments[0], int) if arguments else None
    if not isinstance(origin, type):
        return None
    for base in getattr(origin, "__orig_bases__", ()):  # as in `class Rooms(dict[str, Room])`
        if isinstance(kind := get_origin(base), type) and issubclass(kind, Mapping):
            parameters = getattr(origin, "__parameters__", base.__parameters__)
            return _item_types(substitute(base, dict(zip(parameters, arguments, strict=False))))
    return arguments if len(arguments) == 2 else None


def _annotations(
    function: Callable[..., object], entries: object
) -> Iterator[tuple[str, object, dict[str, Any]]]:
    """Yields the name, the annotation and the namespace of that annotation, for each variable and
    attribute that holds the dict. Those that are close to the function come first."""
    code = inspect.unwrap(function)
    near = [getattr(code, "__self__", None), *getattr(code, "__globals__", {}).values()]
    for cell in getattr(code, "__closure__", None) or ():
        with suppress(ValueError):  # the variable has no value yet
            near.append(cell.cell_contents)
    imported = [attributes_of(each) for each in near if issubclass(type(each), ModuleType)]
    modules = [
        getattr(code, "__globals__", {}),
        *imported,
        *map(attributes_of, [*sys.modules.values()]),
    ]
    for namespace in modules:
        if not (namespace.get("__annotations__") or namespace.get("__annotate__")):
            continue
        for name in _names_of(entries, namespace):
            if name in (annotations := own_annotations(namespace)):
                yield name, annotations[name], namespace
    for holder in [*near, *(each for namespace in imported for each in [*namespace.values()])]:
        for name in _names_of(entries, attributes_of(holder)):
            owner: Any = holder if issubclass(type(holder), type) else type(holder)
            for kind in owner.__mro__:
                if name in (annotations := own_annotations(kind)):
                    namespace = attributes_of(sys.modules.get(kind.__module__)) or modules[0]
                    yield f"{kind.__name__}.{name}", annotations[name], namespace


def attributes_of(holder: object) -> dict[str, Any]:
    """Like `vars`, but runs no code of a lazy module or a proxy."""
    if issubclass(type(holder), type):
        return vars(holder).copy()
    try:
        attributes = object.__getattribute__(holder, "__dict__")
    except Exception:  # a proxy may define `__dict__` as a property
        return {}
    return attributes if type(attributes) is dict else {}


def _names_of(value: object, namespace: dict[str, Any]) -> list[str]:
    if not any(map(is_, [*namespace.values()], repeat(value))):  # quick, for thousands of these
        return []
    return [name for name, each in [*namespace.items()] if each is value]
