"""Runs eight threads at once: on one node, on one simulation, and on a node each.

`test_many_threads.py` runs all three. `thread_races.py` runs the first two under ThreadSanitizer.
"""

from __future__ import annotations

import asyncio
import gc
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

import gossip
from gossip.catalog.blocking import Services
from gossip.sim import Simulation

from .nodes import SECONDS_MAX, blocking_node, serf_node

THREADS = 8
KEYS = bytes(16), bytes(range(16))


def at_once(work: Callable[[int], object]) -> None:
    """Calls `work` on each thread with its number, and raises what one of them raised."""
    together = threading.Barrier(THREADS)

    def begin(number: int) -> None:
        together.wait(SECONDS_MAX)
        work(number)

    with ThreadPoolExecutor(THREADS) as threads:
        list(threads.map(begin, range(THREADS)))


def look(node: gossip.Node | gossip.blocking.Node, ring: gossip.Ring[Any]) -> None:
    assert {"a", "b"} <= {member.name for member in node.members()}
    assert [member.name for member in node.alive(role="web")] == ["a"]
    assert node.member("b").name == "b"
    assert ring.owner("user:42").name == "a"
    assert node.stats().packets_received >= 0
    assert node.why("b").member.name == "b"
    node.problems()
    node.distance("b")


def use_one_node(rounds: int, aead: str = "auto") -> None:
    """Each thread reads what it has just written, while the others change everything else."""
    settings = {"state": True, "key": KEYS[0], "aead": aead}
    with (
        blocking_node("a", tags={"role": "web"}, **settings) as a,
        blocking_node("b", a, **settings) as b,
        Services(a) as services,
    ):
        a.wait_for(2, timeout=SECONDS_MAX)
        ring = gossip.Ring(a, where={"role": "web"})
        queries = a.events(gossip.QueryReceived, snapshot=False)

        def work(number: int) -> None:
            mine = f"t{number}"
            for turn in range(1, rounds + 1):
                value = b"%d" % turn
                a.state[mine] = value
                services.register(mine, port=turn)
                a.send_event(mine, value)
                a.broadcast(value, name=mine)
                a.keyring.add(KEYS[1])
                for _ in range(100):  # often enough for a thread to get copies of its own
                    assert a.state[mine] == value
                    assert services.pick(mine).port == turn
                    assert [each.port for each in services.find(mine)] == [turn]
                a.update_tags({mine: str(turn)})
                assert a.member("a").tags[mine] == str(turn)
                look(a, ring)
                asked = b.query("load", value, nodes=["a"], timeout=SECONDS_MAX)
                query = queries.get(timeout=SECONDS_MAX)  # perhaps that of another thread
                query.respond(query.payload)
                assert asked.responses() == {"a": value}

        at_once(work)


def close_amid_calls(rounds: int) -> None:
    """Threads call a node for asyncio, also where they must not, until one has it closed."""

    async def live() -> None:
        loop = asyncio.get_running_loop()
        a = await serf_node("a", tags={"role": "web"}, state=True, key=KEYS[0]).start()
        async with serf_node("b", a, key=KEYS[0]):
            await a.wait_for(2, timeout=SECONDS_MAX)
            ring = gossip.Ring(a, where={"role": "web"})
            calls = (
                lambda: look(a, ring),
                lambda: a.state.update(key=b"value"),
                lambda: a.state.find(),
                lambda: a.send_event("deploy"),
                lambda: a.keyring.add(KEYS[1]),
                lambda: a.query("load"),
                lambda: asyncio.run(a.ping("b")),
            )

            def work(number: int) -> None:
                for turn in range(rounds):
                    if (number, turn) == (0, rounds // 2):
                        asyncio.run_coroutine_threadsafe(a.close(), loop).result(SECONDS_MAX)
                    for call in calls:
                        with suppress(gossip.GossipError):
                            call()

            await asyncio.to_thread(at_once, work)

    asyncio.run(live())


def live_side_by_side(rounds: int) -> None:
    """Each thread starts and ends nodes of its own."""

    def work(number: int) -> None:
        for _ in range(rounds):
            with blocking_node(f"n{number}", key=KEYS[0]) as node:
                assert [member.name for member in node.members()] == [f"n{number}"]

    at_once(work)


def misuse_one_simulation(rounds: int) -> None:
    """A simulation is for one thread. Several may get any exception, but no crash."""
    cluster = Simulation(THREADS)
    cluster.start()
    cluster.wait_until(cluster.agreed)

    def advance(_: int) -> None:
        with suppress(ValueError):  # another thread has moved the time past this one's end
            cluster.advance(600)

    at_once(advance)  # nothing happens, so no thread leaves the engine

    def work(number: int) -> None:
        calls = (
            lambda: cluster.advance(1),
            lambda: cluster[number].update_meta(b"%f" % cluster.now),
            lambda: cluster[number - 1].members(),
            lambda: cluster.crash(number),
            lambda: cluster.restart(number, join=(number + 1) % THREADS),
            cluster.agreed,
            cluster.heal,
        )
        for _ in range(rounds):
            for call in calls:
                with suppress(Exception):
                    call()
        if number == 0:
            gc.collect()  # frees former cores on this thread, while others run theirs

    at_once(work)
