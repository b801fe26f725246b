"""How long a stopping worker of gunicorn goes on accepting connections."""

import asyncio
import socket
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

import gossip.sim
from gossip._host import backlog


@pytest.mark.parametrize(
    ("waiting", "request_seconds", "arrivals_per_request", "expected"),
    [
        pytest.param(0, 1, 0, 0, id="idle"),
        pytest.param(8, 1, 0, 8, id="a backlog that shrinks"),
        pytest.param(2, 5, 0, 10, id="slow requests"),
        pytest.param(6, 1, 0.25, 7, id="health checks meanwhile"),
        pytest.param(100, 1, 0, 15, id="half of graceful_timeout"),
        pytest.param(2, 0.1, 1, 0.3, id="steady load"),
        pytest.param(100, 0.1, 1, 3, id="steady overload"),
    ],
)
@gossip.sim.test(seeds=1)
async def test_a_worker_waits_only_for_the_connections_that_came_in_time(
    world, monkeypatch, waiting, request_seconds, arrivals_per_request, expected
):
    def length(_):
        worker.nr = int((world.now - began) / request_seconds)
        return waiting - worker.nr + int(worker.nr * arrivals_per_request)

    worker = SimpleNamespace(nr=0, sockets=[], cfg=SimpleNamespace(graceful_timeout=30))
    monkeypatch.setattr(backlog, "_length", length)
    began = world.now
    await asyncio.wait_for(backlog.wait_until_accepted(worker), 60)
    assert world.now - began == pytest.approx(expected, abs=0.1)


@pytest.mark.sockets(runs=1)
def test_the_kernel_tells_the_length_of_a_backlog():
    with socket.create_server(("127.0.0.1", 0)) as listener, ExitStack() as clients:
        for length in range(4):
            assert backlog._length([listener]) == length
            clients.enter_context(socket.create_connection(listener.getsockname()))


@pytest.mark.sockets(runs=1)
def test_the_kernel_tells_the_length_of_the_backlog_of_a_unix_socket():
    with socket.create_server("", family=socket.AF_UNIX) as listener, ExitStack() as clients:
        for length in range(4):
            assert backlog._length([listener]) == length
            clients.enter_context(socket.socket(socket.AF_UNIX)).connect(listener.getsockname())
