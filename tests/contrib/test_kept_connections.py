"""The warning of async tasks that keep Django's database connections."""

import asyncio
from types import SimpleNamespace

import pytest

import gossip.sim

pytest.importorskip("django", reason="Django is not installed")

from gossip.contrib.django import _kept_connections

POOL = SimpleNamespace(max_size=4)


class Connection:
    alias = "default"


async def poll(seconds=60, pool=None, vendor="postgresql", is_in_app=True):
    connection = Connection()
    connection.pool, connection.vendor = pool, vendor
    if is_in_app:
        _kept_connections.watch_this_context()
    for pause in 0, 30, 0:
        connection.connection = object()
        _kept_connections.on_connection(connection)
        await asyncio.sleep(seconds)
        connection.connection = None
        await asyncio.sleep(pause)


@pytest.mark.parametrize(
    ("tasks", "options", "lines"),
    [
        (10, {}, 1),
        (30, {"seconds": 12}, 1),
        (4, {"pool": POOL}, 1),
        (9, {}, 0),
        (3, {"pool": POOL}, 0),
        (30, {"seconds": 9}, 0),
        (30, {"vendor": "sqlite"}, 0),
        (30, {"is_in_app": False}, 0),
    ],
)
@gossip.sim.test(seeds=1)
async def test_ten_connections_or_a_whole_pool_kept_for_ten_seconds_are_logged_once(
    world, caplog, tasks, options, lines
):
    await asyncio.gather(*(poll(**options) for _ in range(tasks)))
    assert caplog.text.count("kept a connection to the database 'default'") == lines
