"""What goes wrong inside a node is reported as that node's own problem."""

import asyncio
import errno
import logging
import os
import sys
import tempfile

import pytest

import gossip
import gossip.sim
from gossip._io.tasks import report_outcome, spawn
from gossip._tls import pool_tls

once = gossip.sim.test(seeds=1)


async def idle(name, settings):
    async with gossip.Node(name, **settings):
        await asyncio.Event().wait()


def refuse(*_, **__):
    raise OSError(errno.EROFS, "Read-only file system")


@pytest.mark.parametrize(
    ("missing", "is_conda"),
    [
        ((tempfile, "NamedTemporaryFile"), False),
        ((tempfile, "NamedTemporaryFile"), True),
        ((os, "memfd_create"), False),
    ],
    ids=["folder", "folder, with conda-forge's Python", "memory"],
)
@once
async def test_a_key_needs_only_one_of_a_temporary_folder_and_a_file_in_memory(
    world, monkeypatch, missing, is_conda
):
    if missing[0] is tempfile and sys.platform != "linux":
        pytest.skip("only Linux has files in memory")
    if is_conda:
        monkeypatch.delattr(os, "memfd_create", raising=False)
    monkeypatch.setattr(*missing, refuse, raising=False)
    key = f"{missing[1]} {is_conda}".encode().ljust(32)  # contexts are cached by key
    settings = {"key": key, "topics": True}
    b = (await world.run(idle, "b", settings)).node
    async with (
        gossip.Node("a", **settings) as a,
        a.topic("news") as news,
    ):
        b.topic("news").publish(b"hello")
        assert await news.get(timeout=1) == (b"hello", "b")


@pytest.mark.parametrize("side", ["calls", "is called"])
@once
async def test_a_node_that_cannot_load_its_key_blames_itself(world, monkeypatch, caplog, side):
    context = pool_tls._context
    monkeypatch.setattr(
        pool_tls,
        "_context",
        lambda keys, purpose, server: (
            refuse() if server == (side == "is called") else context(keys, purpose, server)
        ),
    )
    settings, gaps = {"key": bytes(range(32)), "topics": True}, []
    b = (await world.run(idle, "b", settings)).node
    async with (
        gossip.Node("a", **settings) as a,
        a.topic("news", on_gap=lambda: gaps.append(world.now)),
    ):
        await asyncio.sleep(45)
        broken, sound = (a, b) if side == "calls" else (b, a)
        (problem,) = broken.problems()
        assert (problem.code, problem.where) == ("topics", "")
        assert [(each.code, each.where) for each in sound.problems()] == [("tcp", broken.name)]
        assert "cannot load its key" in problem.text
        assert "Read-only file system" in problem.text
    assert gaps
    lines = [each for each in caplog.records if each.levelno >= logging.WARNING]
    own = {each.getMessage() for each in lines if each.gossip_node == broken.name}
    assert own == {f"{broken.name}: {problem.text}"}


@once
async def test_a_background_task_that_raises_is_logged_and_counted_at_once(world):
    async def fail():
        raise KeyError("bug")

    loop, logged = asyncio.get_running_loop(), []
    loop.set_exception_handler(lambda _, context: logged.append(context["exception"]))
    async with gossip.Node("a") as node:
        kept = [node._driver.tasks.start(fail()), spawn(fail())]
        await asyncio.wait(kept)
        assert [type(each) for each in logged] == [KeyError, KeyError]
        (problem,) = node.problems()
        assert (problem.code, problem.times) == ("task", 2)
        assert ".fail of gossip-core has stopped: KeyError('bug')" in problem.text
        endless = node._driver.tasks.start(asyncio.Event().wait())
    await asyncio.wait([endless])
    assert endless.cancelled()
    assert len(logged) == 2


@pytest.mark.parametrize("is_owned", [True, False])
@once
async def test_a_dead_task_stays_a_problem_until_it_has_a_successor(world, monkeypatch, is_owned):
    async def redial(seconds):
        await asyncio.sleep(seconds)
        raise KeyError("bug")

    async def serve_one_call():
        report_outcome(asyncio.current_task())
        raise KeyError("bug")

    monkeypatch.setattr("gossip._io.limits.PROBLEM_SECONDS", 5)
    asyncio.get_running_loop().set_exception_handler(lambda *_: None)
    async with gossip.Node("a") as node:
        start = node._driver.tasks.start if is_owned else spawn
        await asyncio.wait([start(redial(0)), asyncio.create_task(serve_one_call())])
        await start(asyncio.sleep(10))
        (problem,) = node.problems()
        assert ".redial of gossip-core has stopped" in problem.text
        successor = start(redial(60))
        assert node.problems() == ()
        successor.cancel()
