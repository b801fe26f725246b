"""Finds the workers of apps, for the web page, `gossip doctor` and `gossip app`.

The members say who is alive. Who has crashed, and what became of that, is in the crash logs: the
caller's own, and those in the reports of other members.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from shlex import quote
from typing import Protocol

import gossip
from gossip._admin import limits
from gossip._admin.app_health import is_down
from gossip._admin.workers import Worker, app_digests, served_digests
from gossip._io.addresses import is_local
from gossip._io.slices import Sliced
from gossip._io.socket_owner import find_listening_process
from gossip._runtime.remote.remote_probe import is_agent
from gossip._runtime.remote.report_request import Report
from gossip._serf.crash_log import Crash, CrashLog, Outcome, crashes_of
from gossip._util.text import printable
from gossip.evidence import Problem
from gossip.members import Address, Member, Status


class Pool(Protocol):
    """A pool, as an agent or a command reaches it."""

    @property
    def log(self) -> CrashLog: ...
    def members(self) -> Sequence[Member]: ...
    def sends_reports(self, member: Member) -> bool: ...
    async def ask(self, members: Sequence[Member], seconds: float) -> list[Worker]: ...
    async def refresh(self) -> None:
        """Brings `members` up to date."""


@dataclass(slots=True)
class Roster:
    """The workers of all apps. An app is named by its digest.

    Attributes:
        asked: the live members that were asked, and the failed workers that are blocked.
        apps: the workers and clients of each app: the live ones, and those that it has lost.
        lost: the latest crash of each worker that an app has lost.
        replaced: the failed members whose crashes are history.
        problems: those of each app as a whole.
        log: the crashes that were judged.
    """

    asked: list[Worker] = field(default_factory=list)
    apps: dict[str, list[Worker]] = field(default_factory=dict)
    lost: dict[str, Crash] = field(default_factory=dict)
    replaced: set[str] = field(default_factory=set)
    problems: dict[str, list[Problem]] = field(default_factory=dict)
    log: CrashLog = field(default_factory=CrashLog)


def is_isolated(node: gossip.Node, log: CrashLog) -> bool:
    """A node whose other members were all replaced or dismissed misses no answer, whether or not it
    still lists them."""
    if not node.isolated:
        return False
    if log.has_lost_others or not log.apps() or any(map(log.has_open, log.apps())):
        return True
    others = (it for it in node.members() if it.status != "left" and it.name != node.name)
    return not all(_is_history(log, each) for each in others)


def _is_history(log: CrashLog, member: Member) -> bool:
    """Whether this is a failed worker whose crashes are all settled."""
    if member.status is not Status.FAILED or not (apps := served_digests(member)):
        return False
    crashes = [it for app in apps for it in log.of_worker(app, member.name)]
    crashes += log.unlogged(member, time.monotonic())
    return all(each.outcome is Outcome.SETTLED for each in crashes)


async def find_workers(
    pool: Pool,
    chosen: Sequence[Member] | None = None,
    *,
    only: str | None = None,
    seconds: float | None = None,
) -> Roster:
    """Asks the members, adds what they know to `pool.log`, and judges the result.

    Args:
        chosen: the members to ask in any case; None for all that run an app.
        only: the digest of the only app that matters.
    """
    seconds = seconds or limits.QUERY_SECONDS
    live = [it async for it in Sliced(pool.members()) if _is_live(it)]
    if chosen is None:
        chosen = [it async for it in Sliced(live) if _apps_among(app_digests(it), only)]
    names = {each.name for each in chosen}
    hanging = _may_hang(pool.log, live, only)
    asked, of_failed, _ = await asyncio.gather(
        pool.ask(chosen, seconds),
        pool.ask([*hanging.values()], seconds),
        ask_witnesses(pool, [each for each in live if each.name not in names]),
    )
    await learn(pool.log, asked)
    if any(each.error and not each.is_blocked for each in asked):
        await pool.refresh()  # in a deploy, a worker may have left meanwhile
    await _learn_failed_members(pool.log, pool.members())
    # What was learned may point to further workers: those that hang, and replacements.
    more = [it for name, it in _may_hang(pool.log, live, only).items() if name not in hanging]
    places = {(it.app, it.address.host) for it in unsettled(pool.log, only)}
    successors = [
        each
        async for each in Sliced(live)
        if each.name not in names
        and any((app, each.address.host) in places for app in served_digests(each))
    ]
    of_more, of_successors = await asyncio.gather(
        pool.ask(more, seconds), pool.ask(successors, seconds)
    )
    blocked = [each for each in (*of_failed, *of_more) if each.is_blocked]
    answers = [*asked, *of_successors, *blocked]
    answers = [await _with_pid(pool.log, each) async for each in Sliced(answers)]
    return await judge(pool.log, pool.members(), answers)


async def ask_witnesses(pool: Pool, live: Iterable[Member]) -> None:
    """Learns from a few members. Agents keep most, and among the others the oldest have seen most.
    A node's first incarnation is the time of its start."""
    agents, others = [], []
    async for each in Sliced(live):
        if is_agent(each) and pool.sends_reports(each):
            agents.append((not is_local(each.address.host), each.incarnation, each.name, each))
        elif pool.sends_reports(each):
            others.append((False, each.incarnation, each.name, each))
    most = limits.FAILED_QUERIES_MAX
    witnesses = [row[-1] for some in (agents, others) for row in sorted(some)[:most]]
    await learn(pool.log, await pool.ask(witnesses, limits.FAILED_QUERY_SECONDS))


