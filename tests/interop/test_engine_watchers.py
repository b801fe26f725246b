"""Equal blocking queries over HTTP, with real engines."""

import asyncio
import signal
import tempfile
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager

import pytest

import gossip
from gossip.catalog import Services
from gossip.catalog.kv import GROUP_TAG
from gossip.consensus import Group
from gossip.servers.http import Server
from tests.interop.engine import bare  # noqa: F401  # makes the engine importable
from tests.interop.engine.http_server import served
from tests.interop.engine.pool import WITHIN
from tests.support.http_client import ask
from tests.support.waiting import until


def group_of(server):
    return server.api._context.group


@asynccontextmanager
async def voters():
    """Yields the servers of the leader and of its two followers."""
    async with AsyncExitStack() as stack:
        folder, enter = (
            stack.enter_context(tempfile.TemporaryDirectory()),
            stack.enter_async_context,
        )
        servers, seeds = {}, []
        for name in "abc":
            node = await enter(gossip.Node(name, bind="127.0.0.1:0", seeds=seeds, state=True))
            group = await enter(Group(node, directory=f"{folder}/{name}", tag=GROUP_TAG))
            services = await enter(Services(node))
            servers[name] = await enter(Server(services, "127.0.0.1:0", group=group))
            seeds = [str(node.address)]
        for server in servers.values():
            await group_of(server).map.set("a", b"old", timeout=WITHIN)
        yield servers.pop((await group.wait_for_leader()).leader), *servers.values()


@contextmanager
def frozen(server):
    process = group_of(server)._engine._process
    process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        process.send_signal(signal.SIGCONT)


async def watch(server, path):
    """Returns the task of a request once it waits."""

    def count():
        return sum(1 + len(each) for each in server.api._context.waits._running.values())

    before, task = count(), asyncio.create_task(ask(server.address, path))
    await until(lambda: count() > before or task.done())
    return task


@pytest.mark.cell(1)
async def test_the_folders_of_a_store_are_listed_however_long_their_keys_are():
    folders = [f"team-{number}/" for number in range(5)]
    keys = [f"{folder}{number:01000}" for folder in folders for number in range(1000)]
    async with served() as server:
        for start in range(0, len(keys), 125):
            steps = [{"KV": {"Verb": "set", "Key": key}} for key in keys[start : start + 125]]
            assert (await ask(server.address, "txn", steps)).status == 200
        assert "use a longer prefix" in (await ask(server.address, "kv/?keys")).text
        listed = await ask(server.address, "kv/?keys&separator=/")
        assert listed.json == folders
        waiting = await watch(server, f"kv/?keys&separator=/&index={listed.index}")
        await ask(server.address, "kv/team-3/last", b"1")
        assert (await waiting).index > listed.index


@pytest.mark.cell(3, seconds=15)
async def test_a_watcher_sees_its_write_although_an_older_answer_was_on_its_way():
    async with voters() as (leader, follower, _):
        path = f"kv/a?raw&index={(await ask(follower.address, 'kv/a')).index}"
        first = await watch(follower, path)
        await ask(follower.address, "kv/a")  # the engine has had the first query before this one
        with frozen(follower):
            for value in b"first", b"second":
                await ask(leader.address, "kv/a", value)
            second = await watch(follower, path)
        assert (await second).body == b"second"
        assert (await first).body in (b"first", b"second")


@pytest.mark.cell(3, seconds=40)
async def test_a_new_watcher_does_not_hang_with_one_that_asked_a_frozen_leader():
    async with voters() as (leader, follower, other):
        path = f"kv/a?raw&index={(await ask(follower.address, 'kv/a')).index}"
        first = await watch(follower, path)
        with frozen(leader):
            former = ("", leader.services.node.name)
            await until(lambda: group_of(follower).status.leader not in former, WITHIN)
            await group_of(other).map.set("a", b"new", timeout=WITHIN)
            assert (await ask(follower.address, f"{path}&wait=10m")).body == b"new"
        assert (await first).body == b"new"
