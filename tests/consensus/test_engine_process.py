"""How the engine's process is looked after: a program in its place says what an engine says."""

from __future__ import annotations

import asyncio
import errno
import json
import logging
import os
import socket
import subprocess
import sys

import pytest
import uvloop

import gossip
import gossip.consensus
from gossip.consensus import engine_process
from gossip.consensus.engine_client import EngineClient, EngineDisconnected
from tests.support.fake_engine import program
from tests.support.waiting import stall, until

PATIENCE = 60.0


def test_an_engine_starts_again_although_there_was_no_socket_for_it(tmp_path, monkeypatch) -> None:
    program(tmp_path, monkeypatch)
    pairs, failures = socket.socketpair, [OSError(errno.EMFILE, "Too many open files")]

    def scarce() -> tuple[socket.socket, socket.socket]:
        if started and failures:
            raise failures.pop()
        return pairs()

    started: list[dict[str, object]] = []
    again = asyncio.Event()

    async def begun(answer: dict[str, object]) -> None:
        if started:
            again.set()
        started.append(answer)

    async def main() -> None:
        monkeypatch.setattr(engine_process.socket, "socketpair", scarce)
        one = engine_process.Engine("a", dict, begun, lambda _: None, lambda: None)
        await one.start()
        async with asyncio.timeout(PATIENCE):
            dying = asyncio.create_task(one.call("die", {}))
            await again.wait()
            dying.cancel()
        await one.close()

    asyncio.run(main())
    assert not failures


def test_who_still_asks_when_the_group_is_closed_does_not_wait_for_ever(
    tmp_path, monkeypatch
) -> None:
    program(tmp_path, monkeypatch)

    async def begun(_: dict[str, object]) -> None:
        pass

    async def main() -> None:
        one = engine_process.Engine("a", dict, begun, lambda _: None, lambda: None)
        await one.start()
        waiting = asyncio.create_task(one.call("wait", {}))
        await one.call("go on", {})
        await one.close()
        async with asyncio.timeout(PATIENCE):
            for asked in (waiting, one.call("late", {})):
                with pytest.raises(gossip.ClosedError, match="the group is closed"):
                    await asked

    asyncio.run(main())


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
def test_all_who_ask_an_engine_that_has_just_died_learn_that_it_is_gone(run) -> None:
    async def ask(line: EngineClient, turns: int) -> None:
        for _ in range(turns):  # the line needs some turns of the loop to notice
            await asyncio.sleep(0)
        await line.call("get", {})

    async def main() -> list[object]:
        line, (ours, its) = EngineClient(print), socket.socketpair()
        await line.open(ours)
        asyncio.get_running_loop().call_soon(its.close)
        asked = (ask(line, turns) for turns in range(5))
        return await asyncio.gather(*asked, return_exceptions=True)

    assert [type(each) for each in run(main())] == [EngineDisconnected] * 5


async def test_a_caller_that_gives_up_cancels_its_request_and_no_other() -> None:
    client, (ours, theirs) = EngineClient(print), socket.socketpair()
    await client.open(ours)
    reader, writer = await asyncio.open_unix_connection(sock=theirs)

    async def next_frame() -> dict[str, object]:
        length = int.from_bytes(await reader.readexactly(4), "big")
        return json.loads(await reader.readexactly(length))

    stays, leaves = (asyncio.create_task(client.call("watch", {})) for _ in range(2))
    numbers = [(await next_frame())["n"] for _ in range(2)]
    leaves.cancel()
    async with asyncio.timeout(PATIENCE):
        assert await next_frame() == {"cancel": numbers[1]}
    await client.close()
    with pytest.raises(EngineDisconnected):
        await stays
    assert await reader.read() == b""
    writer.close()


def test_a_name_in_the_engines_log_makes_no_line_of_its_own(tmp_path, monkeypatch, caplog) -> None:
    program(tmp_path, monkeypatch)
    one = engine_process.Engine("a", dict, lambda _: None, lambda _: None, lambda: None)
    one._on_notification("log", {"level": "warn", "text": "cannot reach b\nERROR: all is lost"})
    assert caplog.messages == ["a: cannot reach b\\nERROR: all is lost"]


def test_a_tag_that_does_not_fit_is_no_secret(tmp_path, monkeypatch, caplog) -> None:
    program(tmp_path, monkeypatch)

    async def main() -> None:
        tags = {"a": "x" * 500}
        async with (
            gossip.Node("a", bind="127.0.0.1:0", tags=tags) as node,
            gossip.consensus.Group(node, directory=tmp_path),
            asyncio.timeout(PATIENCE),
        ):
            await until(lambda: caplog.records)

    with caplog.at_level(logging.ERROR, "gossip.consensus"):
        asyncio.run(main())
    assert "cannot find this engine" in caplog.text
    assert "exceeds limit of 512" in caplog.text