async def learn(log: CrashLog, answers: Iterable[Worker]) -> None:
    async for each in Sliced(answers):
        if each.report is not None:
            log.note_pid(each.member.name, each.report.pid)
            log.add_names([*each.report.apps, *each.report.app_names])
            async for crash in Sliced(_crashes_in(each.report, each.asked_at)):
                log.add(crash)


def _crashes_in(report: Report, asked_at: float) -> Iterator[Crash]:
    """A member without a crash log still lists its failed workers."""
    yield from report.crashes or ()
    for member, age in report.failed if report.crashes is None else ():
        for crash in crashes_of(member, asked_at - age):
            is_outlived = crash.app in report.stopped
            yield crash._replace(outcome=Outcome.OUTLIVED) if is_outlived else crash


async def _learn_failed_members(log: CrashLog, members: Iterable[Member]) -> None:
    """A command has seen no event, and a node's events lag behind its members."""
    async for member in Sliced(each for each in members if each.status is Status.FAILED):
        for crash in log.unlogged(member, time.monotonic()):
            log.add(crash)


def _is_live(member: Member) -> bool:
    return member.status not in ("left", "failed")


def _apps_among(apps: Iterable[str], only: str | None) -> list[str]:
    return [each for each in apps if only in (None, each)]


def unsettled(log: CrashLog, only: str | None = None) -> list[Crash]:
    """The oldest first."""
    crashes = (it for app in _apps_among(log.apps(), only) for it in log.of_app(app))
    return sorted((it for it in crashes if it.outcome != Outcome.SETTLED), key=lambda it: it.at)


def _may_hang(log: CrashLog, live: Iterable[Member], only: str | None) -> dict[str, Member]:
    """The failed workers whose processes may still run. A machine that is gone costs each look a
    timeout, and its address may have a new owner."""
    crashes = [each for each in unsettled(log, only) if not each.has_ended]
    in_use = {each.address for each in live} if crashes else set()
    hosts, since = {each.host for each in in_use}, time.monotonic() - limits.HANGING_SECONDS
    crashes = [each for each in crashes if each.address not in in_use]
    crashes = [each for each in crashes if each.at > since or each.address.host in hosts]
    return {each.name: _as_member(each) for each in crashes[-limits.HANGING_MAX :]}


def _as_member(crash: Crash) -> Member:
    name, address, incarnation = crash.name, crash.address, crash.incarnation
    return Member(name, address, status=Status.FAILED, incarnation=incarnation, since=crash.at)


async def _with_pid(log: CrashLog, worker: Worker) -> Worker:
    """A worker that sends no report has the process of its last one, or the one at its port."""
    if worker.report or not worker.error:
        return worker
    pid = log.pid_of(worker.member.name) if _is_live(worker.member) else None
    pid = pid or await asyncio.to_thread(find_listening_process, worker.member.address)
    return replace(worker, pid=pid)


# The judgement.


async def judge(log: CrashLog, members: Sequence[Member], answers: Sequence[Worker]) -> Roster:
    """Asks nobody, so the answers may be those of an earlier `find_workers`. Settles the crashes
    that they show to be made good."""
    await _learn_failed_members(log, members)
    roster = Roster(log=log)
    by_name = {each.member.name: each for each in answers if _is_live(each.member)}
    blocked = {each.member.address: each for each in answers if each.is_blocked}
    async for member in Sliced(members):
        if _is_live(member):
            _add_live(roster, member, by_name.get(member.name))
    for app in log.apps():
        await _settle(log, app, roster.apps.get(app, ()), blocked)
        await _add_lost(roster, log, app, blocked)
    async for member in Sliced(each for each in members if each.status is Status.FAILED):
        if _is_history(log, member):
            roster.replaced.add(member.name)
    for app, workers in roster.apps.items():
        name = log.names.get(app)
        statuses = {each.status_in(app) async for each in Sliced(workers)}
        roster.problems[app] = [*_problems(name, statuses), *_crash_loops(name, log.of_app(app))]
    return roster


