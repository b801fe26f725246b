"""`gossip watch` prints once, or runs its handler after each change."""

from __future__ import annotations

import asyncio
import json
import os
import signal
from base64 import b64decode
from contextlib import aclosing, suppress

import pytest
from click.testing import CliRunner

from gossip.cli.main import main
from gossip.cli.watch import _changes, _run_handler
from gossip.mesh.agent_client import AgentResponse
from gossip.servers.http import Server
from tests.support.agent_process import PATIENCE, PROGRAM
from tests.support.catalog_nodes import services
from tests.support.http_client import ask, server
from tests.support.waiting import nothing_happens, until

pytestmark = pytest.mark.sockets


def watch(*words):
    return CliRunner().invoke(main, ["watch", *words])


async def test_without_a_handler_the_result_is_printed_once(monkeypatch) -> None:
    monkeypatch.setattr("gossip.cli.watch.log_to_stderr", lambda: None)
    async with server("a") as a:

        async def printed(*words):
            done = await asyncio.to_thread(watch, "--http", a.url, *words)
            assert done.exit_code == 0, done.output
            return json.loads(done.stdout)

        assert [await printed(kind, "app/") for kind in ("key", "prefix")] == [None, []]
        await ask(a.address, "kv/app/a%3F%20b", b"1")
        await a.services.register("web", id="1", tags=["blue"])
        await a.services.register("web", id="2")
        key = await printed("key", "app/a? b")
        assert (key["Value"], await printed("prefix", "app/")) == ("MQ==", [key])
        [instance] = await printed("service", "web", "--tag", "blue", "--passing")
        assert instance["Service"]["ID"] == "1"
        assert await printed("services") == {"web": ["blue"]}


@pytest.mark.slow
async def test_a_handler_that_fails_still_sees_each_change_and_a_new_agent() -> None:
    async def seen():
        found = json.loads(await asyncio.wait_for(process.stdout.readline(), PATIENCE))
        index = int(await process.stdout.readline())
        assert found is None or index == found["ModifyIndex"]
        return found and b64decode(found["Value"])

    async with services("a") as own:
        a = await Server(own, "127.0.0.1:0").start()
        address = a.address
        process = await asyncio.create_subprocess_exec(
            *(*PROGRAM, "watch", "--http", a.url, "key", "color"),
            *("--", "sh", "-c", "cat; echo $CONSUL_INDEX; exit 7"),
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
        try:
            assert await seen() is None
            await ask(address, "kv/other", b"wakes the query, but changes nothing")
            await ask(address, "kv/color", b"blue")
            assert await seen() == b"blue"
            await a.close()
            warning = process.stderr.readuntil(b"keeping the last known data, and retrying")
            await asyncio.wait_for(warning, PATIENCE)
            a = await Server(own, str(address)).start()
            await ask(address, "kv/color", b"red")
            assert await seen() == b"red"
            await ask(address, "kv/color", method="DELETE")
            assert await seen() is None
        finally:
            process.terminate()
            _, errors = await process.communicate()
            await a.close()
    assert (process.returncode, b"sh failed with exit code 7" in errors) == (0, True)


async def test_a_stop_also_ends_the_children_of_a_running_handler(tmp_path, monkeypatch) -> None:
    def is_at_its_end():
        with suppress(BlockingIOError):
            return os.read(pipe, 1) == b""

    monkeypatch.setattr("gossip.cli.watch.has_terminal", lambda: False)
    monkeypatch.chdir(tmp_path)
    os.mkfifo("pipe")
    pipe, pid = os.open("pipe", os.O_RDONLY | os.O_NONBLOCK), tmp_path / "pid"
    # Its input comes only once the start is complete.
    script = "read input; exec 3>pipe; sleep 600 <&- & echo $! >new; mv new pid; wait"
    handler = asyncio.create_task(_run_handler(["sh", "-c", script], None, "1"))
    await until(pid.exists)
    try:
        assert not is_at_its_end()
        handler.cancel()
        await until(is_at_its_end)  # no process has the pipe open any longer
    except BaseException:
        os.kill(int(pid.read_text()), signal.SIGKILL)
        raise
    finally:
        os.close(pipe)
        await asyncio.wait([handler])


async def test_new_indexes_alone_do_not_run_the_handler() -> None:
    """An agent that has restarted sends them."""

    def instance(index, meta):
        service = {"Meta": {"ModifyIndex": meta}, "CreateIndex": index, "ModifyIndex": index}
        return AgentResponse([{"Service": service, "Checks": [{"ModifyIndex": index}]}], {})

    class Agent:
        async def watch(self, paths, wait):
            [self.answer] = paths.values()
            self.answer(instance(1, "a"))

    agent = Agent()
    async with aclosing(_changes(agent, "path", 0)) as changes:
        assert await anext(changes) == instance(1, "a")
        change = asyncio.ensure_future(anext(changes))
        agent.answer(instance(2, "a"))
        await nothing_happens(change, seconds=0.05)
        agent.answer(instance(3, "b"))
        assert await change == instance(3, "b")


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["key"], "say which key"),
        (["key", "a", "--passing"], "are for `gossip watch service`"),
        (["services", "--", "no such | program"], "there is no program"),
    ],
)
def test_wrong_usage_is_explained(words, said) -> None:
    done = watch(*words)
    assert (done.exit_code, said in done.output) == (2, True)
