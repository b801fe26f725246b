"""What topics cost: for each message, for each listener, and at rest."""

from __future__ import annotations

import asyncio
import cProfile
import statistics
import sys
import time
from typing import Any

import gossip
from bench.peers import topic_pool
from bench.reports import topic_times
from bench.support import lab
from bench.support.figures import Figures
from gossip._core import encode_message


def test_messages_cost_about_as_much_as_bare_streams(benchmark: Any, figures: Figures) -> None:
    with lab.running(ours := lab.Node([sys.executable, "-P", topic_pool.__file__])):
        found = benchmark.pedantic(lambda: [ours.counters() for _ in range(9)], rounds=1)
    figures.put("topic_burst", statistics.median(it["burst"] / it["bare"] for it in found))
    figures.put(
        "topic_drain_each", statistics.median(it["drain_each"] / it["bare"] for it in found)
    )


def test_the_latency_beside_redis(benchmark: Any, figures: Figures) -> None:
    with topic_times.redis_server() as port:
        found = benchmark.pedantic(
            lambda: asyncio.run(topic_times.measure(port, 5, only_latency=True)), rounds=1
        )
    row = found["ms to the handler, 100 bytes"]
    figures.put("topic_latency", row["topics"] / row["Redis"])


async def cost_of_listeners(count: int) -> float:
    async with gossip.Node("a", bind="127.0.0.1:0", topics=True) as node:
        topics, begun = [node.topic("room") for _ in range(count)], time.process_time_ns()
        for topic in topics:
            await topic.__aenter__()
        for topic in topics:
            await topic.__aexit__()
        return time.process_time_ns() - begun


def test_each_listener_costs_the_same(compare: Any, figures: Figures) -> None:
    many, few = compare(
        lambda: asyncio.run(cost_of_listeners(10_000)), lambda: asyncio.run(cost_of_listeners(1000))
    )
    figures.put("topic_listeners", many / few)


async def calls_at_rest(members: int) -> int:
    """The members do not exist, so the node must not probe them."""
    mute: dict[str, Any] = {"gossip_nodes": 0, "probe_interval": 1000.0, "push_pull_interval": 0}
    node = gossip.Node("a", bind="127.0.0.1:0", topics=True, silence_timeout=0, **mute)
    driver = (await node.start())._require_started()
    for number in range(1, members):
        body = {"Incarnation": 1, "Node": f"node-{number}", "Port": node.address.port, "Meta": b""}
        body |= {"Addr": bytes([127, 1, *number.to_bytes(2)]), "Vsn": bytes([1, 5, 5, 2, 5, 5])}
        packet = encode_message("alive", body), bytes([127, 0, 0, 1]), node.address.port
        driver.core.receive([packet], time.monotonic_ns())
        driver.pump()
    while driver.core.waiting:
        await asyncio.sleep(0)
    await asyncio.sleep(0.1)
    assert len(node.alive()) == members
    with cProfile.Profile() as profile:
        await asyncio.sleep(2)
    await node.close()
    return sum(
        entry.callcount
        for entry in profile.getstats()
        if any(part in str(entry.code) for part in ("gossip/_link/", "gossip/_topics/"))
    )


def test_an_idle_node_does_no_work(benchmark: Any, figures: Figures) -> None:
    calls = benchmark.pedantic(lambda: asyncio.run(calls_at_rest(10_000)), rounds=1)
    figures.put("topic_idle", calls)
