"""What a service asks its node for each request, compared with a dictionary lookup."""

from __future__ import annotations

import asyncio
import threading
import time
import timeit
from collections.abc import Callable
from typing import Any

import gossip
from bench.support.figures import Figures
from gossip._core import encode_message
from gossip._serf.tags import encode_tags
from gossip.catalog import Services, blocking

MEMBERS, INSTANCES, RECORDS = 1000, 20, 100
TAGS = ({"role": "web"}, {"role": "db"})


def alive(number: int) -> bytes:
    body = {
        "Incarnation": 1,
        "Node": f"node-{number}".encode(),
        "Addr": bytes([10, 0, *number.to_bytes(2)]),
        "Port": 7946,
        "Meta": encode_tags(TAGS[number % 2]),
        "Vsn": bytes([1, 5, 5, 2, 5, 5]),
    }
    return encode_message("alive", body)


def ratio(look: Callable[[], object], known: dict[str, Any]) -> float:
    """The cost of `look` divided by that of a dictionary lookup. The two alternate, because the
    CPU's clock speed varies. The best round of each counts, since other programs only add time."""
    ours, least = [], []
    for _ in range(20):
        ours.append(timeit.timeit(look, number=200))
        least.append(timeit.timeit(lambda: known.get("a"), number=200))
    return min(ours) / min(least)


async def costs() -> dict[str, float]:
    """Each cost relative to a dictionary lookup. Half of the members have the role, and no member
    changes."""
    settings: dict[str, Any] = {"tags": TAGS[0], "state": True, "driver": "asyncio"}
    async with gossip.Node("a", bind="127.0.0.1:0", **settings) as node, Services(node) as services:
        for number in range(INSTANCES):
            await services.register("web", id=str(number))
        for number in range(RECORDS):
            node.state[f"key/{number}"] = b"value"
        core = node._driver.core  # type: ignore[union-attr]
        for number in range(1, MEMBERS):
            core.receive([(alive(number), bytes([127, 0, 0, 1]), 7946)], time.monotonic_ns())
        assert len(node.alive(role="web")) == MEMBERS // 2
        assert len(services.find("web", passing=True)) == INSTANCES
        assert len(node.state.find("key/")) == RECORDS
        ring = gossip.Ring(node, where={})
        assert len(ring.members()) == MEMBERS
        known = {"a": node}
        looks: dict[str, Callable[[], object]] = {
            "look_alive": lambda: node.alive(role="web"),
            "look_member": lambda: node.member("node-7"),
            "look_services": lambda: services.find("web", passing=True),
            "look_pick": lambda: services.pick("web", near=True),
            "look_records": lambda: node.state.find("key/"),
            "look_record": lambda: node.state["key/7"],
            "look_owner": lambda: ring.owner("user:42"),
        }
        return {name: ratio(look, known) for name, look in looks.items()}


def test_a_look_costs_what_one_into_a_dictionary_does(compare: Any, figures: Figures) -> None:
    found: list[dict[str, float]] = []

    def measure() -> float:
        found.append(asyncio.run(costs()))
        return found[-1]["look_alive"]

    compare(measure)
    for name in found[0]:
        figures.put(name, min(run[name] for run in found))


def p99(look: Callable[[], object]) -> float:
    taken = []
    for _ in range(1000):
        begun = time.perf_counter_ns()
        look()
        taken.append(time.perf_counter_ns() - begun)
    return sorted(taken)[-10]


def test_busy_threads_delay_no_look_at_services(compare: Any, figures: Figures) -> None:
    over = False

    def burn() -> None:
        while not over:
            sum(range(1000))

    busy = [threading.Thread(target=burn) for _ in range(4)]
    with (
        gossip.blocking.Node("a", bind="127.0.0.1:0", state=True) as node,
        blocking.Services(node) as services,
    ):
        for number in range(INSTANCES):
            services.register("web", id=str(number))
        for thread in busy:
            thread.start()
        try:
            find, alive = compare(
                lambda: p99(lambda: services.find("web", passing=True)), lambda: p99(node.alive)
            )
        finally:
            over = True
    figures.put("look_beside", find / alive)
