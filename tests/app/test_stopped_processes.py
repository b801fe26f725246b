"""Real processes hand their entries over at the usual ways to stop, and end as they would without a
node."""

import shutil
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

import gossip
from gossip._app.limits import DRAIN_SECONDS
from tests.support.nodes import SECONDS_MAX, blocking_node

pytestmark = [pytest.mark.sockets, pytest.mark.slow]

PROGRAM = """
import asyncio, contextlib, signal, sys, uvicorn, gossip

way, seed = sys.argv[1:]
signal.signal(signal.SIGINT, signal.default_int_handler)
api = gossip.blocking if way.startswith("blocking") else gossip
site, views = api.App("site"), gossip.Entries[str, int]()
node = api.Node("old", bind="127.0.0.1:0", seeds=[seed], handle_signals="handled" in way)

@site.function(handover=views, serial=False)
def count(page: str) -> int:
    views[page] = views.get(page, 0) + 1
    return views[page]

@site.function(timeout=600)
async def hold() -> None:
    print("holding", flush=True)
    while not site_is_stopping():
        await asyncio.sleep(0.01)
    print("stopping", flush=True)
    await asyncio.to_thread(sys.stdin.readline) if "patient" in way else await asyncio.sleep(600)

def site_is_stopping():
    return getattr(site, "_twin", site)._features.run._stopping

class Server(uvicorn.Server):
    async def main_loop(self):
        print("serving", flush=True)
        if "first process" in way:
            signal.raise_signal(signal.SIGTERM)
        await super().main_loop()

if "embedded" in way:
    Server.capture_signals = lambda _: contextlib.nullcontext()

server = Server(uvicorn.Config(lambda *_: None, port=0, lifespan="off", log_level="error"))

async def serve():
    async with node, site.run(node):
        if "uvicorn" in way:
            await server.serve()
        else:
            print("serving", flush=True)
        if "first process" in way:
            print(await count.at_owner("last"))
        else:
            await asyncio.Event().wait()

if api is gossip:
    if way == "exit":
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))
    asyncio.run(serve())
else:
    with node, site.run(node):
        server.run() if "uvicorn" in way else print("serving", flush=True)
        sys.stdin.readline()
"""
PAGES = [f"page-{number}" for number in range(40)]


@pytest.fixture
def pair():
    """Starts the program, gives it entries, and returns it with the node that stays."""
    site, started = gossip.blocking.App("site"), []
    views = gossip.Entries[str, int]()

    @site.function(handover=views, serial=False)
    def count(page: str) -> int:
        views[page] = views.get(page, 0) + 1
        return views[page]

    @site.function(timeout=600)
    async def hold() -> None: ...

    def start(way):
        command = [sys.executable, "-c", PROGRAM, way, str(node.address)]
        old = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        started.append(old)
        assert old.stdout.readline() == b"serving\n"
        for page in PAGES:
            count.at_owner(page)
        assert len(views) < len(PAGES)
        return old

    def assert_has_left():
        assert views == dict.fromkeys(PAGES, 1)
        assert node.member("old").status == "left"

    with blocking_node("new") as node, site.run(node), ThreadPoolExecutor(1) as threads:
        try:
            yield SimpleNamespace(
                start=start,
                assert_has_left=assert_has_left,
                hold=lambda: threads.submit(hold.at, "old"),
            )
        finally:
            views.clear()
            for old in started:
                old.kill()
                old.communicate()


@pytest.mark.parametrize(
    ("way", "number", "code"),
    [
        ("uvicorn", signal.SIGTERM, -signal.SIGTERM),
        ("uvicorn", signal.SIGINT, -signal.SIGINT),
        ("uvicorn handled", signal.SIGTERM, 0),
        ("blocking uvicorn", signal.SIGTERM, -signal.SIGTERM),
        ("exit", signal.SIGTERM, 3),
    ],
)
def test_a_signal_ends_the_process_after_the_handover(pair, way, number, code):
    old = pair.start(way)
    old.send_signal(number)
    assert old.wait(SECONDS_MAX) == code
    pair.assert_has_left()


def test_sigterm_still_ends_a_process_whose_server_does_not_handle_signals(pair):
    old = pair.start("embedded uvicorn")
    old.terminate()
    assert old.wait(SECONDS_MAX) == -signal.SIGTERM


def test_the_first_process_of_a_container_can_use_its_app_after_the_server():
    as_first_process = ["unshare", "--pid", "--fork", "--kill-child"]
    if not shutil.which("unshare") or subprocess.call([*as_first_process, "true"]):
        pytest.skip("needs a PID namespace")
    with blocking_node("seed") as seed:
        program = [sys.executable, "-c", PROGRAM, "uvicorn as first process", str(seed.address)]
        printed = subprocess.check_output([*as_first_process, *program], timeout=SECONDS_MAX)
    assert printed == b"serving\n1\n"


@pytest.mark.parametrize(
    ("way", "number", "code"),
    [
        ("uvicorn", signal.SIGTERM, -signal.SIGTERM),
        ("asyncio", signal.SIGINT, -signal.SIGINT),
        ("blocking", signal.SIGINT, -signal.SIGINT),
        ("blocking handled", signal.SIGTERM, 0),
    ],
)
def test_a_second_signal_ends_a_stop_that_waits_for_a_call(pair, way, number, code):
    old = pair.start(way)
    pair.hold()
    assert old.stdout.readline() == b"holding\n"
    old.send_signal(number)
    assert old.stdout.readline() == b"stopping\n"
    old.send_signal(number)
    assert old.wait(DRAIN_SECONDS / 2) == code


def test_a_first_signal_lets_the_stop_of_a_blocking_app_go_on(pair):
    old = pair.start("blocking handled patient")
    call = pair.hold()
    assert old.stdout.readline() == b"holding\n"
    old.stdin.write(b"end the block\n")
    assert old.stdout.readline() == b"stopping\n"
    old.terminate()
    old.stdin.write(b"end the call\n")
    assert old.wait(SECONDS_MAX) == 0
    assert call.result() is None
    pair.assert_has_left()
