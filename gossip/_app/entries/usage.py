"""Finds the objects that a function uses, so that one without `handover=` can wait for a dict."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from types import CodeType, FunctionType, MethodType

from gossip._app import limits
from gossip._app.entries.entry_type import attributes_of


def used_by(function: Callable[..., object]) -> dict[int, object]:
    """Returns, by ID, what the function can reach by the names in its code, and in the code of the
    program's functions that it reaches. It runs none of that code."""
    package = _package(inspect.unwrap(function))
    found: dict[int, object] = {}
    names = {"__call__"}
    new: list[object] = [function]
    while new and len(found) < limits.USED_OBJECTS_MAX:
        found |= {id(each): each for each in new}
        parts = [part for each in new for part in _parts(each, names, package)]
        parts += (part for each in found.values() for part in _attributes(each, names))
        new = [*{id(each): each for each in parts if id(each) not in found}.values()]
    return found


def _parts(value: object, names: set[str], package: str) -> Iterator[object]:
    """What a callable refers to. Adds the names in its code to `names`."""
    if type(value) is FunctionType:
        for cell in value.__closure__ or ():  # a library's decorator leads to the program, too
            with suppress(ValueError):  # the variable has no value yet
                yield cell.cell_contents
        if not _is_library(value, package):
            names |= (own := _names(value.__code__))
            yield from (*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values())
            for name in own:
                imported = (name, f"{value.__globals__.get('__package__')}.{name}")
                yield from (value.__globals__.get(name), *map(sys.modules.get, imported))
    elif type(value) is MethodType:
        yield from (value.__self__, value.__func__)
    elif type(value) is partial:
        yield from (value.func, *value.args, *value.keywords.values())
    elif type(value) is property:
        yield value.fget
    elif type(value) is staticmethod or type(value) is classmethod:
        yield value.__func__
    elif issubclass(type(value), type):
        yield attributes_of(value).get("__init__")
    elif _package(type(value)) != "gossip":  # a remote function runs elsewhere
        yield attributes_of(value).get("__wrapped__")


def _attributes(value: object, names: set[str]) -> Iterator[object]:
    kind = value if issubclass(type(value), type) else type(value)
    holders = [value] if type(value) is dict else [attributes_of(value)]
    for holder in (*holders, *map(vars, kind.__mro__)):  # type: ignore[attr-defined]
        yield from (holder.get(name) for name in names if name in holder)


def _names(code: CodeType) -> set[str]:
    """Strings count, too, as in `state["rooms"]`."""
    nested = (_names(each) for each in code.co_consts if type(each) is CodeType)
    return {*code.co_names, *(each for each in code.co_consts if type(each) is str)}.union(*nested)


def _package(value: object) -> str:
    return str(getattr(value, "__module__", "")).partition(".")[0]


def _is_library(function: FunctionType, program: str) -> bool:
    """`functools.wraps` copies `__module__`, so this looks at the function's globals."""
    package = str(function.__globals__.get("__name__")).partition(".")[0]
    is_installed = "-packages/" in function.__code__.co_filename
    return package != program and (is_installed or package in ("gossip", *sys.stdlib_module_names))
