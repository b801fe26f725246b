"""An agent that ends without a goodbye: what it had registered is there again, without a gap."""

from __future__ import annotations

import asyncio
import os
import subprocess
import threading
from pathlib import Path

import pytest

import gossip
from gossip._io import files, limits
from gossip.catalog import HTTP, PID, TTL, Health, Instance, Script, Services, persistence
from gossip.catalog.persistence import RegistrationStore
from tests.support.catalog_nodes import no_room, node, services, until
from tests.support.nodes import SECONDS_MAX, SLOW_ENOUGH


async def restarted(folder: Path) -> dict[str, Health]:
    """What a new process finds of its own services."""
    async with node("a") as own, Services(own, folder=RegistrationStore(folder)) as found:
        return {id: found.find(each.name)[0].status for id, each in found.own.items()}


async def test_registrations_are_there_after_a_restart(tmp_path) -> None:
    folder = tmp_path / "x" / "registrations"
    async with node("a") as own, Services(own, folder=RegistrationStore(folder)) as first:
        checks = TTL(3600), HTTP("http://127.0.0.1:1/", interval=3600, headers={"X": "secret"})
        await first.register(
            *("web",), port=80, tags=["v1"], meta={"a": "b"}, weights=(3, 1), check=checks
        )
        await first.register("gone")
        await first.deregister("gone")
        await first.register("from-a-file", saved=False)
        await first.add_check(TTL(3600, id="disk", status=Health.WARNING))
        first.report("service:web:1", output="works")
        await own.close()
    assert {path.stat().st_mode & 0o077 for path in (folder, *folder.iterdir())} == {0}
    async with node("a") as own, Services(own, folder=RegistrationStore(folder)) as second:
        [web] = second.find("web")
        assert web.service == first.own["web"]
        assert second.own_checks == first.own_checks
        assert second.own_checks["service:web:1"].output == "works"
        assert list(second.own) == ["web"]


async def test_several_checks_of_the_node_are_there_after_a_restart(tmp_path) -> None:
    async with node("a") as own, Services(own, folder=RegistrationStore(tmp_path)) as first:
        for id in ("disk", "memory"):
            await first.add_check(TTL(3600, id=id, status=Health.WARNING))
        await own.close()
    for _ in range(2):  # the first restart writes them again
        async with node("a") as own, Services(own, folder=RegistrationStore(tmp_path)) as later:
            assert later.own_checks == first.own_checks
            await own.close()


async def test_what_files_define_now_is_not_kept_from_before(tmp_path) -> None:
    async with node("a") as own, Services(own, folder=RegistrationStore(tmp_path)) as first:
        await first.register("web")
        await first.register("web", saved=False)
        await first.add_check(TTL(3600, id="disk"), saved=False)
        await own.close()
    async with node("a") as own, Services(own, folder=RegistrationStore(tmp_path)) as second:
        assert (dict(second.own), dict(second.own_checks)) == ({}, {})


async def test_after_a_long_time_only_a_ttl_that_still_runs_keeps_its_status(tmp_path) -> None:
    async with node("a") as own, Services(own, folder=RegistrationStore(tmp_path)) as first:
        for name, seconds in (("short", 20), ("long", 3600)):
            await first.register(name, check=TTL(seconds))
            first.report(name)
        await own.close()
    os.utime(tmp_path, (0, tmp_path.stat().st_mtime - 60))
    assert await restarted(tmp_path) == {"short": "critical", "long": "passing"}


async def test_a_process_that_ended_meanwhile_is_not_registered_again(tmp_path, caplog) -> None:
    with subprocess.Popen(["sleep", "60"]) as process:
        async with node("a") as own, Services(own, folder=RegistrationStore(tmp_path)) as first:
            await first.register("job", check=PID(process.pid))
            await first.register("self", check=PID(os.getpid()))
            await first.add_check(PID(process.pid, id="job"))
            await first.add_check(TTL(3600, id="disk", status=Health.PASSING))
            await own.close()
        process.kill()
    (tmp_path / "broken.json").write_text("{")
    assert await restarted(tmp_path) == {"self": "critical"}  # by the node's check
    assert "check job is critical until" in caplog.text
    async with node("a") as own, Services(own, folder=RegistrationStore(tmp_path)) as found:
        checks = found.own_checks
        assert (checks["disk"].status, checks["job"].status) == ("passing", "critical")
        await found.remove_check("job")
        assert [each.name for each in found.find("self", passing=True)] == ["self"]
    assert f"process {process.pid} has ended" in caplog.text
    assert "broken.json is left out" in caplog.text


async def test_a_process_that_now_has_the_number_of_another_is_not_watched(
    tmp_path, monkeypatch, caplog
) -> None:
    async with node("a") as own, Services(own, folder=RegistrationStore(tmp_path)) as first:
        await first.register("job", check=PID(os.getpid()))
        await own.close()
    monkeypatch.setattr(persistence, "_process_start_time", lambda _: "later")
    assert await restarted(tmp_path) == {}
    assert f"process {os.getpid()} has ended" in caplog.text


async def test_a_program_that_may_not_run_any_more_is_not_run(tmp_path, caplog) -> None:
    async with node("a") as own, Services(own, folder=RegistrationStore(tmp_path)) as first:
        await first.register("web", check=Script(["/bin/true"], interval=3600))
        await own.close()
    async with (
        node("a") as own,
        Services(own, folder=RegistrationStore(tmp_path, {"script"})) as second,
    ):
        assert not second.own
    assert "a script check is not allowed" in caplog.text


