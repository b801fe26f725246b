"""The messages for members of 0.4.0, in virtual time: each worker takes the others for such
members. tests/interop has the real release."""

import asyncio
import time
from itertools import pairwise

import pytest

import gossip
import gossip.sim
from gossip._app.context import AppContext
from gossip._app.functions.executor import Executor
from gossip._app.functions.feature import Calls
from gossip._app.rate_limit.feature import RateLimits
from gossip._app.running import RunningApp
from tests.app.jobs import Job
from tests.app.pool import Pool, on
from tests.app.site import Site

HEADER = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


@pytest.fixture(autouse=True)
def kinds(monkeypatch):
    """The kinds of the messages that have arrived from other members."""
    on_hello, dispatch, kinds = RunningApp._on_hello, AppContext.dispatch, set()

    def without_protocol(self, peer, statuses: dict[str, object]) -> None:
        del statuses["protocol"], statuses["compares"]
        on_hello(self, peer, statuses)

    def record(self, peer, id, data):
        if peer is not self.local:
            kinds.add(gossip._app.values.codec.unpack(data)[0])
        dispatch(self, peer, id, data)

    monkeypatch.setattr(Executor, "on_request", lambda self, *request: record(self._app, *request))
    monkeypatch.setattr(RunningApp, "_on_hello", without_protocol)
    monkeypatch.setattr(AppContext, "dispatch", record)
    for feature in Calls, RateLimits:
        monkeypatch.setattr(feature, "status", lambda self: None)
    return kinds


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_deploy_keeps_its_promises_with_only_the_old_messages(world, kinds):
    site = Site(world)
    for old in (await site.start(3))[:2]:
        await (await site.replace(old))[1]
    await site.check_recovery()
    assert not site.failures
    assert kinds == {
        *("hello", "ping", "call", "function.entries", "limit.rows", "job.claim", "job.vote"),
        *(f"{kind}.owners" for kind in ("function", "limit", "job")),
    }


@gossip.sim.test(seeds=1)
async def test_a_job_runs_each_slot_once_while_all_workers_are_replaced(world):
    job = Job(world, 1)
    for old in await job.pool.add(2):
        await asyncio.sleep(2)
        await job.pool.add()
        await job.pool.stop(old)
    await job.next_run()
    assert {later - earlier for earlier, later in pairwise(job.slots)} == {1}
    assert job.slots[-1] == int(time.time())
    assert not job.problems()


def declare(app, worker):
    @app.function(raises=KeyError, concurrency=1, timeout=2)
    async def work(seconds: float) -> str | None:
        await asyncio.sleep(seconds)
        return {0: gossip.traceparent.get()}[seconds]

    worker.work_ = work


@gossip.sim.test(seeds=1)
async def test_an_old_caller_gets_only_the_responses_that_it_knows(world):
    a, _ = await Pool(world, declare).add(2)
    a.host.process.context.run(gossip.traceparent.set, HEADER)
    assert await on(a, a.work_.at("w1", 0)) == HEADER
    calls = [on(a, a.work_.at("w1", 1.9)) for _ in range(2)]
    with pytest.raises(gossip.UnavailableError, match="did not run: w1 waited too long for other"):
        await calls[1]
    with pytest.raises(gossip.RemoteError) as raised:
        await calls[0]
    assert (raised.value.type, raised.value.member) == ("KeyError", "w1")


@gossip.sim.test(seeds=1)
async def test_no_new_kind_can_be_declared_beside_an_old_member(world):
    a, _ = await Pool(world, declare).add(2)
    with pytest.raises(gossip.StateError, match=r"0\.4\.0 would not learn of it"):
        a.host.process.context.run(a.app.presence, "online")
    a.host.process.context.run(a.app.function(), lambda: None)


@gossip.sim.test(seeds=1)
async def test_a_take_without_an_answer_is_not_repeated_in_a_session(world, kinds):
    def declare(app, worker):
        worker.limit = app.limit("logins", 5, per=60, timeout=0.5)

    a, b = await Pool(world, declare).add(2)
    world.stall(b.host, 1)
    assert not (await on(a, a.limit.take())).sure
    await asyncio.sleep(1)
    assert "limit.message" not in kinds
