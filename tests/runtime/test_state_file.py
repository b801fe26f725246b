"""The file of shared records: what a pool had when it stopped, it has when it starts again."""

from __future__ import annotations

import ast
import asyncio
import errno
import os
import socket
import sqlite3
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest

import gossip
from gossip._runtime.storage.state_db import Database
from tests.support.manual import block
from tests.support.nodes import SECONDS_MAX, serf_node
from tests.support.processes import running
from tests.support.waiting import stall, until

pytestmark = pytest.mark.sockets


FULL = """
import logging, resource, sys, threading
import gossip.blocking

resource.setrlimit(resource.RLIMIT_FSIZE, (0, 0))  # stands for a full disk
told = threading.Event()
logging.getLogger("gossip").addFilter(lambda record: told.set() or True)
with gossip.blocking.Node("a", bind="127.0.0.1:0", state=True, state_path=sys.argv[1]) as node:
    told.wait()
    print(dict(node.state.shared))
"""

WRITER = """
import itertools, sqlite3, sys
import gossip.blocking

with gossip.blocking.Node("a", bind="127.0.0.1:0", state=True, state_path=sys.argv[1]) as node:
    node.state.shared.update({f"k{number}": b"1" for number in range(1000)})
    file = sqlite3.connect(sys.argv[1])
    written = False
    for number in itertools.count():
        node.state.shared["number"] = b"%d" % number  # it also writes when it is killed
        if not written and file.execute("SELECT count(*) FROM records").fetchone()[0] > 1000:
            written = True
            print("written", flush=True)
"""


async def test_shared_records_outlive_a_stop_of_the_whole_pool(tmp_path: Path) -> None:
    path = tmp_path / "shared.db"
    async with serf_node("a", state=True, state_path=path) as a:
        a.state["own"] = b"1"
        a.state.shared.update({f"k{number}": b"%d" % number for number in range(3000)})
        del a.state.shared["k7"]
        assert {file.stat().st_mode & 0o077 for file in tmp_path.iterdir()} == {0}
    async with serf_node("b", state=True) as b:
        b.state.shared["k8"] = b"newer"
        async with serf_node("a", b, state=True, state_path=path) as a:
            assert not a.state
            index = 0
            while len(b.state.shared) < 2999:
                index = await b.state.shared.changed(since=index, timeout=SECONDS_MAX)
            index = 0
            while a.state.shared["k8"] != b"newer":
                index = await a.state.shared.changed(since=index, timeout=SECONDS_MAX)
            assert "k7" not in b.state.shared
            assert b.state.shared["k9"] == b"9"


def days_pass(path: Path, days: int, hours: int = 0) -> None:
    """As if a file was written so long ago, and the pool had run for so many hours more since."""
    with closing(sqlite3.connect(path)) as file, file:
        file.create_function("earlier", 1, lambda stamp: earlier(stamp, days))
        file.execute("UPDATE records SET stamp = earlier(stamp)")
        file.execute("UPDATE large SET stamp = earlier(stamp)")
        file.execute("UPDATE written SET at = at - ?", (days * 86400,))
        file.execute("UPDATE hours SET at = at - ?, hour = hour + ?", (days * 86400, hours))


def earlier(stamp: bytes, days: int) -> bytes:
    return (int.from_bytes(stamp[:6], "big") - days * 86_400_000).to_bytes(6, "big") + stamp[6:]


async def test_a_pool_that_was_off_for_days_has_its_records_and_what_it_deleted_stays_deleted(
    tmp_path: Path,
) -> None:
    paths = [tmp_path / "a.db", tmp_path / "b.db"]
    async with serf_node("a", state=True, state_path=paths[0]) as a:
        a.state.shared.update({"kept": b"1", "deleted": b"1"})
        async with serf_node("b", a, state=True, state_path=paths[1]) as b:
            await until(lambda: len(b.state.shared) == 2)
        del a.state.shared["deleted"]
    for path in paths:
        days_pass(path, 4)
    async with (
        serf_node("b", state=True, state_path=paths[1]) as b,
        serf_node("c", b, state=True) as c,
    ):
        await until(lambda: len(c.state.shared) == 2)
        async with serf_node("a", b, state=True, state_path=paths[0]) as a:
            for node in a, b, c:
                await until(lambda node=node: dict(node.state.shared.items()) == {"kept": b"1"})
    assert not [*tmp_path.glob("*.old")]


