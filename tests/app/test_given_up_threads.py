"""A thread that its call has given up undoes no later change."""

import asyncio
import time
from contextlib import suppress
from functools import partial

import pytest

import gossip
from tests.app.pool import Pool, on, story_test


def start_thread(how, *work):
    if how == "to_thread":
        return asyncio.to_thread(*work)
    return asyncio.get_running_loop().run_in_executor(None, *work)


def drafts(app, worker, *, how, store=""):
    worker.settings = {"store": store}
    texts = gossip.Entries[str, str]()
    serial = app.function(handover=texts, serial=True)

    def translate_slowly(draft, seconds):
        text = texts[draft]
        time.sleep(seconds)
        texts[draft] = text.upper()

    @serial
    async def translate(draft: str, seconds: float, patience: float | None = None) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(patience):
                await start_thread(how, translate_slowly, draft, seconds)

    @serial
    async def write(draft: str, text: str, then: float = 0) -> None:
        texts[draft] = text
        await asyncio.sleep(then)

    @serial
    async def shred(draft: str) -> None:
        await start_thread(how, texts.pop, draft)

    @app.function(handover=texts, serial=False, timeout=90)
    async def read(draft: str, after: float = 0) -> str | None:
        await asyncio.sleep(after)
        return texts.get(draft)

    vars(worker).update(locals())


@pytest.mark.parametrize("store", ["", "postgresql://db/site"], ids=["memory", "store"])
@pytest.mark.parametrize("patience", [None, 9], ids=["declared timeout", "own timeout"])
@pytest.mark.parametrize("how", ["to_thread", "run_in_executor"])
@story_test()
async def test_a_thread_that_was_given_up_undoes_no_later_call(world, how, patience, store):
    [worker] = await Pool(world, partial(drafts, how=how, store=store)).add()
    await on(worker, worker.write.at_owner("letter", "first"))
    with suppress(gossip.GossipError):
        await on(worker, worker.translate.at_owner("letter", 12, patience))
    await on(worker, worker.write.at_owner("letter", "second", 6))
    assert await on(worker, worker.read.at_owner("letter")) == "second"
    await on(worker, worker.translate.at_owner("letter", 1))
    assert await on(worker, worker.read.at_owner("letter")) == "SECOND"


@story_test()
async def test_a_reader_that_outlasts_a_stop_undoes_no_deletion_in_a_thread(world):
    pool = Pool(world, partial(drafts, how="run_in_executor"))
    [old] = await pool.add()
    [client] = await pool.add(serve=False)
    await on(client, client.write.at_owner("letter", "secret"))
    reader = on(client, client.read.at_owner("letter", 60))
    await asyncio.sleep(0.1)
    await on(client, client.shred.at_owner("letter"))
    await pool.add()
    await pool.stop(old)
    await asyncio.gather(reader, return_exceptions=True)
    assert await on(client, client.read.at_owner("letter")) is None