def test_a_leader_that_was_elected_while_the_loop_stood_still_is_one(tmp_path, monkeypatch) -> None:
    program(tmp_path, monkeypatch)
    state = {"group": "g", "leader": "a", "term": 1, "voters": ["a"], "missing": "", "process": 1}

    async def main() -> None:
        async with (
            gossip.Node("a", bind="127.0.0.1:0") as node,
            gossip.consensus.Group(node, directory=tmp_path) as group,
        ):
            waiting = asyncio.create_task(group.wait_for_leader(timeout=0.01))
            electing = asyncio.create_task(group._engine.call("elect", state))
            await asyncio.sleep(0)
            stall(0.1)
            assert (await waiting).leader == "a"
            await electing

    asyncio.run(main())


def test_background_work_that_fails_is_an_error_in_the_log(tmp_path, monkeypatch, caplog) -> None:
    program(tmp_path, monkeypatch)

    async def fail() -> None:
        raise engine_process.EngineResponseError("busy", "ask again later")

    async def main() -> None:
        async with (
            gossip.Node("a", bind="127.0.0.1:0") as node,
            gossip.consensus.Group(node, directory=tmp_path) as group,
        ):
            await asyncio.wait({group._background(fail())})

    asyncio.run(main())
    errors = [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]
    assert errors == ["a: a task of the group failed: EngineResponseError('ask again later')"]


BLOCKING_GROUP = """
import asyncio, os, sys, uvloop
import gossip.blocking
from gossip.consensus import blocking, engine_process

engine_process.find = lambda: f"{sys.argv[1]}/engine"
engine_process.EXIT_TIMEOUT = 20  # for a busy machine
if "uvloop" in sys.argv and sys.version_info < (3, 14):
    asyncio.set_event_loop_policy(uvloop.EventLoopPolicy())
with gossip.blocking.Node("a", bind="127.0.0.1:0") as node:
    with blocking.Group(node, directory=sys.argv[1]) as group:
        reading, writing = os.pipe()
        if "fork" in sys.argv and not os.fork():
            os.close(writing)
            os.read(reading, 1)  # until the parent exits
            os._exit(0)
    print(group._adapter.wait(None, group._async._engine._exit_reason))
"""


@pytest.mark.sockets
@pytest.mark.parametrize("form", ["fork", "uvloop"])
def test_an_engine_exits_by_itself_beside_a_forked_child_and_under_uvloops_policy(
    tmp_path, monkeypatch, form
):
    program(tmp_path, monkeypatch)
    command = [sys.executable, "-P", "-c", BLOCKING_GROUP, tmp_path, form]
    environment = os.environ | {"PYTHONPATH": os.path.dirname(gossip.__path__[0])}
    output = subprocess.check_output(command, env=environment, text=True, timeout=PATIENCE)
    assert output == "it ended with status 0\n"


@pytest.mark.parametrize(("lacks", "zone"), [(', "role": "server"', ""), ("", "a")])
def test_an_engine_without_roles_or_zones_is_refused_as_too_old(tmp_path, monkeypatch, lacks, zone):
    program(tmp_path, monkeypatch)
    script = tmp_path / "engine"
    script.write_text(script.read_text().replace(lacks, ""))

    async def main() -> None:
        async with gossip.Node("a", bind="127.0.0.1:0", zone=zone) as node:
            with pytest.raises(gossip.consensus.EngineError, match="too old: update gossip-raft"):
                await gossip.consensus.Group(node, directory=tmp_path, expect=1).start()

    asyncio.run(main())


@pytest.mark.parametrize(
    ("ending", "failure"),
    [("", ""), ("exit('no spare')", "no spare"), ("import signal; signal.pause()", "the Raft")],
)
async def test_a_leave_notes_why_the_vote_has_not_moved(tmp_path, monkeypatch, ending, failure):
    program(tmp_path, monkeypatch)
    with (tmp_path / "engine").open("a") as file:
        file.write(ending)
    if "pause" in ending:
        monkeypatch.setattr(engine_process, "HANDOVER_TIMEOUT", 0.01)

    async def begun(_):
        pass

    engine = engine_process.Engine("a", dict, begun, lambda _: None, lambda: None)
    await engine.start()
    await engine.close(leave=True)
    assert engine.handover_failure[:8] == failure


@pytest.mark.parametrize("steps", [1, 2, 3, 5, 8])
async def test_a_cancelled_close_ends_the_engine_and_its_requests(tmp_path, monkeypatch, steps):
    async def begun(_):
        pass

    program(tmp_path, monkeypatch)
    one = engine_process.Engine("a", dict, begun, lambda _: None, lambda: None)
    await one.start()
    closing = asyncio.create_task(one.close())
    for _ in range(steps):
        await asyncio.sleep(0)
    closing.cancel()
    async with asyncio.timeout(PATIENCE):
        await asyncio.wait([closing])
        await one._process.wait()
        with pytest.raises(gossip.ClosedError):
            await one.call("status", {})
        await one.close()