@pytest.mark.parametrize("restarts", [0, 1])
async def test_a_file_that_missed_days_is_put_aside_and_can_be_written_again_as_the_page_says(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch, restarts: int
) -> None:
    monkeypatch.chdir(tmp_path)
    path, other = tmp_path / "shared.db", tmp_path / "other.db"
    large = bytes(65537)  # the file has a separate table for such values
    for each, key in (path, "k"), (other, "present"):
        async with serf_node("a", state=True, state_path=each) as a:
            a.state.shared[key] = large
    days_pass(path, 3)
    days_pass(other, 0, hours=72)
    for _ in range(restarts):  # the file is written, and yet as old as before
        async with serf_node("a", state=True, state_path=path) as a:
            assert dict(a.state.shared) == {"k": large}
            a.state.shared["new"] = b"1"
    async with (
        serf_node("a", state=True, state_path=path) as a,
        serf_node("c", a, state=True) as c,  # it has from `a` what that has from its file
    ):
        await until(lambda: "k" in c.state.shared)
        async with serf_node("b", a, state=True, state_path=other) as b:
            now = {"present", "new"} if restarts else {"present"}
            for node in a, b, c:
                await until(lambda node=node: set(node.state.shared) == now)
            await until((tmp_path / "shared.db.old").exists)
            monkeypatch.setenv("GOSSIP_SEEDS", str(b.address))  # the reader must not join
            text = block("docs/state.md", "shared.db.old")
            code = compile(text, "manual", "exec", flags=ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
            await eval(code, {"gossip": gossip, "node": a})
            assert a.state.shared["k"] == large
            assert len(b.members()) == 3
    assert caplog.text.count("ran on for more than two days without") == 1


@pytest.mark.slow
async def test_files_go_from_a_release_to_the_next_and_back(tmp_path: Path) -> None:
    path = tmp_path / "shared.db"
    now = int(time.time())
    with closing(sqlite3.connect(path)) as file, file:  # as release 0.1 makes them
        file.execute(
            "CREATE TABLE records (key BLOB PRIMARY KEY, value BLOB, stamp BLOB) WITHOUT ROWID"
        )
        file.execute("CREATE TABLE written (id INTEGER PRIMARY KEY, at INTEGER)")
        stamp = (now * 1000).to_bytes(6, "big") + bytes(6)
        file.execute("INSERT INTO records VALUES (?, ?, ?)", (b"old", b"1", stamp))
        file.execute("INSERT INTO written VALUES (0, ?)", (now,))
    async with serf_node("a", state=True, state_path=path) as a:
        assert dict(a.state.shared) == {"old": b"1"}
        a.state.shared["new"] = b"2"
        a.state.shared.update({"large": bytes(65537), "grows": bytes(65536)})
        await written(path, 3)
        a.state.shared["grows"] = bytes(65537)
    with closing(sqlite3.connect(path)) as file, file:  # as release 0.1 reads and writes them
        assert now <= file.execute("SELECT at FROM written").fetchone()[0] <= time.time()
        rows = file.execute("SELECT key, value FROM records").fetchall()
        assert rows == [(b"new", b"2"), (b"old", b"1")]  # it ends at a value that is longer
        file.execute("INSERT OR REPLACE INTO records VALUES (?, ?, ?)", (b"back", b"3", stamp))
        file.execute("INSERT OR REPLACE INTO written VALUES (0, ?)", (now + 60,))
    async with serf_node("a", state=True, state_path=path) as a:
        assert {key: len(value) for key, value in a.state.shared.items()} == {
            "old": 1, "new": 1, "back": 1, "large": 65537, "grows": 65537
        }  # fmt: skip


async def test_a_file_forgets_deletions_as_old_as_those_that_nodes_forget(tmp_path: Path) -> None:
    path = tmp_path / "shared.db"
    async with serf_node("a", state=True, state_path=path) as a:
        a.state.shared.update({"old": b"1", "new": b"1", "kept": b"1"})
        del a.state.shared["old"], a.state.shared["new"]
    with sqlite3.connect(path) as file:
        before = (int(time.time()) - 73 * 3600) * 1000
        old = before.to_bytes(6, "big") + bytes(6)
        file.execute("UPDATE records SET stamp = ? WHERE key IN (?, ?)", (old, b"old", b"kept"))
    file.close()
    async with serf_node("a", state=True, state_path=path) as a:
        assert dict(a.state.shared) == {"kept": b"1"}
    with sqlite3.connect(path) as file:
        assert file.execute("SELECT key FROM records").fetchall() == [(b"kept",), (b"new",)]
    file.close()


@pytest.mark.parametrize(
    "damage",
    [
        lambda data: bytes(len(data)),
        lambda data: data[: len(data) // 2 + 100],
        lambda data: data[:4096] + bytes(len(data) - 4096),
    ],
    ids=["zeros", "cut short", "zeros inside"],
)
async def test_a_damaged_file_stops_a_sole_node_and_is_written_again_beside_others(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, damage: Callable[[bytes], bytes]
) -> None:
    path = tmp_path / "shared.db"
    async with serf_node("a", state=True, state_path=path) as a:
        a.state.shared.update({f"k{number}": bytes(999) for number in range(50)})
    path.write_bytes(damaged := damage(path.read_bytes()))
    with socket.create_server(("127.0.0.1", 0)) as free:
        own = f"127.0.0.1:{free.getsockname()[1]}"
    for alone in {}, {"bind": own, "seeds": [own]}:
        with pytest.raises(gossip.ConfigError, match="knows no member that has its records"):
            await serf_node("a", state=True, state_path=path, **alone).start()
        assert path.read_bytes() == damaged
    async with serf_node("b", state=True) as b:
        b.state.shared["k"] = b"1"
        async with serf_node("a", b, state=True, state_path=path) as a:
            await a.state.shared.changed(since=0, timeout=SECONDS_MAX)
    assert caplog.text.count(f"{path} was damaged") == 1
    assert (tmp_path / "shared.db.damaged").exists()
    async with serf_node("a", state=True, state_path=path) as a:
        assert dict(a.state.shared) == {"k": b"1"}


@pytest.mark.parametrize("code", [sqlite3.SQLITE_IOERR, sqlite3.SQLITE_BUSY])
async def test_a_sole_node_does_not_start_empty_if_its_file_cannot_be_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: int
) -> None:
    def fail(*_: object) -> None:
        error = sqlite3.OperationalError("not now")
        error.sqlite_errorcode = code
        raise error

    path = tmp_path / "shared.db"
    with monkeypatch.context() as patched:
        patched.setattr(Database, "read", fail)
        async with serf_node("a", state=True, state_path=path) as a:  # it has nothing to lose yet
            a.state.shared["k"] = b"1"
        with pytest.raises(gossip.ConfigError, match=r"cannot be read \(not now\)"):
            await serf_node("a", state=True, state_path=path).start()
        async with serf_node("b", state=True) as b:
            await (await serf_node("a", b, state=True, state_path=path).start()).close()
    async with serf_node("a", state=True, state_path=path) as a:
        assert dict(a.state.shared) == {"k": b"1"}


async def test_a_sole_node_does_not_start_empty_on_a_disk_that_fails_each_call(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail_for_path(call: Any, name: object, *arguments: object, **options: object) -> Any:
        if str(name) == str(path):
            raise OSError(errno.EIO, "Input/output error")
        return call(name, *arguments, **options)

    path = tmp_path / "shared.db"
    async with serf_node("a", state=True, state_path=path) as a:
        a.state.shared["k"] = b"1"
    for name in "stat", "utime", "open":
        monkeypatch.setattr(os, name, partial(fail_for_path, getattr(os, name)))
    with pytest.raises(gossip.ConfigError, match="repair that disk"):
        await serf_node("a", state=True, state_path=path).start()


async def test_files_that_were_emptied_are_named(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    files = {"state_path": tmp_path / "shared.db", "snapshot_path": tmp_path / "snapshot"}
    for _ in range(2):
        async with serf_node("a", state=True, **files):
            assert "is empty" not in caplog.text
    for path in files.values():
        path.write_bytes(b"")
    async with serf_node("a", state=True, **files):
        assert [caplog.text.count(f"{path} is empty") for path in files.values()] == [1, 1]


@pytest.mark.slow
async def test_a_file_that_is_damaged_while_the_node_runs_is_written_again(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "shared.db"
    write = Database.write

    def damaged(self: Database, *given: Any) -> None:
        monkeypatch.setattr(Database, "write", write)
        error = sqlite3.DatabaseError("database disk image is malformed")
        error.sqlite_errorcode = sqlite3.SQLITE_CORRUPT
        raise error

    async with serf_node("a", state=True, state_path=path) as a:
        a.state.shared["before"] = b"1"
        await written(path, 1)
        monkeypatch.setattr(Database, "write", damaged)
        a.state.shared["after"] = b"1"
        await written(path, 2)
    assert (tmp_path / "shared.db.damaged").exists()


async def written(path: Path, count: int) -> None:
    """Waits until the file has so many records."""
    async with asyncio.timeout(SECONDS_MAX):
        while True:
            with suppress(sqlite3.Error), closing(sqlite3.connect(path)) as file:
                if file.execute("SELECT count(*) FROM records").fetchone()[0] == count:
                    return
            await asyncio.sleep(0)


@pytest.mark.slow
def test_a_node_starts_on_a_full_disk_with_what_its_file_has(tmp_path: Path) -> None:
    path = tmp_path / "shared.db"
    with gossip.blocking.Node("a", bind="127.0.0.1:0", state=True, state_path=path) as node:
        node.state.shared["k"] = b"1"
    run = subprocess.run([sys.executable, "-P", "-c", FULL, path], capture_output=True, text=True)
    assert run.stdout == "{'k': b'1'}\n"
    assert run.stderr.count(f"{path} cannot be written") == 1


@pytest.mark.slow
async def test_a_node_that_is_killed_loses_no_record_that_its_file_had(tmp_path: Path) -> None:
    path = tmp_path / "shared.db"
    environment = {**os.environ, "PYTHONPATH": str(Path(gossip.__file__).parents[1])}
    with running(sys.executable, "-P", "-c", WRITER, str(path), env=environment) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "written\n"
        process.kill()
        process.wait()
    async with serf_node("a", state=True, state_path=path) as a:
        assert {f"k{number}" for number in range(1000)} <= set(a.state.shared)


def full(*_: object) -> None:
    raise sqlite3.OperationalError("database or disk is full")


async def test_a_full_disk_is_waited_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "shared.db"

    async with serf_node("a", state=True, state_path=path) as a:
        with monkeypatch.context() as patched:
            patched.setattr(Database, "write", full)
            a.state.shared["k"] = b"1"
            await until(
                lambda: f"{path} cannot be written: database or disk is full" in caplog.text
            )
    async with serf_node("a", state=True, state_path=path) as a:
        assert dict(a.state.shared) == {"k": b"1"}


async def test_what_a_full_disk_did_not_take_at_the_end_is_said(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "shared.db"

    async with serf_node("a", state=True, state_path=path) as a:
        monkeypatch.setattr(Database, "write", full)
        a.state.shared["k"] = b"1"
    assert f"{path} cannot be written: database or disk is full" in caplog.text


async def test_a_node_that_cannot_start_leaves_its_file_closed(tmp_path: Path) -> None:
    other = tmp_path / "other"
    other.write_text("no snapshot\n")
    with pytest.raises(gossip.ConfigError, match="other"):
        async with serf_node("a", state=True, state_path=tmp_path / "db", snapshot_path=other):
            pass
    assert [file.name for file in tmp_path.iterdir() if file.name.startswith("db")] == ["db"]


async def test_what_is_no_such_file_is_refused_and_not_changed(tmp_path: Path) -> None:
    path = tmp_path / "notes.txt"
    path.write_text("no database, but long enough to be taken for one " * 30)
    for wrong in (path, tmp_path / "no folder" / "shared.db"):
        with pytest.raises(gossip.ConfigError, match="state_path"):
            await serf_node("a", state=True, state_path=wrong).start()
    assert path.read_text().startswith("no database")
    with pytest.raises(gossip.ConfigError, match="state=True"):
        serf_node("a", state_path=path)


async def test_a_start_that_is_cancelled_closes_the_file_when_it_has_been_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One connection must not be used by two threads at once: SQLite would end the process."""
    closing, closed, closed_early = threading.Event(), threading.Event(), []
    end = Database.end

    def noted_end(self: Database) -> None:
        closing.set()
        end(self)

    class Slow(sqlite3.Connection):
        def execute(self, sql: str, *rest: Any) -> sqlite3.Cursor:
            if sql.startswith("SELECT at"):  # the node reads
                loop.call_soon_threadsafe(starting.cancel)
                assert closing.wait(SECONDS_MAX)
                stall(0.1)  # a slow disk
                closed_early.append(closed.is_set())
            return super().execute(sql, *rest)

        def close(self) -> None:
            closed.set()
            super().close()

    monkeypatch.setattr(Database, "end", noted_end)
    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Slow))
    loop = asyncio.get_running_loop()
    node = serf_node("a", state=True, state_path=tmp_path / "shared.db")
    starting = loop.create_task(node.start())
    with pytest.raises(asyncio.CancelledError):
        await starting
    assert closed_early == [False]
    assert closed.is_set()


@pytest.mark.parametrize("name", [":memory:", "file::memory:"])
async def test_sqlites_name_for_memory_keeps_no_records(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.chdir(tmp_path)
    sqlite3.connect(name).close()
    if Path(name).exists():
        pytest.skip("this build of SQLite takes a URI for a file's name")
    for _ in range(2):
        async with serf_node("a", state=True, state_path=name) as node:
            assert not node.state.shared
            node.state.shared["k"] = b"1"
