"""Names are looked up on threads that neither the program keeps busy nor its end waits for."""

from __future__ import annotations

import asyncio
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from gossip._io.thread_pool import DaemonThreadPool
from gossip.catalog import TCP
from gossip.rpc import Client, NoAgentError
from tests.support.nodes import SECONDS_MAX, node

pytestmark = pytest.mark.sockets


async def test_lookups_need_none_of_the_programs_threads_and_delay_no_end(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    known, looked = socket.getaddrinfo, []

    def look(host: str, *rest: Any, **more: Any) -> Any:
        if host == "localhost" and threading.current_thread() is not threading.main_thread():
            looked.append(threading.current_thread().daemon)
        return known(host, *rest, **more)

    monkeypatch.setattr(socket, "getaddrinfo", look)
    loop, done = asyncio.get_running_loop(), threading.Event()
    with ThreadPoolExecutor(1) as threads:
        loop.set_default_executor(threads)
        busy = loop.run_in_executor(None, done.wait)
        try:
            async with asyncio.timeout(SECONDS_MAX), node("a") as a:
                port = a.address.port
                async with node("b", seeds=[f"localhost:{port}"]) as b:
                    assert b.joined
                await TCP(f"localhost:{port}").look()
                with pytest.raises(NoAgentError, match="closed the connection"):
                    await Client(f"localhost:{port}").connect()
        finally:
            done.set()
            await busy
    assert looked == [True] * 3


async def test_calls_beyond_the_bound_wait_and_are_not_made_when_nobody_wants_them() -> None:
    threads, loop = DaemonThreadPool("a few", 2, skip_cancelled=True), asyncio.get_running_loop()
    go_on, made = threading.Event(), []

    def call(name: str) -> str:
        made.append(name)
        assert go_on.wait(SECONDS_MAX)
        return name

    first, second, third, fourth = (threads.run(loop, lambda n=n: call(n)) for n in "abcd")
    async with asyncio.timeout(SECONDS_MAX):
        while len(made) < 2:
            await asyncio.sleep(0)
        third.cancel()
        go_on.set()
        assert [await first, await second, await fourth] == ["a", "b", "d"]
    assert sorted(made) == ["a", "b", "d"]


async def test_a_series_of_calls_shares_a_thread_that_waits_for_them():
    loop, pool = asyncio.get_running_loop(), DaemonThreadPool("waits", 1, idle_seconds=1)
    used = set()
    async with asyncio.timeout(SECONDS_MAX):
        for _ in range(20):
            used.add(await pool.run(loop, threading.current_thread))
    assert len(used) == 1


async def test_no_call_is_lost_to_a_thread_that_is_about_to_end():
    loop, pool = asyncio.get_running_loop(), DaemonThreadPool("ends", 1, idle_seconds=0.00005)
    async with asyncio.timeout(SECONDS_MAX):
        for _ in range(300):
            thread = await pool.run(loop, threading.current_thread)
    thread.join(SECONDS_MAX)
    assert not thread.is_alive()


@pytest.mark.parametrize(
    ("raised", "seen"),
    [(SystemExit, SystemExit), (GeneratorExit, GeneratorExit), (StopIteration, RuntimeError)],
)
async def test_any_exception_reaches_the_future_and_the_thread_goes_on(raised, seen):
    def call():
        raise raised

    loop, pool = asyncio.get_running_loop(), DaemonThreadPool("test", 1)
    futures = pool.run(loop, call), pool.run(loop, int)
    async with asyncio.timeout(SECONDS_MAX):
        await asyncio.wait(futures)
    assert (type(futures[0].exception()), futures[1].result()) == (seen, 0)
