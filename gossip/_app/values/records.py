"""The converters for dataclasses, named tuples and TypedDicts.

A receiver runs the constructor of a dataclass, because `__post_init__` may create what cannot be
sent, such as a lock. Afterwards it restores each field that the constructor has changed. If a
property's setter changes that value again, the object is refused.

A constructor may refuse an argument of a call, but not an entry (`private`): its checks are for new
objects, and the program may have changed the fields since.
"""

from __future__ import annotations

import dataclasses
import inspect
import logging
import math
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import cached_property, lru_cache
from types import MemberDescriptorType, NoneType
from typing import Any, TypeAlias, get_type_hints

from gossip._app.values.annotations import qualifier
from gossip._app.values.defaults import note_default
from gossip._native.values import Converter, Notes, Record, TypedDict

_log = logging.getLogger("gossip")

Compile: TypeAlias = Callable[[str, Any], Converter]
"""Returns the converter for a field of a class, given the field's name and annotation."""

_IMMUTABLE = frozenset([NoneType, bool, int, float, str, bytes])
_CONTAINERS = (list, set, dict, deque)
_DATA = _IMMUTABLE | {tuple, frozenset, *_CONTAINERS}
_MISSING = dataclasses.MISSING


def keeping_fields(
    fields: Mapping[str, Converter], values: dict[str, Any], construct: Callable[[], Any]
) -> Any:
    """Returns what `construct` makes of `values`, with these values in its fields.

    A field keeps what the constructor has put there if that has the same encoding, such as a
    Counter made of a dict. The constructor may also have changed a value in place.

    The values of an entry may break their annotations. Raises TypeError if a setter keeps one from
    being restored.
    """
    sent = {
        name: fields[name].encode_leniently(value)
        for name, value in values.items()
        if type(value) not in _IMMUTABLE
    }
    # Decoding a value again would run the constructors within it again, and so on at each level.
    spare = values | {
        name: values[name].copy() for name in sent if isinstance(values[name], _CONTAINERS)
    }
    instance = construct()
    has_run_setter = False
    for name, value in values.items():
        now, field = getattr(instance, name, _MISSING), fields[name]
        if now is value and name not in sent:
            continue
        data = sent.get(name) or field.encode_leniently(value)
        if _encoding(field, now) != data:
            intact = _encoding(field, spare[name]) == data
            original = spare[name] if intact else field.decode_leniently(data)
            object.__setattr__(instance, name, original)
            has_run_setter |= _has_setter(type(instance), name)
    for name, value in values.items() if has_run_setter else ():  # it may change any field
        data = sent.get(name) or fields[name].encode_leniently(value)
        _require_unchanged(instance, name, fields[name], data)
    return instance


def _require_unchanged(instance: object, name: str, field: Converter, data: bytes) -> None:
    """Equal sets may have different encodings, and a NaN does not equal its copy. A setter that
    converts units may round a float."""
    now = getattr(instance, name, _MISSING)
    if _encoding(field, now) == data:
        return
    sent = field.decode_leniently(data)
    is_rounded = type(now) is type(sent) is float and math.isclose(now, sent)
    if not ((now == sent) is True or is_rounded or _is_computed(type(instance), name, sent)):
        raise TypeError(
            f"a setter changes {type(instance).__name__}.{name} each time that it arrives. Declare "
            "the attribute that holds the value as the field, instead of the property"
        )


def _is_computed(kind: type, name: str, value: object) -> bool:
    """Whether the field's setter keeps nothing, as for an age that follows from a date."""
    blank: object = object.__new__(kind)
    try:
        object.__setattr__(blank, name, value)
    except Exception:  # the setter needs the other fields
        return False
    return object.__getstate__(blank) is None


def _has_setter(kind: type, name: str) -> bool:
    for base in kind.__mro__:  # `inspect.getattr_static` takes longer than a small call
        if name in vars(base):
            found = type(vars(base)[name])
            return found is not MemberDescriptorType and hasattr(found, "__set__")
    return False


@lru_cache(maxsize=256)  # once for each class
def warn_of_constructor(kind: str, error: str) -> None:
    _log.warning(
        "the constructor of %s raises %s for the present fields of an entry. The entry keeps its "
        "fields, but lacks what the constructor would have set after that",
        kind,
        error,
    )


def _encoding(field: Converter, value: object) -> bytes | None:
    try:
        return field.encode_leniently(value)
    except (TypeError, ValueError):
        return None


def named_tuple(kind: Any, compile: Compile) -> Converter:
    hints, defaults = get_type_hints(kind), getattr(kind, "_field_defaults", {})
    fields = {name: compile(name, hints.get(name, Any)) for name in kind._fields}

    def build(values: dict[str, Any]) -> object:
        if len(values) < len(fields):  # only the constructor knows all defaults
            values = dict(zip(fields, kind(**values), strict=True)) | values
        return tuple.__new__(kind, map(values.__getitem__, fields))

    has_own_new = "_fields" not in vars(kind)
    return Record(kind, fields, () if has_own_new else fields.keys() - defaults.keys(), build)


def typed_dict(kind: Any, compile: Compile) -> Converter:
    fields = {name: compile(name, hint) for name, hint in get_type_hints(kind).items()}
    # `__required_keys__` does not see a `NotRequired` in an annotation that is a string.
    hints = get_type_hints(kind, include_extras=True)
    required = [name for name in kind.__required_keys__ if not _is_not_required(hints[name])]
    return TypedDict(kind, fields, required, None)


