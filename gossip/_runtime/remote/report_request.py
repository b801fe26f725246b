"""The request for a node's report about itself. `gossip app`, `gossip doctor` and the metrics route
send it over a stream, which needs the pool's key but no membership."""

from __future__ import annotations

import json
import math
import os
import socket
import time
from collections.abc import Iterable, Mapping
from dataclasses import astuple, dataclass, field, replace
from typing import Any, TypeAlias, TypeVar

from gossip._io.clock import monotonic
from gossip._serf.crash_log import Crash, Outcome
from gossip._version import version
from gossip.evidence import Problem
from gossip.members import Address, Member, Status, encode_name

T = TypeVar("T")

MARK = b"\xf9"
"""The first byte of the request and of the response. A JSON object follows."""

UPTIME_REQUEST = MARK + b'{"uptime": true}'
"""Asks only for the seconds since the node's start."""

FAILED_REPORTED_MAX = 32
"""The most failed members that a report lists for the node, and for each of its apps."""

Fields: TypeAlias = dict[str, Any]
"""Values by name, whose types are not validated."""


@dataclass(frozen=True, slots=True)
class AppReport:
    """One app in one node.

    Attributes:
        phase: `starting`, `serving`, `stopping`, or `client` with `serve=False`.
        unconnected: the live members that run the app, but have no session with this one.
        declared: the metrics and the description of each declaration, by kind and name.
        store: the state of the store; empty without one.
        uptime: for how many seconds the node has run the app.
    """

    phase: str
    unconnected: list[str]
    declared: dict[str, dict[str, Fields]]
    store: Fields
    uptime: float = 0.0


@dataclass(frozen=True, slots=True)
class Report:
    """What a node says about itself. `stats` is `Stats.as_dict()`. `clock` is its Unix time.
    `failed` lists the most recently failed members, each with the seconds since its failure.
    `synced` is whether the node has had the records of another machine.
    `stopped` has the digests of the apps that it has seen stop after a worker had failed.
    `crashes` is its crash log, or None if it keeps none; `app_names` has all that it knows."""

    host: str
    pid: int
    release: str
    problems: list[Problem]
    stats: Fields
    apps: dict[str, AppReport]
    clock: float = 0.0
    failed: list[tuple[Member, float]] = field(default_factory=list)
    synced: bool = False
    stopped: frozenset[str] = frozenset()
    crashes: list[Crash] | None = None
    app_names: list[str] = field(default_factory=list)


def encode_request(
    key: str | None = None, crashes: Iterable[Crash] = (), names: Iterable[str] = ()
) -> bytes:
    """key: one that the apps describe. The node first adds the dismissed crashes and the names of
    apps to its log."""
    return MARK + json.dumps({"key": key, **encode_crashes(crashes, names)}).encode()


def decode_request(data: bytes) -> tuple[str | None, list[Crash], list[str]]:
    """Raises ValueError."""
    try:
        request = _checked(json.loads(data.removeprefix(MARK)), dict)
        key = request.get("key")
        crashes, names = decode_crashes(request, monotonic())
    except (TypeError, OverflowError, RecursionError) as error:
        raise ValueError(str(error)) from None
    return None if key is None else _checked(key, str), crashes, names


def encode_crashes(crashes: Iterable[Crash], names: Iterable[str]) -> Fields:
    """The fields of a report, and of the agent's file. They have ages, as clocks differ."""
    now = monotonic()
    rows = [
        (
            *(it.app, it.name, str(it.address), it.incarnation, round(now - it.at, 3)),
            None if it.began is None else round(now - it.began, 3),
            *(it.has_ended, it.pid, int(it.outcome)),
        )
        for it in crashes
    ]
    return {"crashes": rows, "app_names": [*names]}


def decode_crashes(fields: Fields, now: float) -> tuple[list[Crash], list[str]]:
    """Returns the crashes, and the names of apps. now: when they were encoded."""

    def time_of(age: object) -> float:
        return now - min(abs(number(age) or 0.0), time.time())

    crashes = [
        Crash(
            *(str(app), str(name), Address.parse(str(address)), int(incarnation), time_of(age)),
            began=None if began is None else time_of(began),
            has_ended=bool(has_ended),
            pid=None if pid is None else int(pid),
            outcome=Outcome(min(outcome, Outcome.SETTLED)),
        )
        for app, name, address, incarnation, age, began, has_ended, pid, outcome, *_ in fields.get(
            "crashes", ()
        )
    ]
    return crashes, [_name(each) for each in fields.get("app_names", ())]


