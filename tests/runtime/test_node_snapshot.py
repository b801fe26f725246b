"""Snapshots of running `Node`s: what they keep, how they come back, and full disks."""

from __future__ import annotations

import asyncio
import logging
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest

import gossip
from gossip._io import files
from gossip._serf import snapshot
from gossip._serf.snapshot import replay
from tests.support.nodes import QUICK, SECONDS_MAX, move, next_of, serf_node
from tests.support.processes import running
from tests.support.waiting import until

pytestmark = pytest.mark.sockets


def known(path: Path, *, rejoin: bool = False) -> set[str]:
    return set(replay(path.read_bytes(), rejoin_after_leave=rejoin).alive)


async def test_the_snapshot_has_the_present_address_of_a_member_that_moved(tmp_path: Path) -> None:
    path = tmp_path / "snapshot"
    everywhere = {"bind": "0.0.0.0:0", "advertise": "127.0.0.1", "plaintext": True}
    async with serf_node("a", **everywhere) as a:
        b = await serf_node("b", a, snapshot_path=path).start()
        events = b.events(gossip.MemberUpdated)
        assert a._driver is not None
        move(a, "127.0.0.7")
        await next_of(events, gossip.MemberUpdated, member="a")
        await b.close()
        assert replay(path.read_bytes(), rejoin_after_leave=False).alive["a"] == a.address


async def test_a_node_comes_back_through_those_it_knew(tmp_path: Path) -> None:
    path = tmp_path / "snapshot"
    async with serf_node("a") as a:
        events = a.events()
        b = await serf_node("b", a, snapshot_path=path).start()
        await next_of(events, gossip.MemberJoined, member="b")
        heard = b.events(gossip.UserEvent)
        ltime = a.send_event("before")
        await next_of(heard, gossip.UserEvent)
        address = str(b.address)
        await b.close()
        assert known(path) == {"a", "b"}
        async with serf_node("b", snapshot_path=path, bind=address) as again:
            listening = again.events()
            while again.member("a") is None:
                await next_of(listening, gossip.MemberJoined, member="a")
            assert again.stats().serf["event_clock"] > ltime
            a.send_event("after")
            assert (await next_of(listening, gossip.UserEvent)).name == "after"


async def test_after_a_leave_a_node_comes_back_only_if_it_is_told_to(tmp_path: Path) -> None:
    path = tmp_path / "snapshot"
    async with serf_node("a") as a:
        async with serf_node("b", a, snapshot_path=path):
            pass
        assert known(path) == set()
        assert known(path, rejoin=True) == {"a", "b"}
        async with serf_node("b", snapshot_path=path, rejoin_after_leave=True) as again:
            heard = again.events()
            while again.member("a") is None:
                await next_of(heard, gossip.MemberJoined, member="a")
            # Its own leave was known; it says that it lives.
            events = a.events()
            while (seen := a.member("b")) is None or seen.status is not gossip.Status.ALIVE:
                await events.get(timeout=SECONDS_MAX)
        async with serf_node("b", snapshot_path=path) as left:
            assert [member.name for member in left.members()] == ["b"]


async def test_a_member_that_left_is_told_after_its_return_what_it_missed_and_no_more(
    tmp_path: Path,
) -> None:
    fields: dict[str, Any] = {"snapshot_path": tmp_path / "snapshot", "replay_on_join": True}
    async with serf_node("a") as a:
        a.send_event("first")
        b = serf_node("b", a, **fields)
        heard = b.events(gossip.UserEvent)
        async with b:
            assert (await next_of(heard, gossip.UserEvent)).name == "first"
        a.send_event("missed")
        again = serf_node("b", a, **fields)
        heard = again.events(gossip.UserEvent)
        async with again:
            assert (await next_of(heard, gossip.UserEvent)).name == "missed"


async def test_members_that_lost_each_other_find_each_other_after_both_were_restarted(
    tmp_path: Path,
) -> None:
    key, other = gossip.generate_key(), gossip.generate_key()
    quick: dict[str, Any] = {"key": key, "heal_interval": 0.1, **QUICK}
    a = await serf_node("a", snapshot_path=tmp_path / "a", **quick).start()
    b = await serf_node("b", a, snapshot_path=tmp_path / "b", **quick).start()
    here, there = a.events(gossip.MemberFailed), b.events(gossip.MemberFailed)
    await until(lambda: len(a.members()) >= 2)
    b.keyring.add(other)
    b.keyring.use(other)
    b.keyring.remove(key)  # the cable is cut
    await next_of(here, gossip.MemberFailed, member="b")
    await next_of(there, gossip.MemberFailed, member="a")
    places = {"a": str(a.address), "b": str(b.address)}
    await a.close()
    await b.close()
    assert known(tmp_path / "a") == {"a"}
    async with (
        serf_node("a", snapshot_path=tmp_path / "a", bind=places["a"], **quick) as a,
        serf_node("b", snapshot_path=tmp_path / "b", bind=places["b"], **quick) as b,
    ):
        await until(lambda: len(a.members()) >= 2 and len(b.members()) >= 2)


