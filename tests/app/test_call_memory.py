"""A call that has ended keeps none of its values."""

import asyncio
import gc
import weakref
from dataclasses import dataclass

import gossip.sim
from tests.app.pool import Pool, on


@dataclass
class Upload:
    data: bytes


@gossip.sim.test(seeds=1)
async def test_a_timer_keeps_no_value_of_the_call_that_set_it(world):
    def declare(app, worker):
        @app.function()
        async def merge(first: Upload, second: Upload) -> Upload:
            result = Upload(first.data + second.data)
            references.extend(map(weakref.ref, (first, second, result)))
            asyncio.get_running_loop().call_later(3600, int)
            return result

        worker.merge = merge

    references = []
    [worker] = await Pool(world, declare).add()
    await on(worker, worker.merge.at(worker.name, Upload(b"a"), Upload(b"b")))
    gc.collect()
    assert [each() for each in references] == [None] * 3
