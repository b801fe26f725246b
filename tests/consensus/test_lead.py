"""Leads and requests without an engine: what is asked for, and what is refused."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace

import pytest

import gossip
from gossip.consensus import Group, LeadLost, Map, session
from gossip.consensus.engine_requests import Requests
from gossip.consensus.lead import Lead, Leads


class Background:
    """Begins work as a group does."""

    def __init__(self) -> None:
        self.tasks: list[asyncio.Task[object]] = []

    def __call__(self, work: Coroutine[object, object, object]) -> asyncio.Task[object]:
        self.tasks.append(asyncio.create_task(work))
        return self.tasks[-1]


async def get_session() -> SimpleNamespace:
    return SimpleNamespace(id="s", over=False)


SESSIONS = SimpleNamespace(get=get_session)


def turn(name: str, answer: Callable[[str], object]) -> object:
    """Waits for a turn at an engine that answers so."""
    background = Background()

    async def ask(op: str, **_: object) -> object:
        await asyncio.sleep(0)
        found = answer(op)
        if isinstance(found, Exception):
            raise found
        return found

    async def main() -> object:
        requests = SimpleNamespace(write=ask, watch=ask)
        leads = Leads(requests, SESSIONS, background, str)
        try:
            return await leads.wait_for_turn(name)
        finally:
            await asyncio.wait_for(asyncio.wait(background.tasks), 60.0)

    return asyncio.run(main())


def test_a_name_that_no_lead_can_have_is_refused_once() -> None:
    asked: list[str] = []

    def refuse(op: str) -> Exception:
        asked.append(op)
        return gossip.ArgumentError("a name has at most 1024 bytes")

    with pytest.raises(gossip.ArgumentError):
        turn("x" * 2000, refuse)
    assert asked == ["lock", "unlock"]


def test_a_lead_is_waited_for_without_a_leader_and_the_log_says_once_why(caplog) -> None:
    missing = gossip.TimeoutExpired("1 of 3 servers are there: a\n")
    locks = iter([missing, missing, {}])
    turns = iter([missing, {"fence": 0}, {"fence": 7}])

    def answer(op: str) -> object:
        return next({"lock": locks, "turn": turns}.get(op, iter([{}])))

    _, _, fence = turn("job", answer)
    assert fence == 7
    said = "still waiting for the lead of 'job': 1 of 3 servers are there: a\\n"
    assert caplog.messages == [said]


def test_who_waits_for_a_lead_hears_that_the_group_is_closed() -> None:
    def cancel(_: str) -> object:
        raise asyncio.CancelledError

    with pytest.raises(gossip.ClosedError, match="the group is closed"):
        turn("job", cancel)


async def test_a_lead_given_up_while_it_was_asked_for_does_not_stay_in_the_queue() -> None:
    queue: list[int] = []
    background = Background()
    asked, arrives = asyncio.Event(), asyncio.Event()

    async def lock(ticket: int) -> object:
        asked.set()
        await arrives.wait()
        queue.append(ticket)
        return {}

    async def write(op: str, *, ticket: int, **_: object) -> object:
        if op == "lock":  # what was sent arrives, also if nobody waits for the answer
            return await asyncio.shield(background(lock(ticket)))
        return queue.remove(ticket) if ticket in queue else None

    leads = Leads(SimpleNamespace(write=write), SESSIONS, background, str)
    waiting = asyncio.create_task(leads.wait_for_turn("job"))
    await asked.wait()
    waiting.cancel()
    with suppress(asyncio.CancelledError):
        await waiting
    for _ in range(20):  # a release that does not wait for the place is over by then
        await asyncio.sleep(0)
    arrives.set()
    await asyncio.wait_for(asyncio.wait(background.tasks), 60.0)
    assert not queue


async def test_a_lead_is_lost_before_the_group_can_give_it_to_another(monkeypatch) -> None:
    """It may have heard a renewal when it was sent, however late its answer came."""
    time, sent = itertools.count(0.0, 0.25), []
    lost: asyncio.Future[float] = asyncio.get_running_loop().create_future()

    async def write(*_: object, **__: object) -> None:
        pass

    async def ask(*_: object) -> None:
        if sent:
            raise gossip.TimeoutExpired("no leader")
        sent.append(next(time))
        while next(time) < sent[0] + 5:
            pass

    monkeypatch.setattr(session, "now", lambda: next(time))
    monkeypatch.setattr(session, "RENEW_EVERY", 0.0)
    monkeypatch.setattr(session, "EXPIRY_POLL_SECONDS", 0.0)
    requests = SimpleNamespace(write=write, call=ask)
    await session.Session(requests, "a", lambda _: lost.set_result(next(time))).open()
    assert await lost < sent[0] + session.LIFE


async def test_an_expired_lead_is_not_held_before_the_loop_runs_or_after_a_late_renewal(
    monkeypatch,
):
    clock, renewing, answered = [0.0], asyncio.Event(), asyncio.Event()

    async def write(*_, **__):
        return {"fence": 1}

    async def renew(*_):
        renewing.set()
        await answered.wait()

    async def pause_while_leading():
        async with Lead(leads, "job", None) as lead:
            await renewing.wait()
            clock[0] = 6.9
            assert lead.held
            clock[0] = 7.0
            assert not lead.held
            answered.set()
            await asyncio.wait_for(asyncio.Future(), 10)

    monkeypatch.setattr(session, "now", lambda: clock[0])
    monkeypatch.setattr(session, "RENEW_EVERY", 0.0)
    monkeypatch.setattr(session, "EXPIRY_POLL_SECONDS", 0.01)
    requests = SimpleNamespace(write=write, call=renew)
    leads = Leads(requests, session.Sessions(requests, "a", str), Background(), str)
    with pytest.raises(LeadLost):
        await pause_while_leading()


async def test_a_job_does_not_begin_when_another_process_leads_meanwhile() -> None:
    begun: list[str] = []

    @asynccontextmanager
    async def lead(name: str) -> AsyncIterator[SimpleNamespace]:
        yield SimpleNamespace(name=name, fence=1)

    async def write(*_: object, fence: int = 2, **__: object) -> dict[str, int]:
        if fence < 2:
            raise LeadLost("another process leads")
        return {"version": 1}

    group = SimpleNamespace(
        lead=lead, map=Map(SimpleNamespace(write=write)), _node=SimpleNamespace(name="a")
    )
    with pytest.raises(LeadLost):
        await Group.once(group, "tonight", lambda: begun.append("tonight"))
    assert not begun


def test_a_job_that_cannot_be_called_is_refused_before_it_is_marked_as_begun() -> None:
    with pytest.raises(gossip.ArgumentError, match=r"give `job`, not `job\(\)`"):
        asyncio.run(Group.once(SimpleNamespace(), "tonight", None))


def test_names_that_would_become_the_same_are_refused() -> None:
    requests = Requests(SimpleNamespace())
    for field in ("key", "prefix", "lock"):
        with pytest.raises(gossip.ArgumentError, match="UTF-8"):
            asyncio.run(requests.call("get", {field: "job/\udc80"}))
