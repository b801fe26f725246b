"""The features of an app. Values are numbers, so that the time of a turn is the library's."""

from __future__ import annotations

import asyncio
import gc
import os
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import gossip
from bench.turns.stage import KEY, ON_A_LOOP, Stage, next_of, result, scene

CALLS = 1000


def _metric(stage: Stage, kind: str, metric: str) -> Any:
    [metrics] = stage.node.stats().apps[stage.name][kind].values()
    return metrics[metric]


async def _fill(stage: Stage, local: Any, value: object) -> None:
    """As many calls would take long."""
    for start in range(0, stage.size, 1000):
        with stage.meter.apart():
            local.update((f"/views/{n}", value) for n in range(start, start + 1000))
        await stage.sleep(0)


async def _deploy(stage: Stage, count: Callable[[], int], *, crash: bool = False) -> None:
    """A peer takes half of the keys, and gives them back. `count` returns this worker's part."""
    before = count()
    async with stage.step("a peer joins", rest=0.5):
        peer = await stage.peer()
        await stage.until(lambda: count() <= 0.7 * before)
    async with stage.step("it crashes" if crash else "it leaves", rest=0.3):
        await result(peer.crash() if crash else peer.leave())
        await stage.until(lambda: count() >= before)


def _counter(stage: Stage, **options: Any) -> tuple[Any, Any, Any]:
    views = gossip.Entries[str, int]()

    @stage.app.function(handover=views, serial=stage.is_blocking, **options)
    @stage.code
    def count(page: str) -> int:
        views[page] = views.get(page, 0) + 1
        return views[page]

    @stage.app.function(handover=views, serial=False)
    @stage.code
    def total() -> int:
        return len(views)

    return views.local, count, total


