"""Finds the types of a `handover`. If it has none, the error shows the line to write."""

from __future__ import annotations

import ast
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

_EXAMPLE = "Write `views = gossip.Entries[str, int]()`, with your name and types"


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
    if handover._types is None:  # the module of a later function may lack the names
        try:
            handover._types = evaluate(GenericAlias(tuple, types), _namespace_of(function))
        except NameError as error:
            raise WrongTypeError(f"{what}: {error}") from None
    return handover._types


def _namespace_of(function: Callable[..., object]) -> dict[str, Any]:
    return getattr(inspect.unwrap(function), "__globals__", {})


def _advice(function: Callable[..., object], handover: object) -> str:
    own = _namespace_of(function)
    options = _options_of(function.__name__, _nodes_of(own))
    for namespace in own, *map(attributes_of, [*sys.modules.values()]):
        names = {name for name, each in [*namespace.items()] if each is handover}
        if namespace is own and "handover" in options:
            names.add(_last_name(options["handover"]))
        for node in _nodes_of(namespace) if names else ():
            if new := _rewrite(node, names, options.get("handover_type")):
                place = f"{namespace['__file__']}, line {node.lineno}"
                advice = f"In {place}, replace `{ast.unparse(node)}` with `{new}`"
                return advice + _missing_imports(new, namespace)
    return _EXAMPLE


def _missing_imports(line: str, namespace: dict[str, Any]) -> str:
    imports = [] if "gossip" in namespace else ["`import gossip`"]
    if "[Any, Any]" in line and "Any" not in namespace:
        imports.append("`from typing import Any`")
    return f", and add {' and '.join(imports)}" if imports else ""


def _nodes_of(namespace: dict[str, Any]) -> Iterator[ast.stmt]:
    """The statements of a module, the outer ones first."""
    try:
        tree = ast.parse("".join(linecache.getlines(namespace.get("__file__") or "")))
    except SyntaxError:  # a deploy has changed the file
        return
    yield from (node for node in ast.walk(tree) if isinstance(node, ast.stmt))


def _options_of(name: str, nodes: Iterator[ast.stmt]) -> dict[str | None, ast.expr]:
    """The keyword arguments of the decorators of a function."""
    for node in nodes:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.name == name:
            calls = (each for each in node.decorator_list if isinstance(each, ast.Call))
            return {option.arg: option.value for call in calls for option in call.keywords}
    return {}


def _last_name(node: ast.expr) -> str:
    return ast.unparse(node).rpartition(".")[2]


def _rewrite(node: ast.stmt, names: set[str], stated: ast.expr | None) -> str | None:
    """The new form of an assignment to one of the names; None for any other statement."""
    match node:
        case ast.AnnAssign(target, annotation, ast.expr() as value):
            types = _types_in(stated or annotation)
        case ast.Assign([target], value):
            types = _types_in(stated or value)
        case _:
            return None
    if _last_name(target) not in names or isinstance(value, ast.Name | ast.Attribute):
        return None
    initial = ast.unparse(value)
    if isinstance(value, ast.Call):
        called = value.func.value if isinstance(value.func, ast.Subscript) else value.func
        if _last_name(called) in ("dict", "Entries") and not value.keywords:
            initial = ", ".join(map(ast.unparse, value.args))
    new = f"gossip.Entries[{types}]({'' if initial == '{}' else initial})"
    if initial.startswith("field("):  # of a dataclass
        old = ast.unparse(node).partition(":")[0]
        return f"{old}: gossip.Entries[{types}] = field(default_factory=gossip.Entries[{types}])"
    return f"{ast.unparse(target)} = {new}"


def _types_in(annotation: ast.expr) -> str:
    """The two types in `dict[str, int]`, or in `Final[Counter[str]]`, as text."""
    for node in ast.walk(annotation):
        match node:
            case ast.Subscript(kind, ast.Tuple([key, value])) if _last_name(kind) != "Annotated":
                return f"{ast.unparse(key)}, {ast.unparse(value)}"
            case ast.Subscript(kind, key) if _last_name(kind) == "Counter":
                return f"{ast.unparse(key)}, int"
    return "Any, Any"
