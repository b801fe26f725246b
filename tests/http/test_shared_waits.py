"""Equal blocking queries share a wait and a read, but none depends on another."""

import asyncio
from contextlib import asynccontextmanager

import pytest

import gossip
from gossip.servers.http import Server
from gossip.servers.http.shared_waits import SharedWaits
from tests.support.call_counts import python_calls
from tests.support.catalog_nodes import services
from tests.support.http_client import ask, server
from tests.support.waiting import until

from .fake_group import FakeGroup
from .raw_requests import get, talk


class Subject:
    """The test ends each wait and each read, by its future."""

    def __init__(self):
        self.shared, self.waits, self.reads = SharedWaits(), [], []

    async def _step(self, steps):
        steps.append(asyncio.Future())
        return await steps[-1]

    async def join(self, count):
        steps = lambda: self._step(self.waits), lambda: self._step(self.reads)
        clients = [asyncio.create_task(self.shared.join("a", *steps)) for _ in range(count)]
        await asyncio.sleep(0)
        return clients

    async def begin_read(self):
        count = len(self.reads)
        await until(lambda: not self.waits[-1].done())
        self.waits[-1].set_result(None)
        await until(lambda: len(self.reads) > count)


@pytest.mark.parametrize("outcome", ["old", OSError()])
async def test_those_who_come_during_a_read_share_the_next_one(outcome):
    subject = Subject()
    early = await subject.join(3)
    await subject.begin_read()
    late = await subject.join(3)
    first = subject.reads[0]
    first.set_result(outcome) if outcome == "old" else first.set_exception(outcome)
    assert await asyncio.gather(*early, return_exceptions=True) == [outcome] * 3
    await subject.begin_read()
    subject.reads[1].set_result("new")
    assert await asyncio.gather(*late) == ["new"] * 3
    assert (len(subject.reads), "a" in subject.shared) == (2, False)


@pytest.mark.parametrize("step", ["wait", "read"])
@pytest.mark.parametrize("turns", [0, 1, 2])  # the second leaves before or after it is chosen
async def test_the_others_go_on_if_the_first_two_leave(step, turns):
    subject = Subject()
    first, second, *others = await subject.join(4)
    if step == "read":
        await subject.begin_read()
    first.cancel()
    for _ in range(turns):
        await asyncio.sleep(0)
    second.cancel()
    await asyncio.wait([first, second])
    await subject.begin_read()
    subject.reads[-1].set_result("new")
    assert await asyncio.gather(*others) == ["new"] * 2
    assert "a" not in subject.shared


async def test_clients_that_have_left_take_no_memory():
    subject = Subject()
    first, *others = await subject.join(3)
    for each in others:
        each.cancel()
    await asyncio.wait(others)
    assert not subject.shared._running["a"]
    first.cancel()
    await asyncio.wait([first])
    assert subject.waits[0].cancelled()
    assert "a" not in subject.shared


def watchers(served):
    return sum(1 + len(each) for each in served.api._context.waits._running.values())


async def watch(served, path):
    """Returns the task of a request once it waits."""
    before = watchers(served)
    task = asyncio.create_task(ask(served.address, path))
    await until(lambda: watchers(served) > before or task.done())
    return task


async def test_a_watcher_that_shares_with_nobody_starts_no_task():
    async with server("a") as a, talk(a.address) as say:
        await say(get(a.address, "kv/a"))
        request = get(a.address, f"kv/a?index={(await ask(a.address, 'kv/a')).index}")
        with python_calls() as called:
            waiting = asyncio.create_task(say(request))
            await until(lambda: watchers(a))
        assert "_create_task" not in called
        await ask(a.address, "kv/a", b"1")
        await waiting


async def test_each_equal_watcher_has_its_own_wait_and_outlasts_the_first():
    async with server("a") as a:
        await ask(a.address, "kv/a", b"old")
        index = (await ask(a.address, "kv/a")).index
        _, gone = await asyncio.open_connection(*a.address)
        gone.write(get(a.address, f"kv/a?raw&index={index}"))
        await until(lambda: watchers(a))
        patient = await watch(a, f"kv/a?raw&index={index}&wait=5m")
        assert len(a.api._context.waits._running) == 1
        for query in f"index={index}&wait=1ms", f"index={index - 1}", f"index={index + 1000}":
            assert (await ask(a.address, f"kv/a?raw&{query}")).body == b"old"
        gone.close()
        await until(lambda: watchers(a) == 1)
        await ask(a.address, "kv/a", b"new")
        assert (await patient).body == b"new"