@scene(100_000)
async def calls(stage: Stage) -> None:
    """The size is that of the large values, in bytes."""

    @stage.app.function()
    @stage.code
    def echo(data: bytes) -> bytes:
        return data

    @stage.app.function()
    @stage.code
    def echo_rows(rows: list[dict[str, int]]) -> list[dict[str, int]]:
        return rows

    @stage.app.function()
    @stage.code
    def fail(key: str) -> None:
        raise ValueError(key)

    @stage.app.every(1)
    @stage.code
    def tidy() -> None: ...

    async def call_and_fail(key: str) -> None:
        with suppress(Exception):
            await result(fail.at_owner(key))

    async def call_back() -> None:
        await stage.cue()
        await stage.each_key(lambda key: echo.at_owner(key.encode()), 2 * CALLS, callers=32)

    await stage.start(call_back)
    async with stage.step("the first peer with TLS", rest=0.3):
        peer = await stage.peer()
    [other] = {each.name for each in stage.node.alive()} - {stage.node.name}
    async with stage.step("a second peer", rest=0.3):
        await stage.peer()
    async with stage.step("a job runs", rest=1):
        pass
    async with stage.step("small calls"):
        await stage.each_key(lambda key: echo.at_owner(key.encode()), CALLS)
    async with stage.step("32 callers in a peer"):
        peer.go()
        await peer.ready()
    async with stage.step("exceptions"):
        await stage.each_key(call_and_fail, 50, callers=1)
    async with stage.step("an unknown member"):
        with suppress(gossip.GossipError):
            await result(echo.at(f"{other}x", b""))
    async with stage.step("the key is rotated", rest=0.5):
        new_key = gossip.generate_key()
        await result(stage.node.keys.install(new_key))
        await result(stage.node.keys.use(new_key))
        await result(stage.node.keys.remove(KEY))
    data, rows = os.urandom(stage.size), [{"id": n, "cents": n} for n in range(stage.size // 21)]
    async with stage.step("large bytes"):
        await result(echo.at(other, data))
    async with stage.step("a large list of dicts"):
        await result(echo_rows.at(other, rows))
    await stage.stop()


@scene(25_000)
async def entries(stage: Stage) -> None:
    local, count, total = _counter(stage)
    await stage.start()
    await stage.leave_out_tls()
    await _fill(stage, local, 1)
    async with stage.step("calls"):
        await stage.each_key(count.at_owner, CALLS)
    async with stage.step("at_all"):
        await result(total.at_all())
    await _deploy(stage, local.__len__)
    await stage.peer()
    await stage.until(lambda: len(local) <= 0.7 * stage.size)
    await stage.stop("a stop beside a peer")


@scene(25_000)
async def expiry(stage: Stage) -> None:
    local, _, _ = _counter(stage, expire_after=2)
    await stage.start()
    await _fill(stage, local, 1)
    async with stage.step("all entries expire", rest=0.3):
        await stage.until(lambda: not local)
    await stage.stop()


async def _stored(stage: Stage) -> None:
    local, count, total = _counter(stage)

    async def write_all() -> None:
        if not os.environ.get("FILLED"):
            await stage.each_key(count.at_owner, stage.size, callers=200)

    await stage.start(write_all)
    await stage.leave_out_tls()  # that peer writes the entries
    os.environ["FILLED"] = "1"  # for the later peers
    await stage.until(lambda: len(local) == stage.size)
    async with stage.step("calls"):
        await stage.each_key(count.at_owner, CALLS)
    await stage.stop()
    await stage.start_node()
    await stage.enter(stage.app.run(stage.node))
    async with stage.step("the first load"):
        await stage.until(lambda: len(local) == stage.size)
    async with stage.step("at_all"):
        await result(total.at_all())
    await _deploy(stage, local.__len__, crash=True)
    await stage.running.aclose()


@scene(25_000)
async def sqlite(stage: Stage) -> None:
    stage.store = stage.store or stage.clean_up.enter_context(tempfile.TemporaryDirectory())
    await _stored(stage)


@scene(25_000)
async def postgres(stage: Stage) -> None:
    from tests.support.postgres import Postgres

    stage.store = stage.store or stage.clean_up.enter_context(Postgres()).socket_url
    await _stored(stage)


@scene(25_000)
async def timers(stage: Stage) -> None:
    holds = gossip.Entries[str, float]()

    @stage.app.function(handover=holds, serial=True, due=lambda until: until)
    @stage.code
    def release(seat: str) -> None:
        del holds[seat]

    @stage.app.function(handover=holds, serial=False)
    @stage.code
    def total() -> int:
        return len(holds)

    await stage.start()
    await stage.leave_out_tls()
    await _fill(stage, holds.local, time.time() + 3600)
    async with stage.step("a scan after at_all", rest=0.5 + stage.size / 100_000):
        await result(total.at_all())
    await _deploy(stage, holds.local.__len__)
    await _fill(stage, holds.local, time.time())
    async with stage.step("all are due"):
        await result(total.at_all())
        await stage.until(lambda: len(holds.local) <= stage.size - 5000)
    await stage.stop()


async def _tasks(stage: Stage, code: Any, running: set[str]) -> None:
    keys: list[str] = []
    stage.app.task(keys=lambda: keys, refresh=1)(code)
    all_keys = [f"sensor-{number}" for number in range(stage.size)]
    keys += all_keys if stage.seed else []
    await stage.start()
    await stage.leave_out_tls()
    async with stage.step("all begin"):
        keys += all_keys
        await stage.until(lambda: len(running) == stage.size)
    async with stage.step("the keys are read again", rest=1.2):
        pass
    await _deploy(stage, running.__len__)
    async with stage.step("a worker's report"):
        await stage.ask_for_report(KEY)
    await stage.stop()


@scene(1000, ON_A_LOOP)
async def tasks(stage: Stage) -> None:
    running: set[str] = set()

    async def poll(target: str) -> None:
        running.add(target)
        try:
            await asyncio.Future()
        finally:
            running.remove(target)

    await _tasks(stage, poll, running)


@scene(25, ("blocking",))
async def task_threads(stage: Stage) -> None:
    running: set[str] = set()

    def poll(target: str, stop: threading.Event) -> None:
        running.add(target)
        stop.wait()
        running.remove(target)

    await _tasks(stage, poll, running)


@scene(25_000)
async def cache(stage: Stage) -> None:
    ttl = 2 + stage.size / 10_000

    @stage.app.cache(ttl=3600, size=stage.size)
    @stage.code
    def prices(item: str) -> int:
        return 1000 + len(item)

    @stage.app.cache(ttl=ttl, size=stage.size)
    @stage.code
    def offers(item: str) -> int:
        return 1000 + len(item)

    def load(of: Any) -> Any:
        return stage.each_key(of.get, stage.size)

    await stage.start()
    async with stage.step("loads"):
        await load(prices)
    async with stage.step("drop"):
        await result(prices.drop("/views/1"))
    async with stage.step("clear", rest=0.5):
        await result(prices.clear())
    await load(offers)
    async with stage.step("the values expire", rest=ttl + 2.5):
        pass
    await load(prices)
    await stage.stop()


@scene(25_000)
async def limits(stage: Stage) -> None:
    logins = stage.app.limit("logins", 5, per=3600)
    await stage.start()
    await stage.leave_out_tls()
    async with stage.step("takes"):
        await stage.each_key(logins.take, stage.size)
    async with stage.step("a peer joins", rest=0.5 + stage.size / 100_000):
        peer = await stage.peer()
    async with stage.step("it leaves", rest=0.5):
        await peer.leave()
    await stage.stop()


@scene(2500)
async def presence(stage: Stage) -> None:
    """The peer has all entries, in one topic."""
    online = stage.app.presence("online")

    async def track_all() -> None:
        gc.disable()
        await stage.cue()
        await stage.each_key(
            lambda user: stage.running.enter_context(online.track("lobby", user, {"is": "here"})),
            stage.size,
        )

    await stage.start(track_all)
    peer = await stage.peer()
    async with stage.step("a peer's entries arrive"):
        peer.go()
        await stage.until(lambda: _metric(stage, "presence", "entries") == stage.size)
    async with stage.step("who"):
        online.who("lobby")
    async with stage.step("changes begins"):
        await next_of(online.changes("lobby"))
    async with stage.step("the peer crashes", rest=0.3):
        peer.crash()
        await stage.until(lambda: not _metric(stage, "presence", "entries"))
    await stage.stop()
