"""The questions that an agent answers. What goes in and comes out is what JSON can say:
answers are what the commands of the same names print with `--format json`.
"""

from __future__ import annotations

import asyncio
import json
import time
from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable, Mapping
from inspect import Parameter, isawaitable, signature
from typing import Any, TypeAlias

import gossip
from gossip._plain import plain
from gossip.catalog.kv import KEY, KV, agreed_on, check_entry, coded, decoded
from gossip.catalog.records import Instance
from gossip.consensus.kv import MAP_BYTES_MAX, Step
from gossip.desk.calls.answers import explained, overview
from gossip.desk.desk import Desk
from gossip.desk.findings import diagnose
from gossip.desk.paths import examine
from gossip.desk.reports import row_of
from gossip.desk.why import as_json, investigate, is_alive, obstacle, seen


async def members(desk: Desk) -> Any:
    """All members."""
    return {"members": [row_of(seen(desk.node, each)) for each in desk.node.members()]}


async def why(desk: Desk, name: str) -> Any:
    """What happened to a member, and what is probably wrong."""
    found = await investigate(desk.node, name)
    lost = obstacle(await examine(desk, [name])) if is_alive(found) else ""
    return as_json(name, found, time.time(), lost)


async def doctor(desk: Desk, name: str = "") -> Any:
    """What is wrong with the node or its ways to others, or to one member."""
    found = await examine(desk, [name] if name else [])
    return {**found.as_dict(), "findings": [each.as_dict() for each in diagnose(found)]}


async def services(desk: Desk, name: str = "") -> Any:
    """All instances, or those of one service."""
    desk.check_joined()
    catalog = desk.catalogue.look()
    names = [name] if name else catalog.services()
    return {"services": [_instance(each) for name in names for each in catalog.find(name)]}


async def calls(desk: Desk) -> Any:
    """The rules, who has called the services of this agent, and what is not secure."""
    return overview(desk.known_calls)


async def why_call(desk: Desk, source: str, destination: str) -> Any:
    """Whether one service can call another, and what is in the way."""
    return explained(desk.known_calls, source, destination)


async def maintain(desk: Desk, id: str = "", enable: bool = True, reason: str = "") -> None:
    """Takes a service of this agent out of use, or all; without `enable` no more."""
    await desk.catalogue.maintain(id, enable=enable, reason=reason)


async def reload(desk: Desk) -> None:
    """Reads the files of the agent again."""
    if desk.reload is None:
        raise gossip.StateError("this agent has no configuration files to reload")
    if isawaitable(done := desk.reload()):
        await asyncio.shield(done)  # whoever asked may be gone before
    if not desk.reloaded:
        raise gossip.StateError("a file has a fault: see the log, or gossip validate")


async def get(desk: Desk, key: str, tree: bool = False) -> Any:
    """A key, or with `tree` all that begin so, as Consul exports them."""
    if desk.group is not None:
        rows, _ = await desk.group.kv.look(key, tree=tree)
        return [_exported(row.key, row.value, row.flags) for row in rows]
    shared = _shared(desk)
    record = None if tree else shared.record(KEY + key)
    records = shared.find(KEY + key) if tree else [] if record is None else [record]
    return [_exported(each.key.removeprefix(KEY), *decoded(each.value)) for each in records]


async def put(desk: Desk, key: str, value: str, flags: int = 0) -> None:
    """Writes a key. value: in base64."""
    data = b64decode(value, validate=True)
    if desk.group is not None:
        await desk.group.kv.carry_out([Step("set", key, data, flags)])
    else:
        KV(desk.node).put(key, data, flags)


async def check_put(desk: Desk, key: str, size: int) -> Any:
    """Refuses a key, with a value of `size` bytes, that the pool cannot store. Writes nothing.

    Returns the bytes that the key would add, and the bytes that are left. For a group these are the
    key's size and the size of an empty map.
    """
    check_entry(key, size, in_group=desk.group is not None)
    if desk.group is not None:
        return {"growth": len(key.encode()) + size, "room": MAP_BYTES_MAX}
    shared = desk.node.state.shared
    return {"growth": shared.growth(KEY + key, coded(bytes(size))) or 0, "room": shared.room}


