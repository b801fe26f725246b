"""A gateway's calls share their lookups, and go on while an agent stalls."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from gossip.mesh import lookup_cache
from gossip.mesh.endpoints import STALE_SECONDS
from gossip.mesh.errors import AgentError
from tests.support.waiting import nothing_happens


class Agent:
    """Each request waits in `requests` until the test answers it."""

    def __init__(self):
        self.now = 0
        self.requests = asyncio.Queue()

    async def request(self, path):
        self.requests.put_nowait(response := asyncio.Future())
        return SimpleNamespace(body=await response)

    async def answer(self, body):
        (await self.requests.get()).set_result(body)


@asynccontextmanager
async def cached(monkeypatch, *, age, wait=3600):
    """Yields an agent whose response "old" is cached, and a function that starts a call."""
    agent = Agent()
    monkeypatch.setattr(lookup_cache, "monotonic", lambda: agent.now)
    monkeypatch.setattr(lookup_cache, "LOOKUP_SECONDS", wait)
    cache = lookup_cache.LookupCache(agent)
    await asyncio.gather(cache.get("path"), agent.answer("old"))
    agent.now += age
    yield agent, lambda **options: asyncio.create_task(cache.get("path", **options))
    await cache.close()
    assert not cache._lookups


async def test_a_burst_shares_one_lookup_even_if_its_first_call_gives_up(monkeypatch):
    async with cached(monkeypatch, age=2) as (agent, call):
        first, *others = [call() for _ in range(20)]
        request = await agent.requests.get()
        assert agent.requests.empty()
        first.cancel()
        request.set_result("new")
        assert {*await asyncio.gather(*others), await call()} == {"new"}


async def test_a_slow_lookup_serves_later_calls(monkeypatch):
    async with cached(monkeypatch, age=2, wait=0.01) as (agent, call):
        assert await call() == "old"
        await agent.answer("new")
        assert await call() == "new"


async def test_a_lookup_that_hangs_does_not_hide_a_new_response(monkeypatch):
    async with cached(monkeypatch, age=2, wait=0.01) as (agent, call):
        assert await call() == "old"
        await agent.requests.get()
        agent.now += 1
        monkeypatch.setattr(lookup_cache, "LOOKUP_SECONDS", 3600)
        later = call()
        await agent.answer("new")
        assert await later == "new"


async def test_the_lookups_of_one_call_share_their_time(monkeypatch):
    async with cached(monkeypatch, age=2, wait=3600) as (agent, call):
        assert await call(waiting_since=agent.now - 3600) == "old"


async def test_a_failed_lookup_gives_the_cached_response(monkeypatch):
    async with cached(monkeypatch, age=2) as (agent, call):
        waiting = call()
        (await agent.requests.get()).set_exception(AgentError("restarting"))
        assert await waiting == "old"


async def test_an_expired_response_is_not_used(monkeypatch):
    async with cached(monkeypatch, age=STALE_SECONDS + 1, wait=0.001) as (agent, call):
        await nothing_happens(waiting := call(), seconds=0.02)
        (await agent.requests.get()).set_exception(AgentError("restarting"))
        with pytest.raises(AgentError, match="restarting"):
            await waiting
