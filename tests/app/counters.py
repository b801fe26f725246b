"""Small programs with entries in a store, and helpers that deploy and inspect them."""

from collections import Counter
from functools import partial
from typing import Any

import gossip
from gossip._app.values.codec import unpack
from gossip._store.model import model_at
from tests.app.pool import on

URL = "postgresql://db/site"
SPACE = "entries/test/count"
KEYS = [f"k{number}" for number in range(40)]


def counter(app, worker, *, store=URL, names=("count",), defaults=(), **options):
    """Returns the `Entries`, for further functions."""
    worker.settings = {"store": store or ""}
    views = gossip.Entries[str, int](Counter(dict(defaults)))
    worker.views = views.local
    for name in names:

        async def count(page: str, by: int = 1) -> int:
            if by:
                views[page] += by
            return views[page]

        count.__name__ = name
        worker.count = app.function(handover=views, **options)(count)
    return views


def program(app, worker, *, values=Any, **options):
    """Its function runs the code that a test has put into `worker.code`."""
    worker.settings = {"store": URL}
    entries = gossip.Entries[str | int, values]()
    worker.entries = entries.local

    @app.function(handover=entries, **options)
    async def count(key: str | int) -> str:
        return repr(worker.code(entries))

    def run(code, key="k"):
        worker.code = code
        return on(worker, count.at_owner(key) if key else count.at(worker.name, ""))

    worker.run = run


storeless_counter = partial(counter, store=None)


async def count(worker, keys=KEYS, by=1):
    return [await on(worker, worker.count.at_owner(key, by)) for key in keys]


async def restart(pool, declare=None):
    """Kills all workers, and returns two new ones."""
    for worker in [*pool.workers.values()]:
        pool.kill(worker)
    return await pool.add(2, declare, seeds=[f"w{len(pool.world.hosts)}"])


async def replace(pool, declare):
    old = [*pool.workers.values()]
    [new] = await pool.add(1, declare)
    await pool.stop(*old)
    return new


def entries(pool):
    return sorted(item for worker in pool.workers.values() for item in worker.views.items())


def stored(space=SPACE):
    return sorted(tuple(unpack(unpack(row.value)[0])) for row in model_at(URL).rows(space).values())


def problems(pool):
    return " ".join(p.text for worker in pool.workers.values() for p in worker.node.problems())


def each_is(value, keys=KEYS):
    return sorted((key, value) for key in keys)
