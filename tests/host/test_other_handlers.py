"""A node beside the signal handlers of a server, and of ddtrace."""

import signal
import subprocess
import sys

import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient

import gossip
from gossip.contrib.fastapi import lifespan
from tests.support.nodes import SECONDS_MAX

pytestmark = [pytest.mark.sockets(runs=1), pytest.mark.usefixtures("gossip_isolated")]

COMMON = """
import asyncio, multiprocessing, signal, sys, uvicorn, gossip

class Server(uvicorn.Server):
    def __init__(self, app, lifespan):
        super().__init__(uvicorn.Config(app, port=0, lifespan=lifespan, ws="none"))

    async def main_loop(self):
        signal.raise_signal(signal.SIGTERM)
        await super().main_loop()

class Node(gossip.Node):
    async def leave(self, **options):
        await super().leave(**options)
        print("left")
"""

# The handlers have the names and the closure of those of ddtrace 4.16. The package itself would
# load its plug-in, and its telemetry, into every test run.
DDTRACE = """
def own(*_):
    print("own handler")

__name__ = "ddtrace.internal.utils.signals"

def _raise_default(number, _):
    signal.signal(number, signal.SIG_DFL)
    signal.raise_signal(number)

def chain(old_signal):
    return lambda *arguments: (print("flushed"), old_signal(*arguments))

async def main():
    async with Node():
        await Server(lambda scope: None, "off").serve()
        print("goes on")

signal.signal(signal.SIGTERM, chain(chain(globals()[sys.argv[1]])))
asyncio.run(main())
"""

LIFESPAN = """
async def consume():
    async with Node(handle_signals=True):
        signal.raise_signal(signal.SIGTERM)
        await asyncio.Event().wait()
    print("child goes on")

async def app(scope, receive, send):
    child = multiprocessing.get_context("fork").Process(target=lambda: asyncio.run(consume()))
    child.start()
    child.join(10)
    child.kill()
    await receive()
    async with Node(handle_signals=True):
        await send({"type": "lifespan.startup.complete"})
        print((await receive())["type"])
    await send({"type": "lifespan.shutdown.complete"})

Server(app, "on").run()
"""


def run(program, *arguments):
    command = sys.executable, "-uc", COMMON + program, *arguments
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=3 * SECONDS_MAX)
    return done.stdout.splitlines(), done.returncode


def test_a_node_leaves_before_ddtrace_flushes_and_kills_the_process():
    assert run(DDTRACE, "_raise_default") == (["left", "flushed", "flushed"], -signal.SIGTERM)


@pytest.mark.slow
def test_a_node_stays_if_ddtrace_calls_a_handler_that_lets_the_program_go_on():
    assert run(DDTRACE, "own") == (["flushed", "flushed", "own handler", "goes on", "left"], 0)


def test_a_node_in_a_lifespan_leaves_the_signals_to_the_server_but_one_in_a_child_does_not():
    lines = ["left", "child goes on", "lifespan.shutdown", "left"]
    assert run(LIFESPAN) == (lines, -signal.SIGTERM)


def test_a_test_client_runs_a_lifespan_whose_node_would_handle_signals():
    app = FastAPI(lifespan=lifespan(lambda: gossip.Node(handle_signals=True)))
    with TestClient(app):
        assert app.state.gossip.alive()


async def test_a_script_that_enters_a_lifespan_without_a_server_gets_the_nodes_handler():
    before = signal.getsignal(signal.SIGTERM)
    async with lifespan(lambda: gossip.Node(handle_signals=True))(FastAPI()):
        assert signal.getsignal(signal.SIGTERM) != before