async def test_a_watcher_does_not_join_a_wait_that_has_missed_a_change(monkeypatch):
    async with server("a") as a:
        index = (await ask(a.address, "kv/a")).index
        monkeypatch.setattr(gossip.Shared, "changed", lambda *_, since: asyncio.Future())
        first = await watch(a, f"kv/a?raw&index={index}")
        await ask(a.address, "kv/a", b"new")
        second = await watch(a, f"kv/a?raw&index={index}")
        assert watchers(a) == 1
        assert (await second).body == b"new"
        a.api.close()
        await first


async def test_watchers_with_different_tokens_share_a_read_and_are_authorized_alone():
    async with services("a") as a, Server(a, "127.0.0.1:0", token="full") as served:
        served.set_tokens("full", "reading")
        index = (await ask(served.address, "kv/a?token=full")).index
        path = f"kv/a?raw&index={index}&token="
        waiting = [await watch(served, path + token) for token in ("reading", "full")]
        assert len(served.api._context.waits._running) == 1
        served.set_tokens("full", "another")
        await ask(served.address, "kv/a?token=full", b"new")
        assert [each.status for each in await asyncio.gather(*waiting)] == [403, 200]


class SlowGroup(FakeGroup):
    """The test answers each query that may wait, by its future in `queries`."""

    def __init__(self):
        super().__init__()
        self.queries = []

    async def watch(self, op, wait, **body):
        index = body["after"]
        if wait:
            self.queries.append(asyncio.Future())
            index = await self.queries[-1]
        return {"rows": [], "sessions": [], "index": index}

    async def answer(self, number, index):
        await until(lambda: len(self.queries) > number)
        self.queries[number].set_result(index)


@asynccontextmanager
async def with_raft():
    group = SlowGroup()
    async with services("a") as a, Server(a, "127.0.0.1:0", group=group) as served:
        yield served, group


@pytest.mark.parametrize("path", ["kv/app/?recurse&index=5", "session/list?index=5"])
async def test_with_raft_a_change_costs_two_queries_for_any_number_of_watchers(path):
    async with with_raft() as (a, group):
        waiting = [await watch(a, path) for _ in range(10)]
        await group.answer(0, 6)
        await group.answer(1, 7)
        assert [each.index for each in await asyncio.gather(*waiting)] == [6] + [7] * 9
        assert len(group.queries) == 2


async def test_with_raft_different_routes_share_nothing():
    async with with_raft() as (a, group):
        paths = "kv/a", "session/info/a", "session/node/a"
        waiting = [await watch(a, f"{path}?index=5") for path in paths]
        assert len(group.queries) == 3
        for number in range(3):
            await group.answer(number, 6)
        await asyncio.gather(*waiting)


async def test_with_raft_a_watcher_outlasts_the_engines_wait_and_has_its_own():
    async with with_raft() as (a, group):
        patient = await watch(a, "kv/a?index=5")
        assert (await ask(a.address, "kv/a?index=5&wait=1ms")).index == 5
        await group.answer(0, 5)
        await group.answer(1, 6)
        assert (await patient).index == 6


async def test_with_raft_a_watcher_does_not_wait_for_a_query_to_a_former_leader():
    async with with_raft() as (a, group):
        hanging = await watch(a, "kv/a?index=5")
        group.status.leader = "b"
        later = await watch(a, "kv/a?index=5")
        await group.answer(1, 6)
        assert (await later).index == 6
        await group.answer(0, 6)
        await hanging


async def test_without_a_leader_each_watcher_searches_once_however_short_its_wait_is():
    async with with_raft() as (a, group):
        group.status.leader = ""
        paths = [f"kv/a?index=5&wait={wait}" for wait in ("100ms", "5m", "5m")]
        waiting = [asyncio.create_task(ask(a.address, path)) for path in paths]
        await until(lambda: len(group.queries) == 3)
        group.status.leader = "a"
        await ask(a.address, "kv/b?index=5&wait=100ms")  # so the short wait is over
        for query in group.queries[:3]:
            query.set_exception(gossip.TimeoutExpired("no leader"))
        assert all("No cluster leader" in each.text for each in await asyncio.gather(*waiting))


async def test_with_raft_a_late_watcher_does_not_get_the_error_of_an_earlier_query():
    async with with_raft() as (a, group):
        early, late = [await watch(a, "kv/a?index=5") for _ in range(2)]
        group.queries[0].set_exception(gossip.TimeoutExpired("no leader"))
        assert (await early).status >= 500
        await group.answer(1, 6)
        assert (await late).index == 6
