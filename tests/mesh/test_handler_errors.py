"""A handler's error is logged, unless its caller has broken the connection."""

from __future__ import annotations

import asyncio
import errno
import queue
import threading
from contextlib import closing, nullcontext, suppress

import pytest

from gossip.catalog.blocking import Services
from gossip.mesh import Mesh, blocking
from tests.mesh.helpers import logged
from tests.support.catalog_nodes import SECONDS_MAX
from tests.support.mesh_pool import KEY, allow_all, said, services
from tests.support.nodes import blocking_node

FAILED = "db: a call has failed"


@pytest.mark.parametrize(
    ("error", "closes"),
    [
        (ConnectionRefusedError, False),
        (ConnectionRefusedError, True),
        (ConnectionResetError, False),
        (TimeoutError, True),
        (ValueError, False),
    ],
)
async def test_an_error_of_a_handler_is_logged_once(error, closes, caplog):
    async def handle(_, writer):
        with closing(writer) if closes else nullcontext():
            raise error

    async with services("one", key=KEY) as found, Mesh(found, "db") as db:
        await db.serve(handle)
        with suppress(ConnectionError):
            await said(db.connect("db"), b"")
    assert logged(caplog, FAILED) == 1


@pytest.mark.parametrize("step", ["read", "write"])
async def test_a_caller_that_breaks_its_connection_is_no_error(step, caplog):
    ended = asyncio.Event()

    async def handle(reader, writer):
        try:
            while step == "write":
                writer.write(bytes(1 << 16))
                await writer.drain()
            await reader.read()
        except OSError:
            ended.set()
            raise

    async with services("one", key=KEY) as found, Mesh(found, "db") as db:
        await db.serve(handle)
        _, writer = await db.connect("db")
        writer.transport.abort()
        await ended.wait()
    assert not logged(caplog, FAILED)


@pytest.mark.parametrize(
    ("error", "is_logged"),
    [
        (ConnectionError("the caller has closed"), False),
        (ConnectionResetError("the caller has closed"), False),
        (ConnectionResetError(errno.ECONNRESET, "by the database"), True),
        (ConnectionRefusedError("by the database"), True),
    ],
)
async def test_a_handler_may_raise_a_connection_error_at_the_end_of_its_input(
    error, is_logged, caplog
):
    async def handle(reader, _):
        await reader.read()
        raise error

    async with services("one", key=KEY) as found, Mesh(found, "db") as db:
        await db.serve(handle)
        reader, writer = await db.connect("db")
        with closing(writer), suppress(ConnectionError):
            writer.write_eof()
            await reader.read()
    assert logged(caplog, FAILED) == is_logged


@pytest.mark.parametrize("cause", ["database", "caller"])
def test_a_blocking_handler_logs_a_connection_error_of_another_socket(cause, caplog):
    threads = queue.Queue()

    def handle(sock):
        threads.put(threading.current_thread())
        while cause == "caller":
            sock.sendall(bytes(1 << 16))
        raise ConnectionRefusedError

    with (
        blocking_node("a", state=True, key=KEY) as node,
        Services(allow_all(node)) as found,
        blocking.Mesh(found, "db") as db,
    ):
        db.serve(handle)
        with db.connect("db") as sock:
            sock.recv(1)
        (thread := threads.get(timeout=SECONDS_MAX)).join(SECONDS_MAX)
        assert not thread.is_alive()
    assert logged(caplog, FAILED) == (cause == "database")
