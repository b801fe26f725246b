"""Finds the key and value types of a `handover`.

Entries are encoded by their declared types, but a plain dict or a bare `Entries()` has none at run
time. Such a declaration is refused. Where the source allows it, the error shows the line to write.
"""

from __future__ import annotations

import ast
import builtins
import inspect
import linecache
import sys
from collections.abc import Callable, Iterator
from types import GenericAlias
from typing import Any, get_args

from gossip._app.entries.mapping import Entries
from gossip._app.entries.usage import attributes_of
from gossip._app.values.annotations import evaluate
from gossip.errors import WrongTypeError

_MAPPINGS = ("dict", "defaultdict", "ordereddict", "mutablemapping", "entries")
_EXAMPLE = (
    "Write it as in `views = gossip.Entries[str, int]()`, with the types that its entries have, "
    "and with any initial entries as the argument"
)


def entry_type(function: Callable[..., object], handover: object) -> object:
    """Returns `tuple[K, V]`. Raises WrongTypeError."""
    what = f"the handover of {function.__name__}"
    types = get_args(getattr(handover, "__orig_class__", None))
    if not isinstance(handover, Entries):
        advice = _advice(function, handover)
        raise WrongTypeError(f"{what} must be gossip.Entries, not a plain dict. {advice}")
    if len(types) != 2:
        advice = _advice(function, handover)
        raise WrongTypeError(f"{what} needs the types of its keys and values at run time. {advice}")
    try:
        return evaluate(GenericAlias(tuple, types), _namespace_of(function) | handover._namespace)
    except NameError as error:
        raise WrongTypeError(f"{what}: {error}") from None


def _namespace_of(function: Callable[..., object]) -> dict[str, Any]:
    return getattr(inspect.unwrap(function), "__globals__", {})


def _advice(function: Callable[..., object], handover: object) -> str:
    """Says how to rewrite the declaration. Wrong types would misread the entries, so in doubt it
    returns only a general example."""
    own = _namespace_of(function)
    options = _options_of(function.__name__, own)
    for namespace in own, *map(attributes_of, [*sys.modules.values()]):
        names = {name for name, each in [*namespace.items()] if each is handover}
        if namespace is own and "handover" in options:
            names.add(_last_name(options["handover"]))
        match [*_assignments(namespace, names)] if names else []:
            case []:
                continue
            case [node] if new := _rewrite(node, options.get("handover_type"), namespace):
                place = f"{namespace['__file__']}, line {node.lineno}"
                more = "" if "gossip" in namespace else ", and add `import gossip`"
                return f"In {place}, replace `{ast.unparse(node)}` with `{new}`{more}"
        break
    return _EXAMPLE


def _nodes_of(namespace: dict[str, Any]) -> Iterator[ast.AST]:
    try:
        return ast.walk(ast.parse("".join(linecache.getlines(namespace.get("__file__") or ""))))
    except SyntaxError:  # a deploy has changed the file
        return iter(())


def _options_of(name: str, namespace: dict[str, Any]) -> dict[str | None, ast.expr]:
    """The keyword arguments of the decorators of a function."""
    for node in _nodes_of(namespace):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.name == name:
            calls = (each for each in node.decorator_list if isinstance(each, ast.Call))
            return {option.arg: option.value for call in calls for option in call.keywords}
    return {}


def _last_name(node: ast.expr) -> str:
    return ast.unparse(node).rpartition(".")[2]


def _assignments(namespace: dict[str, Any], names: set[str]) -> Iterator[ast.stmt]:
    """The statements that declare one of the names, but not as an alias. For a field of a class,
    whose annotation must stay, it is the class."""
    for parent in _nodes_of(namespace):
        for node in ast.iter_child_nodes(parent):
            match node:
                case ast.AnnAssign(target, _, value) | ast.Assign([target], value):
                    is_alias = isinstance(value, ast.Name | ast.Attribute)
                    if _last_name(target) in names and not is_alias:
                        yield parent if isinstance(parent, ast.ClassDef) else node


def _rewrite(node: ast.stmt, stated: ast.expr | None, namespace: dict[str, Any]) -> str | None:
    match node:
        case ast.AnnAssign(target, annotation, ast.expr() as value):
            types = _types_in(stated or annotation)
        case ast.Assign([target], ast.Call(annotation) as value):
            types = _types_in(stated or annotation)
        case ast.Assign([target], value) if stated:
            types = _types_in(stated)
        case _:
            return None
    if not types:
        return None
    # Such a module can name a class before its definition, but only in an annotation.
    is_lazy = "annotations" in namespace or sys.version_info >= (3, 14)
    texts = (
        repr(ast.unparse(it)) if is_lazy and _has_class(it) else ast.unparse(it) for it in types
    )
    initial = "" if ast.unparse(value) == "{}" else ast.unparse(value)
    if isinstance(value, ast.Call) and not value.keywords:
        called = value.func.value if isinstance(value.func, ast.Subscript) else value.func
        if _last_name(called) in ("dict", "Entries"):
            initial = ", ".join(map(ast.unparse, value.args))
    return f"{ast.unparse(target)} = gossip.Entries[{', '.join(texts)}]({initial})"


def _types_in(annotation: ast.expr) -> list[ast.expr]:
    """The two types in `dict[str, int]`, or in `Final[Counter[str]]`. Empty for an alias."""
    match annotation:
        case ast.Subscript(kind, inner) if _last_name(kind) == "Final":
            return _types_in(inner)
        case ast.Subscript(kind, key) if _last_name(kind) == "Counter":
            return [key, ast.Name("int")]
        case ast.Subscript(kind, ast.Tuple([key, value])):
            return [key, value] if _last_name(kind).lower() in _MAPPINGS else []
    return []


def _has_class(annotation: ast.expr) -> bool:
    names = (node.id for node in ast.walk(annotation) if isinstance(node, ast.Name))
    return not all(hasattr(builtins, name) for name in names)