async def test_a_full_disk_is_reported_and_the_node_goes_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(snapshot, "RETRY_SECONDS", 0.05)
    monkeypatch.setattr(snapshot, "FLUSH_SECONDS", 0.05)
    path, full = tmp_path / "snapshot", True

    real = files.write_all

    def write_all(descriptor: int, data: bytes) -> None:
        if full:
            real(descriptor, data[: len(data) // 2])
            raise OSError(28, "No space left on device")
        real(descriptor, data)

    monkeypatch.setattr(files, "write_all", write_all)
    async with serf_node("a", snapshot_path=path) as a, serf_node("b", a) as b:
        events = b.events(gossip.UserEvent)
        await until(lambda: a.stats().serf["snapshot_failures"] >= 2)
        a.send_event("still here")
        await next_of(events, gossip.UserEvent)
        assert "cannot be written: No space left on device" in caplog.text
        assert not path.with_name("snapshot.compact").exists()
        full = False
        await until(lambda: path.exists() and known(path) == {"a", "b"})


async def test_a_folder_may_come_later_and_is_asked_for_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, tmp_path: Path
) -> None:
    monkeypatch.setattr(snapshot, "RETRY_SECONDS", 0.05)
    monkeypatch.setattr(snapshot, "FLUSH_SECONDS", 0.05)
    path = tmp_path / "later" / "snapshot"
    async with serf_node("a", snapshot_path=path) as a:
        await until(lambda: a.stats().serf["snapshot_failures"] >= 3)
        assert caplog.text.count(f"{path} cannot be written: its folder does not exist") == 1
        path.parent.mkdir()
        await until(lambda: path.exists() and known(path) == {"a"})


async def test_two_processes_do_not_write_one_snapshot(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "a.snapshot"
    program = (
        f"import os; file = os.open({str(path)!r}, os.O_RDWR | os.O_CREAT);"
        "os.lockf(file, os.F_LOCK, 0); print('locked', flush=True); input()"
    )
    with running(sys.executable, "-c", program, stdin=subprocess.PIPE) as other:
        assert other.stdout is not None
        assert other.stdout.readline() == "locked\n"
        async with serf_node("a", snapshot_path=path) as a:
            a.send_event("deploy")
        assert path.read_bytes() == b""
    assert "a node in another process writes to it" in caplog.text
    async with serf_node("a", snapshot_path=path):
        pass
    assert path.read_bytes()


async def test_a_file_that_is_no_snapshot_is_left_alone(tmp_path: Path) -> None:
    path = tmp_path / "passwd"
    path.write_text("root:x:0:0\n")
    with pytest.raises(gossip.ConfigError, match="is not a snapshot, and was not changed"):
        await serf_node("a", snapshot_path=path).start()
    assert path.read_text() == "root:x:0:0\n"
    with pytest.raises(gossip.ConfigError, match=r"snapshot_path: .*Is a directory"):
        await serf_node("a", snapshot_path=tmp_path).start()


async def test_a_snapshot_that_a_crash_filled_with_zeros_is_put_aside(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "snapshot"
    path.write_bytes(bytes(4096) + b"\n")
    async with serf_node("a", snapshot_path=path):
        pass
    assert caplog.text.count(f"{path} was damaged") == 1
    assert known(path) == set()


async def test_names_of_a_snapshot_are_escaped_in_the_log(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "gossip")
    path = tmp_path / "snapshot"
    path.write_text("alive: \x9b2Jb 127.0.0.1:1\n", "utf-8")
    async with serf_node("a", snapshot_path=path):
        await until(lambda: "a member from the snapshot, does not answer" in caplog.text)
    assert r"a: \x9b2Jb, a member" in caplog.text


async def test_damaged_lines_are_reported_and_skipped(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "snapshot"
    path.write_bytes(b"alive: gone 127.0.0.1:9\nclo\x00: 7\nevent-clock: 41\nalive: half 127.0")
    async with serf_node("a", snapshot_path=path) as a:
        assert "1 lines of the snapshot" in caplog.text
        assert a.send_event("x") == 42
    found = replay(path.read_bytes(), rejoin_after_leave=True)
    assert (found.skipped, found.event_clock) == (0, 42)
    assert found.alive["a"] == a._driver.address  # type: ignore[union-attr]


async def test_a_snapshot_is_written_while_the_node_runs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshot, "FLUSH_SECONDS", 0.01)
    path = tmp_path / "snapshot"
    quick: dict[str, Any] = {"snapshot_path": path}
    async with serf_node("a", **quick) as a:
        a.send_event("x")
        await until(lambda: path.exists() and b"event-clock: 1\n" in path.read_bytes())


async def test_the_loop_goes_on_while_a_long_snapshot_is_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    loop, may_end, read = asyncio.get_running_loop(), threading.Event(), files.SnapshotFile.read

    def long(*what: Any) -> bytes:
        loop.call_soon_threadsafe(may_end.set)
        assert may_end.wait(SECONDS_MAX)
        return read(*what)

    monkeypatch.setattr(files.SnapshotFile, "read", long)
    async with serf_node("a", snapshot_path=tmp_path / "snapshot"):
        pass


async def test_a_node_can_be_closed_while_its_snapshot_is_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    reads, may_end, read = asyncio.Event(), threading.Event(), files.SnapshotFile.read
    loop = asyncio.get_running_loop()

    def long(*what: Any) -> bytes:
        loop.call_soon_threadsafe(reads.set)
        assert may_end.wait(SECONDS_MAX)
        return read(*what)

    monkeypatch.setattr(files.SnapshotFile, "read", long)
    for cancels in (False, True):
        reads.clear()
        may_end.clear()
        one = serf_node("a", snapshot_path=tmp_path / "snapshot")
        starting = asyncio.create_task(one.start())
        await reads.wait()
        if cancels:
            starting.cancel()
        else:
            await one.close()
        may_end.set()
        with pytest.raises(asyncio.CancelledError if cancels else gossip.ClosedError):
            await starting