def _is_not_required(hint: Any) -> bool:
    while qualifier(hint) not in (None, "NotRequired"):
        hint = hint.__args__[0]
    return qualifier(hint) is not None


def dataclass(kind: Any, compile: Compile, private: bool) -> Converter:
    hints, declared = get_type_hints(kind), dataclasses.fields(kind)
    fields = {each.name: compile(each.name, hints[each.name]) for each in declared}
    keywords = _keywords(kind)
    defaults = _defaults(kind)

    def blank(values: dict[str, Any]) -> Any:
        instance = object.__new__(kind)
        missing = {name: make() for name, make in defaults.items() if name not in values}
        for name, value in missing.items():
            object.__setattr__(instance, name, value)
        return instance

    def construct(values: dict[str, Any]) -> object:
        if keywords is None:
            return blank(values)
        arguments = {keywords[name]: value for name, value in values.items() if name in keywords}
        try:
            return kind(**arguments)
        except Exception as error:
            if not private or fields.keys() - values.keys() - defaults.keys():
                raise
            warn_of_constructor(kind.__name__, type(error).__name__)
        instance = blank(values)
        with suppress(Exception):  # keeps what the constructor makes before it raises
            instance.__init__(**arguments)
        return instance

    def build(values: dict[str, Any]) -> object:
        instance = keeping_fields(fields, values, lambda: construct(values))
        for each in declared if private and len(values) < len(fields) else ():
            if each.name not in values:
                constant = getattr(each.default, "default", each.default)  # as in pydantic's Field
                note_default(getattr(instance, each.name, None), constant)
        return instance

    def inspect_attributes(value: object, notes: Notes) -> None:
        attributes = getattr(value, "__dict__", {})
        for name in attributes.keys() - known:
            # What is no data, such as a lock, is taken to be made anew by the constructor.
            if keywords is None or type(attributes[name]) in _DATA:
                notes.lose(f"{kind.__name__}.{name} is not a field, and is not sent")

    known = {"__orig_class__", *fields, *_cached_properties(kind)}
    has_dict = hasattr(kind, "__getattr__") or any("__dict__" in vars(it) for it in kind.__mro__)
    if keywords is None:
        required = fields.keys() - defaults.keys()
    else:
        needed = _needed_parameters(kind) if _has_generated_init(kind) else set()
        required = {name for name, keyword in keywords.items() if keyword in needed}
    return Record(
        kind,
        fields,
        required,
        build,
        direct=_only_sets_fields(kind),
        inspect=inspect_attributes if has_dict and (private or keywords is None) else None,
        known=known,
    )


def _keywords(kind: Any) -> dict[str, str] | None:
    """The keyword by which the constructor takes each field. None if the fields are not enough to
    call it, as with an `InitVar` that has no default."""
    keywords = {each.name: each.name for each in dataclasses.fields(kind) if each.init}
    if hasattr(kind, "__pydantic_fields__"):
        by_alias = getattr(kind, "__pydantic_config__", {}).get("validate_by_alias", True)
        for name, field in kind.__pydantic_fields__.items():
            alias = field.validation_alias if by_alias else None
            aliases = [each for each in getattr(alias, "choices", [alias]) if type(each) is str]
            if name in keywords and aliases:
                keywords[name] = aliases[0]
            elif field.is_required() and (alias or (field.init_var and name not in keywords)):
                return None
        return keywords
    try:
        inspect.signature(kind.__init__).bind(None, **keywords)
    except TypeError:
        return None
    return keywords


def _needed_parameters(kind: Any) -> set[str]:
    parameters = inspect.signature(kind.__init__).parameters
    return {name for name, each in parameters.items() if each.default is each.empty}


def _defaults(kind: Any) -> dict[str, Callable[[], object]]:
    """What makes the default of each field that has one."""
    defaults: dict[str, Callable[..., object]] = {}
    for each in dataclasses.fields(kind):
        if (info := getattr(kind, "__pydantic_fields__", {}).get(each.name)) is not None:
            if not info.is_required():
                defaults[each.name] = lambda info=info: info.get_default(call_default_factory=True)
        elif each.default_factory is not _MISSING:
            defaults[each.name] = each.default_factory
        elif each.default is not _MISSING:
            defaults[each.name] = lambda each=each: each.default
    return defaults


def _cached_properties(kind: type) -> list[str]:
    attributes = [item for base in kind.__mro__ for item in vars(base).items()]
    return [name for name, each in attributes if isinstance(each, cached_property)]


def _has_generated_init(kind: Any) -> bool:
    code = getattr(kind.__init__, "__code__", None)
    return code is not None and code.co_qualname.startswith("__create_fn__.")


def _only_sets_fields(kind: Any) -> bool:
    """Whether making an instance runs none of the program's code."""
    return (
        _has_generated_init(kind)
        and type(kind).__call__ is type.__call__
        and kind.__new__ is object.__new__
        and kind.__getattribute__ is object.__getattribute__
        and (kind.__setattr__ is object.__setattr__ or kind.__dataclass_params__.frozen)
        and not any(hasattr(kind, name) for name in ("__post_init__", "__del__", "__getattr__"))
        and not any(_has_setter(kind, name) for name in kind.__dataclass_fields__)
    )
