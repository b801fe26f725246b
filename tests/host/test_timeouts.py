"""The default times of a stop. tests/app/test_successors.py has those of an app."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._runtime.drivers import loop_thread
from tests.support.nodes import blocking_node


@gossip.sim.test(seeds=1)
async def test_the_end_of_a_block_gives_a_nodes_leave_15_seconds(world):
    async def program(name):
        async with gossip.Node(name, seeds=["a"], leave_propagate_delay=60.0):
            await asyncio.Event().wait()

    await world.run(program, "a")
    host = await world.run(program, "b")
    began = world.now
    await world.stop(host)
    assert world.now - began == pytest.approx(15, abs=0.1)
    assert gossip.Memberlist().config.leave_timeout == 5


@pytest.mark.sockets(runs=1)
def test_the_exit_gives_a_blocking_node_10_seconds(monkeypatch):
    waits = []
    with blocking_node("a") as node, monkeypatch.context() as patch:
        end = node._portal.end
        patch.setattr(loop_thread, "_portals", [node._portal])
        patch.setattr(node._portal, "end", lambda seconds: waits.append(seconds) or end(seconds))
        loop_thread._end_all()
    assert waits == [10]
