"""The recipe "Model replicas", in virtual time."""

import asyncio
import time
from contextlib import aclosing, asynccontextmanager
from types import ModuleType

import pytest

import gossip
import gossip.sim
from tests.support.manual import block

PROMPT = " ".join(f"word{number}" for number in range(20))


@pytest.fixture(autouse=True)
def seeds(monkeypatch):
    monkeypatch.setenv("GOSSIP_SEEDS", "w0,w1")
    monkeypatch.setenv("GOSSIP_SEED_WAIT", "0")  # some stories start only one of them


def load():
    exec(block("docs/recipes/model-replicas.md", "model.function"), vars(page := ModuleType("p")))
    return page


async def start_replica(world, name):
    """Returns its host, and the list of the tokens that its model has made."""
    made = []

    async def program(name):
        page = load()
        run_model = page.run_model

        async def recording(prompt):
            async for token in run_model(prompt):
                made.append(token)
                yield token

        page.run_model = recording
        await page.serve()

    host = world.start(program, name)
    await asyncio.sleep(2)
    return host, made


@asynccontextmanager
async def caller():
    page = load()
    async with gossip.Node() as node, page.streams.run(node), page.model.run(node, serve=False):
        yield lambda: page.complete(node, PROMPT)
    assert not page.queues


async def read(tokens):
    return "".join([token async for token in tokens]).split()


@gossip.sim.test(seeds=1)
async def test_the_command_prints_the_answer(world, capsys):
    await start_replica(world, "w0")
    await load().ask("one token at a time")
    assert capsys.readouterr().out == "ONE TOKEN AT A TIME "


@gossip.sim.test(seeds=1)
async def test_tokens_come_as_they_are_made_until_the_caller_stops_reading(world):
    _, made = await start_replica(world, "w0")
    async with caller() as complete:
        began = time.monotonic()
        async with aclosing(complete()) as tokens:
            assert await anext(tokens) == "WORD0 "
            assert time.monotonic() - began < 0.3
        await asyncio.sleep(5)
    assert len(made) == 2


@gossip.sim.test(seeds=1)
async def test_a_full_replica_shares_a_prompt_and_its_stop_cuts_no_answer(world):
    replicas = [await start_replica(world, name) for name in ("w0", "w1")]
    async with caller() as complete:
        answers = asyncio.gather(*(read(complete()) for _ in range(6)))
        await asyncio.sleep(1)
        await world.stop(replicas[0][0])
        assert await answers == [PROMPT.upper().split()] * 6
    assert sorted(len(made) for _, made in replicas) == [40, 80]


@gossip.sim.test(seeds=1)
async def test_a_crash_raises_after_the_tokens_that_have_arrived(world):
    host, _ = await start_replica(world, "w0")
    async with caller() as complete:
        await anext(tokens := complete())
        world.kill(host)
        with pytest.raises(gossip.RequestError):
            await read(tokens)


@gossip.sim.test(seeds=1)
async def test_a_caller_that_crashes_stops_the_model_without_a_traceback(world, caplog):
    async def program(name):
        await load().ask(PROMPT)

    _, made = await start_replica(world, "w0")
    host = world.start(program, "caller")
    await world.until(lambda: made, step=0.1)
    world.kill(host)
    await asyncio.sleep(15)
    assert len(made) < 5
    assert "generate raised" not in caplog.text
