"""What a program finds in a world: clocks, chance, its own end, and no way out."""

import asyncio
import ctypes.util
import os
import random
import secrets
import socket
import subprocess
import sys
import threading
import time
import uuid
from ctypes.util import find_library

import pytest

import gossip
import gossip.sim
from gossip.sim import NotSo, World
from tests.virtual import rough_run


async def ticks(name, log):
    try:
        while True:
            log.append(round(time.monotonic()))
            await asyncio.sleep(1)
    finally:
        log.append("finally")


@gossip.sim.test(seeds=1)
async def test_a_killed_program_runs_no_more_and_a_stopped_one_cleans_up(world):
    killed, stopped = [], []
    one, other = world.start(ticks, "a", killed), world.start(ticks, "b", stopped)
    await asyncio.sleep(2.5)
    world.kill(one)
    await world.stop(other)
    await asyncio.sleep(5)
    assert len(killed) == 3
    assert stopped == [*killed, "finally"]
    with pytest.raises(gossip.StateError, match="the program of a does not run"):
        world.kill(one)
    with pytest.raises(gossip.StateError, match="has started no node"):
        _ = one.node
    with pytest.raises(gossip.ArgumentError, match="use restart"):
        world.start(ticks, "a", [])


@gossip.sim.test(seeds=1)
async def test_a_stalled_program_goes_on_where_it_was(world):
    log = []
    host = world.start(ticks, "a", log)
    await asyncio.sleep(1.25)
    world.stall(host, 5)
    world.stall(host, 10)
    await asyncio.sleep(11.5)
    assert [at - log[0] for at in log] == [0, 1, 11, 12]


@gossip.sim.test(seeds=1)
async def test_the_tasks_of_a_program_end_with_it(world):
    log = []

    async def brief(name):
        log.append(asyncio.create_task(ticks(name, log)))
        await asyncio.sleep(0.5)

    assert not (await world.run(brief, "a")).running
    assert log[-1] == "finally"


@gossip.sim.test(seeds=1)
async def test_each_host_has_its_name_and_its_wall_clock(world):
    found = {}

    async def look(name):
        found[socket.gethostname()] = time.time(), time.monotonic()

    world.start(look, "right")
    world.start(look, "wrong").clock = -300
    await asyncio.sleep(1)
    assert found["right"][0] - found["wrong"][0] == pytest.approx(300)
    assert found["right"][1] == found["wrong"][1]


@gossip.sim.test(seeds=1)
async def test_time_passes_for_a_loop_that_never_waits(world):
    while world.now < 0.003:
        await asyncio.sleep(0)


@gossip.sim.test(seeds=1)
async def test_the_real_machine_is_refused_with_a_sentence(world):
    loop = asyncio.get_running_loop()
    with socket.socket() as real:
        for call, words in [
            (threading.Thread(target=print).start, "a thread"),
            (lambda: subprocess.run(["true"], check=False), "another process"),
            (lambda: real.connect(("127.0.0.1", 9)), "a real socket"),
            (lambda: loop.add_reader(real, print), "a real socket or pipe"),
            (lambda: time.sleep(1), "time.sleep on the event loop"),
        ]:
            with pytest.raises(gossip.StateError, match=f"{words} cannot be used in virtual time"):
                call()


@pytest.mark.parametrize("imported", [False, True], ids=["in its module", "imported by name"])
def test_a_library_is_found_although_that_takes_a_process(imported):
    async def story(world):
        found = (find_library if imported else ctypes.util.find_library)("c")
        with pytest.raises(gossip.StateError, match="another process"):
            subprocess.run(["true"], check=False)
        return found

    assert World().play(story) == find_library("c")


def test_afterwards_the_machine_is_real_again():
    async def story(world):
        return time.time

    before = time.time, socket.socket.connect, os.urandom, random.getstate()
    kept = World().play(story)
    assert (time.time, socket.socket.connect, os.urandom, random.getstate()) == before
    assert kept() == pytest.approx(time.time(), abs=60)


def test_chance_follows_the_seed():
    async def draws(world):
        return (
            random.random(),
            os.urandom(8),
            secrets.token_hex(),
            uuid.uuid4(),
            random.Random().random(),
        )

    one, same, other = (World(seed).play(draws) for seed in (1, 1, 2))
    assert one == same
    assert not set(one) & set(other)


def test_an_error_of_a_program_ends_the_test_and_says_where_and_when():
    async def wrong(name):
        await asyncio.sleep(7)
        raise KeyError("gone")

    async def story(world):
        world.start(wrong, "db")
        await asyncio.sleep(100)

    with pytest.raises(KeyError) as caught:
        World(3).play(story)
    assert caught.value.__notes__ == [
        "in the program of db",
        "at 7.000 s of virtual time, with seed 3",
    ]


def test_an_error_that_asyncio_would_only_log_ends_the_test():
    async def story(world):
        asyncio.get_running_loop().call_later(1, {}.pop, "gone")
        await asyncio.sleep(2)

    with pytest.raises(KeyError, match="gone"):
        World().play(story)


def test_what_never_comes_fails_in_virtual_time():
    with pytest.raises(NotSo, match="not true within 60 s"):
        World().play(lambda world: world.until(lambda: asyncio.sleep(0, result=False)))
    with pytest.raises(NotSo, match="none was started by db"):
        World().play(lambda world: world.run(ticks, "db", []), within=50)
    with pytest.raises(NotSo, match="not true within 5 s"):
        World().play(lambda world: world.until(lambda: False, within=5))
    with pytest.raises(NotSo, match="did not end within 50 s"):
        World().play(lambda world: asyncio.Event().wait(), within=50)


@pytest.mark.slow
def test_a_seed_gives_the_same_run_in_every_process():
    def run(seed, hashes):
        program = [sys.executable, rough_run.__file__, str(seed)]
        return subprocess.check_output(program, env=os.environ | {"PYTHONHASHSEED": hashes})

    assert run(1, "1") == run(1, "2") != run(2, "1")


@pytest.mark.slow
def test_a_test_that_fails_names_its_seed_and_the_command_that_repeats_it(pytester):
    pytester.makepyfile(
        test_mine="""
        from gossip.sim import test

        class TestMine:
            @test(seeds=3)
            async def test_it(self, world, tmp_path):
                assert not list(tmp_path.iterdir())
                (tmp_path / "file").touch()
                assert world.seed % 2
        """
    )
    result = pytester.runpytest_subprocess("-p", "gossip.sim.plugin")
    result.assert_outcomes(passed=2, failed=1)
    test = "test_mine.py::TestMine::test_it[seed2]"
    assert f"seed 2; again with: pytest '{test}' --gossip-seed 2" in result.outlines
    again = pytester.runpytest_subprocess("-p", "gossip.sim.plugin", test, "--gossip-seed", "2")
    again.assert_outcomes(failed=1)


@pytest.mark.skipif(sys.version_info < (3, 12), reason="eager tasks are new in Python 3.12")
@gossip.sim.test(seeds=1)
async def test_an_app_runs_on_a_loop_with_eager_tasks(world):
    async def double(number: int) -> int:
        return 2 * number

    first, second = gossip.App("eager"), gossip.App("eager")
    first.function()(double)
    doubled = second.function()(double)
    loop = asyncio.get_running_loop()
    loop.set_task_factory(asyncio.eager_task_factory)
    async with gossip.Node("a") as a, first.run(a), gossip.Node("b") as b, second.run(b):
        assert await doubled.at_all(2) == {"a": 4, "b": 4}
        assert await doubled.at_owner(3) == 6
    assert loop.get_task_factory() is asyncio.eager_task_factory
