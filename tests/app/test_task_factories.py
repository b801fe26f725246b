"""An app under a task factory that wraps each coroutine, as Sentry's does."""

import asyncio
import inspect
from types import SimpleNamespace

from gossip._app.entries.handover import Handover
from gossip._io.tasks import spawn


def test_a_release_that_is_cancelled_early_leaves_no_coroutine_unawaited():
    coroutines = []

    async def wrap(work):
        return await work

    def factory(loop, work, **options):
        coroutines.append(work)
        return asyncio.Task(wrap(work), loop=loop, **options)

    async def main():
        asyncio.get_running_loop().set_task_factory(factory)
        group = SimpleNamespace(has_dict=True, release=lambda _: asyncio.Event().wait())
        for turns in range(3):
            task = spawn(Handover._release(SimpleNamespace(_all_groups=[group]), []))
            for _ in range(turns):
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])

    asyncio.run(main())
    assert {*map(inspect.getcoroutinestate, coroutines)} == {inspect.CORO_CLOSED}