async def test_once_the_disk_is_full_a_registration_is_refused_and_changes_nothing(
    tmp_path, monkeypatch, caplog
) -> None:
    store = RegistrationStore(tmp_path)
    async with node("a") as own, Services(own, folder=store) as first:
        await first.register("web", port=80, check=TTL(3600))
        await store.flush()
        with monkeypatch.context() as patched:
            patched.setattr(files, "write_all", no_room)
            await first.register("first")
            with pytest.raises(gossip.StateError, match="a restart may undo"):
                await store.flush()
            before = dict(first.own), dict(first.own_checks), dict(own.state.items())
            for refused in (
                first.register("web", port=81, check=TTL(3600, id="new")),
                first.register("db"),
                first.add_check(TTL(3600, id="disk")),
            ):
                with pytest.raises(gossip.StateError, match="No space left"):
                    await refused
            assert (dict(first.own), dict(first.own_checks), dict(own.state.items())) == before
            for status in "passing", "warning", "critical":
                first.report("web", status)
                with pytest.raises(gossip.StateError):
                    await store.flush()
        assert caplog.text.count("cannot be written") == 1
        await store.flush()
        await first.register("db")
        await own.close()
    with monkeypatch.context() as patched:
        patched.setattr(files, "write_all", no_room)  # nor does it keep services from coming back
        assert await restarted(tmp_path) == {"web": "critical", "first": "passing", "db": "passing"}


async def test_a_file_is_on_disk_before_it_replaces_a_confirmed_one(tmp_path, monkeypatch) -> None:
    """Otherwise a power loss after a change of status could leave an empty file."""
    synced, was_synced, fsync, replace = set(), [], os.fsync, os.replace

    def note_sync(descriptor):
        fsync(descriptor)
        synced.add(os.readlink(f"/proc/self/fd/{descriptor}"))

    def note_replace(source, target):
        was_synced.append(str(source) in synced)
        synced.clear()
        replace(source, target)

    store = RegistrationStore(tmp_path)
    async with node("a") as own, Services(own, folder=store) as first:
        await first.register("web", check=TTL(3600))
        await store.flush()
        monkeypatch.setattr(os, "fsync", note_sync)
        monkeypatch.setattr(os, "replace", note_replace)
        first.report("web")
        await store.flush()
        assert (was_synced, synced) == ([True], {str(tmp_path)})


async def test_a_disk_that_hangs_holds_neither_the_loop_nor_the_end(
    tmp_path, monkeypatch, caplog
) -> None:
    thaws, on_loop = threading.Event(), []

    def hanging(call):
        def hang(path, *more, **named):
            if str(tmp_path) in str(path):
                if threading.current_thread() is threading.main_thread():
                    on_loop.append(call.__name__)
                else:
                    thaws.wait(SECONDS_MAX)
            return call(path, *more, **named)

        return hang

    monkeypatch.setattr(limits, "DISK_END_SECONDS", 0.05)
    async with node("a") as own, Services(own, folder=RegistrationStore(tmp_path)) as first:
        for name in "open", "mkdir", "replace", "unlink", "utime":
            monkeypatch.setattr(os, name, hanging(getattr(os, name)))
        for name, saved in ("web", True), ("from-a-file", False):
            await first.register(name, check=TTL(3600), saved=saved)
            first.report(name)
            await until(first, name, ["a"], passing=True)
            await first.deregister(name)
    monkeypatch.undo()
    thaws.set()
    assert not on_loop
    assert "the disk does not answer" in caplog.text


async def test_a_restart_of_the_agent_leaves_no_gap(tmp_path) -> None:
    async with services("b") as b:
        seen: list[list[Instance]] = []

        async def follow() -> None:
            async for instances in b.watch("web", passing=True):
                seen.append(instances)

        async def life(tag: str, bind: str) -> str:
            own = node("a", b.node, bind=bind)
            async with own, Services(own, folder=RegistrationStore(tmp_path), grace=60) as a:
                address = str(own.address)
                await a.register("web", tags=[tag], check=TTL(3600, status=Health.PASSING))
                async for instances in b.watch("web"):
                    if [each.tags for each in instances] == [(tag,)]:
                        break
                await own.close()
            return address

        following = asyncio.create_task(follow())
        address = "127.0.0.1:0"
        for tag in ("1", "2", "3"):
            address = await life(tag, address)
        following.cancel()
    assert seen[0] == []
    assert [] not in seen[1:]


@pytest.mark.parametrize(("grace", "left"), [(3600, ["a"]), (1, []), (0, [])])
async def test_services_outlive_a_crashed_agent_for_a_while(grace, left) -> None:
    fields = SLOW_ENOUGH | {"crash_evidence": True}
    async with services("b", **fields) as b:
        failed = b.node.events(gossip.MemberFailed)
        own = node("a", b.node, **fields)
        async with own, Services(own, grace=grace) as a:
            await a.register("web")
            await until(b, "web", ["a"], passing=True)
            await own.close()
        async for event in failed:
            if isinstance(event, gossip.MemberFailed):
                assert event.cause == "crashed"
                break
        await until(b, "web", left, passing=True)
