"""A member runs exactly as many tasks in threads as docs/limits.md says."""

import asyncio
import threading

import pytest

import gossip.blocking
from tests.support.nodes import blocking_node
from tests.support.stated_limits import stated
from tests.support.waiting import until


@pytest.mark.sockets(runs=1)
@pytest.mark.slow
def test_the_most_keys_for_which_a_member_runs_a_task_in_threads():
    most, running = stated(", or {} in threads"), set()
    app = gossip.blocking.App("test")

    @app.task(keys=range(most + 1))
    def poll(key: int, stop: threading.Event) -> None:
        running.add(key)
        stop.wait()

    with blocking_node("a") as node, app.run(node):
        asyncio.run(until(lambda: len(running) >= most))
        asyncio.run(until(lambda: any(f"{most:,} keys" in each.text for each in node.problems())))
        assert len(running) == most
