"""The reports that the web page can ask for, and how often each is read."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable
from typing import Any

from gossip import _internal
from gossip._admin import app_view, commands
from gossip._admin.connect.call_diagnosis import format_intention
from gossip._admin.why import ALIVE
from gossip._io.randomness import rng
from gossip._io.slices import Sliced
from gossip._io.tcp_probe import probe_tcp
from gossip._util.jsonable import to_jsonable
from gossip.servers.http.ui_readings import Reading, Report

DOCTOR_SECONDS, LARGE_DOCTOR_SECONDS, SMALL_POOL = 10.0, 60.0, 16
"""The doctor probes many members. So with more than `SMALL_POOL` live members, it runs only every
`LARGE_DOCTOR_SECONDS`, unless they have changed."""

LOSS_SECONDS = 2.0
"""A small pool is examined again after this time if a member is lost, a failed one is back, or a
worker may have replaced one."""

APPS_SECONDS, WORKERS_PER_SECOND = 2.0, 50
"""The workers are asked every `APPS_SECONDS`, or less often if there are too many for that rate."""

PROBED_MAX = 8
"""Number of members that an isolated agent connects to, to see whether its network works."""


def _every(seconds: float) -> Callable[[Reading], float]:
    return lambda _: seconds


async def _distances(reading: Reading) -> dict[str, float]:
    """The round-trip times that probes have measured, in milliseconds."""
    node, found = reading.admin.node, {}
    async for member in Sliced(node.alive()):
        distance = _internal.serf(node).measured_rtt(member.name)
        if distance is not None:
            found[to_jsonable(member.name)] = round(1000 * distance, 2)
    return found


def _live(reading: Reading) -> dict[str, int]:
    """A worker gets a new incarnation when it starts an app."""
    return {member.name: member.incarnation for member in reading.admin.node.alive()}


async def _doctor(reading: Reading) -> Any:
    members, memory = reading.admin.node.members(), reading.memory
    memory["members"] = _live(reading)
    memory["failed"] = {each.name for each in members if each.status == "failed"}
    result, answers = await app_view.checkup(reading.admin)
    reports = [each.report async for each in Sliced(answers) if each.report]
    memory["starts"] = any(app.phase == "starting" for it in reports for app in it.apps.values())
    old, memory["answers"] = [*memory.get("answers", ())], answers
    async for _ in Sliced(range(len(old))):
        old.pop()  # frees them one by one
    return result


def _doctor_pause(reading: Reading) -> float:
    memory, live, log = reading.memory, _live(reading), reading.admin.crashes
    before = memory.get("members", {})
    may_replace = (live != before or memory.get("starts")) and any(map(log.has_open, log.apps()))
    if len(before) > SMALL_POOL:
        is_steady = before.keys() == live.keys() and not may_replace
        return LARGE_DOCTOR_SECONDS if is_steady else DOCTOR_SECONDS
    is_steady = live.keys() >= before.keys() and live.keys().isdisjoint(memory.get("failed", ()))
    return DOCTOR_SECONDS if is_steady and not may_replace else min(DOCTOR_SECONDS, LOSS_SECONDS)


async def _reached(reading: Reading) -> bool:
    """Whether the machines of the other members answer: they refuse a connection if a process has
    ended, and accept it if one hangs."""
    node = reading.admin.node
    others = [each for each in node.members() if each.status != "left" and each.name != node.name]
    probed = rng.sample(others, min(len(others), PROBED_MAX))
    results = {*await asyncio.gather(*(probe_tcp(each.address) for each in probed))}
    return bool(results) and results <= {"refused", "connected"}


def _unescaped(shown: str, names: Iterable[str]) -> str:
    """The page has the bytes of a name that are not UTF-8 as escapes."""
    found = [name for name in names if to_jsonable(name) == shown]
    return found[0] if found and shown not in found else shown


async def _why(reading: Reading) -> Any:
    """The argument is a member's status with its time, a blank, and its name."""
    _, _, shown = reading.argument.partition(" ")
    name = _unescaped(shown, (member.name for member in reading.admin.node.members()))
    why = await commands.why(reading.admin, name)
    verdict = "" if why["verdict"] == ALIVE else why["verdict"]
    return {"story": why["story"], "verdict": to_jsonable(verdict), "suggests": why["suggests"]}


async def _calls(reading: Reading) -> Any:
    intentions = reading.admin.connect_manager.intentions.all()
    rules = [
        {"text": to_jsonable(format_intention(each)), "allowed": each.allowed}
        for each in intentions
    ]
    return await commands.calls(reading.admin) | {"rules": rules}


async def _keys(reading: Reading) -> list[str]:
    return [to_jsonable(key) for key in await commands.key_names(reading.admin)]


async def _value(reading: Reading) -> str | None:
    """The value of a key in base64, or None if there is no such key."""
    key = reading.argument
    if "\\x" in key:
        key = _unescaped(key, await commands.key_names(reading.admin))
    rows = await commands.get(reading.admin, key)
    return rows[0]["value"] if rows else None


async def _apps(reading: Reading) -> Any:
    at = time.time()
    apps = await app_view.apps(reading.admin, reading.memory)
    return {"at": at, "apps": apps, "has_met_apps": bool(reading.admin.crashes.names)}


def _apps_pause(reading: Reading) -> float:
    return max(APPS_SECONDS, len(reading.memory) / WORKERS_PER_SECOND)


REPORTS = {
    "apps": Report(_apps, _apps_pause),
    "calls": Report(_calls, _every(2.0)),
    "distances": Report(_distances, _every(5.0)),
    "doctor": Report(_doctor, _doctor_pause),
    # However many keys there are, listing them takes at most a tenth of the agent's time.
    "keys": Report(_keys, lambda it: max(0.5, 10 * it.took)),
    "member-apps": Report(lambda it: app_view.by_member(it.admin), _every(1.5)),
    "reached": Report(_reached, _every(5.0)),
    "value": Report(_value, _every(0.5)),
    "why": Report(_why, _every(DOCTOR_SECONDS)),
}