async def delete(desk: Desk, key: str, tree: bool = False) -> None:
    """Deletes a key, or with `tree` all that begin so."""
    if desk.group is not None:
        await desk.group.kv.carry_out([Step("delete-tree" if tree else "delete", key)])
        return
    shared = _shared(desk)
    for name in [each.key for each in shared.find(KEY + key)] if tree else [KEY + key]:
        shared.pop(name, None)


Question: TypeAlias = Callable[..., Awaitable[Any]]

READING: Mapping[str, Question] = {
    "members": members,
    "why": why,
    "doctor": doctor,
    "services": services,
    "kv-get": get,
    "kv-check": check_put,
    "calls": calls,
    "why-call": why_call,
}
CHANGING: Mapping[str, Question] = {
    "maintain": maintain,
    "reload": reload,
    "kv-put": put,
    "kv-delete": delete,
}

ALL: Mapping[str, Question] = {**READING, **CHANGING}


def arguments_in(text: str | bytes) -> dict[str, Any]:
    """What a client sends with a question. Raises ArgumentError."""
    try:
        given = json.loads(text)
    except (ValueError, RecursionError):
        given = None
    if not isinstance(given, dict):
        raise gossip.ArgumentError("the body of the question is not a JSON object")
    return given


async def answer(
    desk: Desk, question: str, given: Mapping[str, Any], known: Mapping[str, Question] = ALL
) -> Any:
    """Raises ArgumentError, and what the question raises.

    given: its arguments; texts also stand for numbers and for true and false.
    """
    asked = known.get(question)
    if asked is None:
        text = f"this agent does not know the question {question[:100]!r}"
        raise gossip.ArgumentError(f"{text}; there are {', '.join(known)}")
    _, *wanted = signature(asked, eval_str=True).parameters.values()
    if strange := given.keys() - {each.name for each in wanted}:
        raise gossip.ArgumentError(f"{question} has no argument {min(strange)[:100]!r}")
    try:
        return await asked(desk, **{each.name: _read(each, given) for each in wanted})
    except ValueError as error:
        if isinstance(error, gossip.GossipError):
            raise
        raise gossip.ArgumentError(f"the question has a fault: {error}") from None


def _read(wanted: Parameter, given: Mapping[str, Any]) -> Any:
    value = given.get(wanted.name, wanted.default)
    if value is Parameter.empty:
        raise gossip.ArgumentError(f"{wanted.name} is missing")
    if isinstance(value, str) and wanted.annotation is not str:
        value = {"": True, "true": True, "false": False}.get(value, value)
        if wanted.annotation is int and isinstance(value, str) and value.isdecimal():
            value = int(value)
    if type(value) is not wanted.annotation:
        kind = {str: "a string", int: "a number", bool: "true or false"}[wanted.annotation]
        raise gossip.ArgumentError(f"{wanted.name} is {kind}, not {value!a}")
    return value


def _shared(desk: Desk) -> gossip.Shared:
    """The records of keys. Old ones beside those that others agree on would be worse than none."""
    desk.check_joined()
    if agreed_on(desk.node):
        text = "other agents agree on the keys of this pool: start this one with --raft, too"
        raise gossip.StateError(text)
    return desk.node.state.shared


def _instance(each: Instance) -> dict[str, Any]:
    return {
        "service": plain(each.name),
        "id": plain(each.id),
        "node": plain(each.node),
        "address": plain(each.address),
        "port": each.port,
        "status": str(each.status),
        "tags": plain(each.tags),
        "checks": [
            {
                "id": plain(check.id),
                "name": plain(check.name),
                "status": str(check.status),
                "output": plain(check.output),
                "notes": plain(check.notes),
            }
            for check in each.checks
        ],
    }


def _exported(key: str, value: bytes, flags: int) -> dict[str, Any]:
    """As `consul kv export` prints it."""
    return {"key": plain(key), "flags": flags, "value": b64encode(value).decode()}
