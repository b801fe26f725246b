"""Finds the objects that a function names, so that a call can be refused for an undeclared dict.

usage.py may find too much, which costs only a wait. A refusal must be exact, so this resolves each
name as Python would: `metrics.orders` is never taken for `state.orders`. It runs none of the
program's code, and misses an object that only a run would show, such as the result of a call.
"""

from __future__ import annotations

import dis
import inspect
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from types import CodeType, FunctionType, MemberDescriptorType, MethodType
from typing import Any

from gossip._app import limits
from gossip._app.entries.entry_type import attributes_of
from gossip._app.entries.usage import is_library, package_of


def named_by(function: Callable[..., object], *, follows_helpers: bool) -> set[int]:
    """The IDs of the objects that the function's code names, as in `rooms` or `state.rooms`."""
    package = package_of(inspect.unwrap(function))
    if not follows_helpers:
        return {*map(id, _named(inspect.unwrap(function), package))}
    found: dict[object, object] = {}
    pending: list[Any] = [function]
    while pending and len(found) < limits.USED_OBJECTS_MAX:
        each = pending.pop()
        key = (id(each.__func__), id(each.__self__)) if type(each) is MethodType else id(each)
        if key not in found:
            found[key] = each
            pending += _named(each, package)
    return {*map(id, found.values())}


def _named(value: Any, package: str) -> Iterator[object]:
    """What a callable names."""
    arguments: list[object] = []
    if type(value) is MethodType:
        value, arguments = value.__func__, [value.__self__]
    if type(value) is partial:
        yield from (value.func, *value.args, *value.keywords.values())
    elif type(value) is FunctionType:
        code, variables = value.__code__, dict(value.__kwdefaults__ or {})
        parameters = code.co_varnames[: code.co_argcount]
        variables |= zip(parameters[::-1], (value.__defaults__ or ())[::-1], strict=False)
        variables |= zip(parameters, arguments, strict=False)
        for name, cell in zip(code.co_freevars, value.__closure__ or (), strict=True):
            with suppress(ValueError):  # the variable has no value yet
                variables[name] = cell.cell_contents
        # A library's decorator leads to the program only through its closure.
        yield from _values(code, {} if is_library(value, package) else value.__globals__, variables)
    elif package_of(type(value)) != "gossip":  # a remote function runs elsewhere
        yield attributes_of(value).get("__wrapped__")


def _values(code: CodeType, namespace: dict[str, Any], local: dict[str, Any]) -> Iterator[object]:
    """Yields what each instruction loads, or None if that is unknown."""
    value: Any = None
    module = None
    for each in dis.get_instructions(code):
        operation, name = each.opname, each.argval
        if operation in ("LOAD_ATTR", "LOAD_METHOD"):
            value = _attribute(value, name)
        elif operation == "LOAD_GLOBAL":
            value = namespace.get(name)
        elif "LOAD_FAST" in operation or operation == "LOAD_DEREF":
            # Since Python 3.13, one instruction may load or store two variables.
            *first, name = name if type(name) is tuple else [name]
            if operation.startswith("STORE"):
                local[first[0]] = value
            else:
                yield from map(local.get, first)
            value = local.get(name)
        elif operation == "LOAD_CONST" and type(value) is dict and type(name) is str:
            value = value.get(name)  # as in `state["rooms"]`
        elif operation == "IMPORT_NAME":
            relative = f"{namespace.get('__package__')}.{name}".rstrip(".")
            module = sys.modules.get(name) or sys.modules.get(relative)
            value = sys.modules.get(name.partition(".")[0])
        elif operation == "IMPORT_FROM":
            value = _attribute(module, name)
        elif operation in ("STORE_FAST", "STORE_DEREF"):
            local[name], value = value, None
        elif operation not in ("EXTENDED_ARG", "BINARY_SUBSCR") and each.argrepr != "[]":
            value = None
        yield value
    for inner in code.co_consts:
        if type(inner) is CodeType:
            yield from _values(inner, namespace, {it: local.get(it) for it in inner.co_freevars})


def _attribute(holder: Any, name: str) -> object:
    """Like `getattr`, but a property gives its getter as a method."""
    value: Any = None if holder is None else inspect.getattr_static(holder, name, None)
    is_class = issubclass(type(holder), type)
    if type(value) is staticmethod:
        return value.__func__
    if type(value) is classmethod and callable(value.__func__):
        return MethodType(value.__func__, holder if is_class else type(holder))
    if is_class or name in attributes_of(holder):
        return value
    if type(value) is MemberDescriptorType:
        with suppress(AttributeError):  # the slot has no value yet
            return value.__get__(holder)
    getter = value.fget if type(value) is property else value
    return MethodType(getter, holder) if type(getter) is FunctionType else value
