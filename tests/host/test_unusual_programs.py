"""Stops in programs that subclass or fake a node, or that use another event loop."""

import asyncio
from contextlib import nullcontext
from contextvars import ContextVar

import anyio
import pytest
from fastapi import FastAPI

import gossip
from gossip.contrib.fastapi import lifespan
from tests.support.nodes import blocking_node

pytestmark = pytest.mark.sockets(runs=1)


def test_a_blocking_node_stops_under_trio_after_anyio_has_used_asyncio():
    async def program():
        with blocking_node("a") as node:
            return node.name

    anyio.run(anyio.lowlevel.checkpoint)
    assert anyio.run(program, backend="trio") == "a"


@pytest.mark.parametrize("factory", [None, lambda loop, work: asyncio.Task(work, loop=loop)])
def test_close_can_reset_a_context_variable_that_start_has_set(factory):
    current = ContextVar("current", default=None)

    class Node(gossip.Node):
        async def start(self):
            self.token = current.set(self)
            return await super().start()

        async def close(self):
            await super().close()
            current.reset(self.token)

    async def program():
        asyncio.get_running_loop().set_task_factory(factory)
        async with Node(bind="127.0.0.1:0") as node:
            assert current.get() is node
        assert current.get() is None

    asyncio.run(program())


@pytest.mark.parametrize("make", [object, gossip.Node])
async def test_a_lifespan_accepts_a_fake_node(make):
    app, fake = FastAPI(), make()
    async with lifespan(lambda: nullcontext(fake))(app):
        assert app.state.gossip is fake