def _name(value: object) -> str:
    """Raises ValueError for a text that has no digest."""
    encode_name(text := _checked(value, str))
    return text


def encode_uptime(seconds: float) -> bytes:
    return MARK + json.dumps({"uptime": seconds}).encode()


def decode_uptime(data: bytes) -> float:
    """Returns infinity if the response does not say."""
    try:
        seconds = number(json.loads(data.removeprefix(MARK))["uptime"])
    except (ValueError, TypeError, KeyError, RecursionError):
        seconds = None
    return math.inf if seconds is None else seconds


def encode_response(
    problems: Iterable[Problem], described: Mapping[str, object], members: Iterable[Member] = ()
) -> bytes:
    process = {"host": socket.gethostname(), "pid": os.getpid(), "release": version()}
    rows = [astuple(_without_values(each)) for each in problems]
    report = {**process, "clock": time.time(), "problems": rows, **described}
    return MARK + json.dumps(report | {"failed": _failed_rows(members)}, default=str).encode()


def last_failed(members: Iterable[Member]) -> list[Member]:
    """Those that a report lists."""
    failed = [each for each in members if each.status == "failed"]
    return sorted(failed, key=lambda each: each.since)[-FAILED_REPORTED_MAX:]


def _failed_rows(members: Iterable[Member]) -> list[tuple[object, ...]]:
    return [
        (each.name, str(each.address), each.meta.hex(), monotonic() - each.since, dict(each.tags))
        for each in last_failed(members)
    ]


def _without_values(problem: Problem) -> Problem:
    return replace(problem, text=problem.public_text or problem.text, public_text="")


def decode_response(data: bytes) -> Report:
    """Raises ValueError. Ignores the fields that later releases may add."""
    try:
        report = _checked(json.loads(data.removeprefix(MARK)), dict)
        problems = [decode_problem(row) for row in report["problems"]]
        stats = _checked(report["stats"], dict)
        apps = {
            name: _app(app, stats["apps"][name])
            for name, app in _checked(report["apps"], dict).items()
        }
        host, release = str(report["host"]), str(report["release"])
        clock = number(report["clock"]) or 0.0
        failed = [
            (_failed(name, address, meta, tags), min(abs(number(age) or 0.0), time.time()))
            for name, address, meta, age, tags, *_ in report["failed"]
        ]
        synced = _checked(report["synced"], bool)
        stopped = frozenset(map(str, report.get("stopped", ())))
        pid = int(report["pid"])
        crashes, names = decode_crashes(report, monotonic())
        return Report(
            *(host, pid, release, problems, stats, apps, clock, failed, synced, stopped),
            crashes=crashes if "crashes" in report else None,
            app_names=names,
        )
    except (TypeError, KeyError, OverflowError, RecursionError) as error:
        raise ValueError(repr(error)) from None


def decode_problem(row: Iterable[Any]) -> Problem:
    """Reads the fields of a problem in their order. The sender may have fewer fields, or more."""
    at, code, where, text, times, *more = row
    kinds: list[Any] = [str, lambda addresses: tuple(map(str, addresses)), str]
    added = [kind(value) for kind, value in zip(kinds, more, strict=False)]
    return Problem(float(at), str(code), str(where), str(text), int(times), *added)


def _app(app: Fields, metrics: object) -> AppReport:
    declared: dict[str, dict[str, Fields]] = {}
    for kinds in metrics, app["declared"]:
        for kind, names in _checked(kinds, dict).items():
            for name, fields in _checked(names, dict).items():
                declared.setdefault(kind, {}).setdefault(name, {}).update(_checked(fields, dict))
    unconnected = [*map(str, app["unconnected"])]
    store, uptime = _checked(app["store"], dict), number(app["uptime"]) or 0.0
    return AppReport(str(app["phase"]), unconnected, declared, store, uptime)


def _failed(name: object, address: object, meta: str, tags: object) -> Member:
    texts = {key: str(value) for key, value in _checked(tags, dict).items()}
    place = Address.parse(str(address))
    return Member(str(name), place, bytes.fromhex(meta), Status.FAILED, tags=texts)


def number(value: Any) -> float | None:
    """Returns a field of a report if it is a number of a sensible size."""
    return value if isinstance(value, int | float) and abs(value) < 1 << 64 else None


def _checked(value: object, kind: type[T]) -> T:
    if not isinstance(value, kind):
        raise ValueError(f"expected a {kind.__name__}, not a {type(value).__name__}")
    return value
