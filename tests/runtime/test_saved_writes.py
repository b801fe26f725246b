"""`spread` returns when the state file has the shared records, and writers share a commit."""

import asyncio
import sqlite3
import threading
import time
from contextlib import closing

import pytest

import gossip
from gossip import _internal
from gossip._io import limits
from gossip._runtime.storage.state_db import Database
from tests.support.catalog_nodes import node
from tests.support.waiting import until

pytestmark = pytest.mark.sockets(runs=1)


@pytest.fixture
def path(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "STATE_FILE_PAUSE", 3600)
    return tmp_path / "shared.db"


def saved(path):
    with closing(Database(path)) as file:
        return {key: (value, stamp) for key, value, stamp in file.read(int(time.time())).rows}


async def write(own, key):
    own.state.shared[key] = b"1"
    await own.state.spread()


async def test_spread_saves_a_record_and_the_new_stamp_of_an_equal_one(path):
    async with node("a", state_path=path) as a:
        await write(a, "key")
        value, stamp = saved(path)[b"key"]
        await write(a, "key")
        assert value == b"1"
        assert saved(path)[b"key"][1] > stamp


async def test_a_repeated_deletion_wins_after_a_restart_against_a_write_before_it(path):
    async with node("b") as b:
        async with node("a", state_path=path) as a:
            _internal.delete_record(a.state.shared, "key")
            await a.state.spread()
            first = saved(path)[b"key"][1]
            await until(lambda: time.time() * 1000 > int.from_bytes(first[:6], "big") + 5)
            await write(b, "key")  # which does not reach a
            written = time.time()
            await until(lambda: time.time() > written + 0.005)
            _internal.delete_record(a.state.shared, "key")
            await a.state.spread()
        await write(b, "other")
        async with node("a", b, state_path=path) as a:
            assert list(a.state.shared) == ["other"]


async def test_a_write_in_the_same_second_adds_one_page_to_the_log(path):
    def write_row(number, now, synced=True):
        before = log.stat().st_size if log.exists() else 0
        file.write([(b"", b"key", b"%d" % number, False, 0, b"stamp")], now, 1, synced)
        return (log.stat().st_size - before) // 4096

    log = path.with_name("shared.db-wal")
    with closing(Database(path)) as file:
        write_row(0, 100)
        assert [write_row(1, 100), write_row(2, 101), write_row(3, 101)] == [1, 3, 1]
        write_row(4, 101, synced=False)
        assert not file.read(101).synced


async def test_spread_raises_until_the_file_can_be_written_and_still_sends(path, monkeypatch):
    def fail(*_):
        raise sqlite3.OperationalError("database or disk is full")

    async with node("a", state_path=path) as a, node("b", a) as b:
        with monkeypatch.context() as patched:
            patched.setattr(Database, "write", fail)
            with pytest.raises(gossip.StateError, match=r"shared\.db cannot be written"):
                await write(a, "key")
            assert "key" in b.state.shared
        await a.state.spread()
        assert b"key" in saved(path)


async def test_writers_wait_off_the_loop_and_share_the_next_commit(path, monkeypatch):
    batches, may_write, write_rows = [], threading.Event(), Database.write

    def slow(self, rows, *more):
        batches.append(len(rows))
        assert may_write.wait(30)
        return write_rows(self, rows, *more)

    monkeypatch.setattr(Database, "write", slow)
    async with node("a", state_path=path) as a:
        first = asyncio.create_task(write(a, "first"))
        await until(lambda: batches)
        others = [asyncio.create_task(write(a, f"key/{number}")) for number in range(100)]
        await until(lambda: len(a.state.shared) == 101)
        others.pop(0).cancel()  # which must not end the commit of the others
        assert not any(task.done() for task in (first, *others))
        may_write.set()
        await asyncio.gather(first, *others)
        assert (batches, len(saved(path))) == ([1, 100], 101)


async def test_without_a_file_a_saved_write_is_at_another_member():
    async with node("a") as a, node("b", a) as b:
        await until(lambda: a.member("b"))
        a.state.shared["key"] = bytes(100_000)
        await _internal.save_shared_records(a)
        assert "key" in b.state.shared