def _add_live(roster: Roster, member: Member, answer: Worker | None) -> None:
    has_changed = answer is not None and answer.member.incarnation < member.incarnation
    if answer is not None and has_changed and answer.apps != app_digests(member):
        answer = None
    if answer is not None and answer.report is None and member.status == "leaving":
        return
    worker = answer or Worker(member)
    if answer is not None:
        roster.asked.append(answer)
    for app in worker.apps:
        roster.apps.setdefault(app, []).append(worker)


async def _settle(
    log: CrashLog, app: str, live: Iterable[Worker], blocked: Mapping[Address, Worker]
) -> None:
    """A crash is made good if that worker answers again, or a newer one serves on its machine."""
    if all(each.outcome is Outcome.SETTLED for each in log.of_app(app)):
        return
    asked_at: dict[str, float] = {}
    starts: dict[str, list[float]] = {}
    async for each in Sliced(live):
        if (began := each.serves_since(app)) is not None:
            asked_at[each.member.name] = each.asked_at
            starts.setdefault(each.member.address.host, []).append(began)
    spent: set[float] = set()  # a worker that has replaced one was not early for the next crash
    async for crash in Sliced(log.of_app(app)):
        newer = [
            began
            for began in starts.get(crash.address.host, ())
            if crash.precedes(began) and (began > crash.at or began not in spent)
        ]
        if unspent := {*newer} - spent:
            spent.add(min(unspent))
        is_back = asked_at.get(crash.name, crash.at) > crash.at
        if is_back or (newer and _hanging(crash, blocked) is None):
            log.settle(crash)


def _hanging(crash: Crash, blocked: Mapping[Address, Worker]) -> Worker | None:
    found = None if crash.has_ended else blocked.get(crash.address)
    return found if found and found.member.name == crash.name else None


async def _add_lost(
    roster: Roster, log: CrashLog, app: str, blocked: Mapping[Address, Worker]
) -> None:
    """An app that is down keeps its failed workers, and one that runs does so for a while. One that
    was stopped has none."""
    by_name = {it.name: it for it in log.of_app(app) if it.outcome is not Outcome.SETTLED}
    live = roster.apps.get(app, ())
    runs = any(each.status_in(app) not in ("client", "starting") for each in live)
    was_stopped = not runs and all(it.outcome is not Outcome.OPEN for it in by_name.values())
    since = time.monotonic() - min(limits.FAILED_WARNS_SECONDS, log.reconnect_timeout)
    async for crash in Sliced(by_name.values()):
        hanging = _hanging(crash, blocked)
        if hanging is None and (was_stopped or (runs and crash.at < since)):
            continue
        worker = replace(hanging or Worker(_as_member(crash)), member=_as_member(crash))
        worker = replace(worker, pid=worker.pid or crash.pid, lost_by=app)
        if hanging is not None and crash.name not in roster.lost:
            roster.asked.append(worker)
        roster.lost[crash.name] = crash
        roster.apps.setdefault(app, []).append(worker)


def _called(name: str | None) -> str:
    return "the app" if name is None else f"app {printable(name)}"


def _problems(name: str | None, statuses: set[str]) -> Iterator[Problem]:
    if "failed" in statuses and is_down(statuses):
        command = f"gossip app {'NAME' if name is None else printable(quote(name))} --dismiss"
        text = f"{_called(name)} is down: no worker serves; if it is meant to be stopped: {command}"
        yield Problem(time.time(), "members", "", text)
    elif statuses == {"client"}:
        text = f"{_called(name)} has only clients, so no worker runs their calls"
        yield Problem(time.time(), "no-worker", "", text)


def _crash_loops(name: str | None, crashes: Iterable[Crash]) -> Iterator[Problem]:
    """Workers that are killed together count once."""
    rounds: dict[str, list[Crash]] = {}
    since = time.monotonic() - limits.CRASH_LOOP_SECONDS
    for each in crashes:
        if each.has_ended and each.at > since:
            earlier = rounds.setdefault(each.address.host, [])
            after = max(each.began or 0.0, each.at - limits.CRASH_APART_SECONDS)
            if not earlier or after > earlier[-1].at:
                earlier.append(each)
    for host, some in rounds.items():
        if len(some) >= limits.CRASH_LOOP_TIMES:
            text = (
                f"workers of {_called(name)} at {host} have crashed {len(some)} times within "
                f"{limits.CRASH_LOOP_SECONDS / 60:g} minutes, the last {printable(some[-1].name)}: "
                "see their server's log for timeouts, and the kernel's for lack of memory"
            )
            yield Problem(time.time(), "crashes", host, text, len(some))
