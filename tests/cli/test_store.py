"""`gossip store`, with folders. tests/postgres copies one to PostgreSQL."""

import asyncio
import json
import os
import shlex
import shutil
import signal
import stat
import subprocess
import sys
from contextlib import closing
from hashlib import sha256

import pytest
from click.testing import CliRunner

import gossip
from gossip._store import limits
from gossip._store.copy import checksum
from gossip._store.rows import Get, StoreError, Swap
from gossip._store.sqlite import SQLite
from gossip.cli.main import main
from tests.support.manual import block
from tests.support.store_suite import Stores, all_rows
from tests.support.waiting import SECONDS_MAX


@pytest.fixture
def folder(tmp_path, monkeypatch):
    async def fill():
        async with Stores(tmp_path / "site") as connect:
            for store in await connect(), await connect("shop"):
                for key in b"alice", b"\x1b\xff", b"":
                    await store.swap("entries/site/é", key, 0, b"v" + key, used=7, mark=1)

    asyncio.run(fill())
    monkeypatch.setenv("GOSSIP_STORE", str(tmp_path / "site"))
    return tmp_path / "site"


def run(*words, code=0):
    done = CliRunner().invoke(main, ["store", *map(str, words)], catch_exceptions=False)
    assert done.exit_code == code, done.output
    return done.output


def rows(folder):
    async def read():
        async with Stores(folder) as connect:
            stores = await connect(), await connect("shop")
            return [await all_rows(store, "entries/site/é") for store in stores]

    return asyncio.run(read())


def test_list_shows_spaces_keys_and_values(folder):
    assert [line.split() for line in run("list").splitlines()[3:]] == [
        ["shop", "entries/site/é", "3"],
        ["shop", "store", "1"],
    ]
    assert run("list", "entries/site/é") == "\n\\x1b\\xff\nalice\n"
    assert "alice  b'valice'\n" in run("list", "entries/site/é", "--values")
    *_, last = run("list", "entries/site/é", "--values", "--format", "json").splitlines()
    fields = {"key": "alice", "key_hex": "616c696365", "value_hex": "76616c696365"}
    assert json.loads(last).items() >= fields.items()
    assert "has no rows in entries with the label ''" in run("list", "entries", code=1)


def test_delete_touches_only_the_named_rows(folder):
    assert "either a KEY or --all" in run("delete", "entries/site/é", code=2)
    assert "holds the ID" in run("delete", "store", "--all", code=2)
    assert "has no row b'bob'" in run("delete", "entries/site/é", "bob", code=1)
    assert run("delete", "entries/site/é", "--hex", "1bff") == "deleted 1 row\n"
    run("delete", "entries/site/é", "")
    assert [*map(len, rows(folder))] == [1, 3]
    assert run("delete", "entries/site/é", "--all", "--label", "shop") == "deleted 3 rows\n"
    assert [*map(len, rows(folder))] == [1, 0]


@pytest.mark.sockets
@pytest.mark.parametrize("first", ["at_all", "at_owner"])
async def test_a_running_worker_stops_serving_a_deleted_row(tmp_path, monkeypatch, first):
    monkeypatch.setattr("gossip._app.limits.CACHED_ROW_SECONDS", 0)
    monkeypatch.setattr("gossip._app.limits.RECHECK_SECONDS", SECONDS_MAX)
    app = gossip.App("site")
    views = gossip.Entries[str, int]()

    @app.function(handover=views)
    async def count(user: str) -> int:
        views[user] = views.get(user, 0) + 1
        return views[user]

    @app.function()
    async def users() -> list[str]:
        return sorted(views)

    async with gossip.Node("w", bind="127.0.0.1:0", store=tmp_path) as node, app.run(node):
        await asyncio.gather(count.at_owner("alice"), count.at_owner("bob"))
        run("delete", "entries/site/count", "alice", "--store", tmp_path)
        if first == "at_all":
            assert await users.at_all() == {"w": ["bob"]}
        assert [await count.at_owner(user) for user in ("alice", "bob")] == [1, 2]


def test_only_create_and_copy_make_a_store(tmp_path):
    assert "no such file" in run("list", "--store", tmp_path / "typo", code=1)
    assert "no such file" in run("copy", tmp_path / "typo", tmp_path / "new", code=1)
    assert "s3cret" not in run("list", "--store", "mysql://a:s3cret@db", code=2)
    assert [*tmp_path.iterdir()] == []
    run("create", "--store", tmp_path / "new")
    assert run("list", "--store", tmp_path / "new").split() == ["LABEL", "SPACE", "ROWS"]


def test_copy_keeps_all_columns_and_refuses_a_target_with_rows(folder, tmp_path):
    output = run("copy", folder, tmp_path / "new")
    assert output.endswith("copied and checked 8 rows\n")
    assert "warning" not in output
    assert rows(tmp_path / "new") == rows(folder)
    assert "the target is not empty" in run("copy", folder, tmp_path / "new", code=1)


def test_a_copy_has_another_id_under_each_label(folder, tmp_path):
    run("copy", folder, tmp_path / "new")
    ids = {
        run("list", "store", "--values", "--store", store, "--label", label)
        for store in (folder, tmp_path / "new")
        for label in ("", "shop")
    }
    assert len(ids) == 4


def test_copy_warns_of_a_change_to_a_row_that_it_has_checked(folder, tmp_path, monkeypatch):
    """Only a folder can keep workers out. The source's own connection stands in for one."""
    scan, reads = SQLite.scan, []

    def scan_and_write(self, space, start, values):
        if self._path.parent == folder and (space, start) == ("shop/store", b""):
            reads.append(space)
            if len(reads) == 2:  # the check of the last space
                assert self.swap([Swap("/store", b"late", 0, 1, b"")]) == [True]
        return scan(self, space, start, values)

    monkeypatch.setattr(SQLite, "scan", scan_and_write)
    assert "warning: the source has changed" in run("copy", folder, tmp_path / "new")


def test_copy_refuses_a_folder_that_workers_use(folder, tmp_path):
    with closing(SQLite(str(folder), False)):
        assert "workers use it" in run("copy", folder, tmp_path / "new", code=1)


def test_workers_refuse_a_copy_that_failed_its_check_until_it_is_repeated(folder, tmp_path):
    swap = SQLite.swap
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(SQLite, "swap", lambda self, swaps: swap(self, swaps[:2]))
        assert "the copy differs" in run("copy", folder, tmp_path / "new", code=1)
    with pytest.raises(gossip.ConfigError, match="incomplete copy"):
        rows(tmp_path / "new")
    assert "incomplete copy" in run("copy", tmp_path / "new", tmp_path / "third", code=1)
    run("copy", folder, tmp_path / "new")
    assert rows(tmp_path / "new") == rows(folder)


def test_a_row_is_listed_with_its_value_and_deleted(folder):
    async def count():
        async with Stores(folder) as connect:
            await (await connect()).swap("entries/site/count", b"alice", 0, b"1")

    asyncio.run(count())
    assert run("list", "entries/site/count", "--values") == "alice  b'1'\n"
    assert run("delete", "entries/site/count", "alice") == "deleted 1 row\n"


def files(folder):
    return {each.name: stat.S_IMODE(each.stat().st_mode) for each in folder.iterdir()}


def assert_refused_as_incomplete(backup):
    with pytest.raises(gossip.ConfigError, match="incomplete copy"):
        rows(backup)
    assert "incomplete copy" in run("copy", backup, backup.with_name("restored"), code=1)


def test_the_manual_backs_up_a_running_store_to_a_private_file_and_restores_it(folder, tmp_path):
    def run_line(text):
        line = text.replace("/backup/", f"{tmp_path}/backup/")
        return run(*shlex.split(line.replace("/var/lib/site", str(tmp_path / "restored")))[2:])

    umask = os.umask(0)
    try:
        with closing(SQLite(str(folder), False)):
            assert "saved and checked 8 rows" in run_line(block("docs/store.md", "store backup"))
    finally:
        os.umask(umask)
    assert files(tmp_path / "backup") == {"monday": 0o700}
    assert files(tmp_path / "backup/monday") == {"store.db": 0o600}
    run_line(block("docs/store.md", "store copy /backup"))
    assert rows(tmp_path / "restored") == rows(folder)


@pytest.mark.parametrize("part", [b"valice", b"alice", b"shop/entries"])
def test_a_backup_with_one_changed_bit_is_not_copied(folder, tmp_path, part):
    run("backup", saved := tmp_path / "saved")
    data = (saved / "store.db").read_bytes()
    (saved / "store.db").write_bytes(data.replace(part, part[:-1] + bytes([part[-1] ^ 1])))
    assert "damaged backup" in run("copy", saved, tmp_path / "restored", code=1)
    assert "damaged backup" in run("backup", tmp_path / "second", "--store", saved, code=1)
    assert set(files(tmp_path)) == {"site", "saved"}


@pytest.fixture
def damaged(folder, tmp_path):
    run("backup", saved := tmp_path / "saved")
    data = (saved / "store.db").read_bytes()
    (saved / "store.db").write_bytes(data.replace(b"valice", b"valicd"))
    return saved


def test_workers_refuse_a_damaged_backup_as_their_store(damaged):
    for _ in range(2):  # a refused worker leaves the checksum in place
        with pytest.raises(gossip.ConfigError, match="damaged backup"):
            rows(damaged)


def test_workers_use_a_whole_backup_as_their_store(folder, tmp_path):
    run("backup", saved := tmp_path / "saved")
    assert rows(saved) == rows(folder)


def test_a_backup_that_a_worker_has_no_time_to_check_must_be_copied(folder, tmp_path, monkeypatch):
    run("backup", saved := tmp_path / "saved")
    monkeypatch.setattr(limits, "BACKUP_CHECK_SECONDS", -1)
    for _ in range(2):
        with pytest.raises(gossip.ConfigError, match=r"cannot be checked.*gossip store copy"):
            rows(saved)
    run("copy", saved, restored := tmp_path / "restored")
    assert rows(restored) == rows(folder)


def test_a_write_of_another_worker_during_the_check_is_no_damage(folder, tmp_path, monkeypatch):
    run("backup", saved := tmp_path / "saved")
    spaces = SQLite.spaces

    def write_first(engine, prefix):
        with closing(SQLite(str(saved), True)) as other:
            other.swap([Swap("/other", b"k", 0, 1, b"v")])
        return spaces(engine, prefix)

    monkeypatch.setattr(SQLite, "spaces", write_first)
    assert rows(saved) == rows(folder)


def test_the_checksum_of_saved_backups_keeps_its_formula(tmp_path):
    with closing(SQLite(str(tmp_path), True)) as engine:
        engine.swap([Swap("/s", b"k", 0, 1, b"v", 2, 3)])
        assert checksum(engine) == sha256(b"\x96\xa2/s\xc4\x01k\x01\xc4\x01v\x02\x03").hexdigest()


@pytest.mark.parametrize("change", [(0, 9, b"new"), (1, 9, b"changed"), (1, 0, None)])
def test_a_backup_that_has_served_as_a_store_is_copied_with_its_changes(tmp_path, change):
    site, saved, key = tmp_path / "site", tmp_path / "saved", b"k" if change[0] else b"other"
    with closing(SQLite(str(site), True)) as worker:
        worker.swap([Swap("/s", b"k", 0, 1, b"v")])
    run("backup", saved, "--store", site)
    with closing(SQLite(str(saved), True)) as worker:
        assert worker.swap([Swap("/s", key, *change)]) == [True]
    run("copy", saved, tmp_path / "restored")
    with closing(SQLite(str(tmp_path / "restored"), False)) as worker:
        assert worker.get([Get("/s", key)])[0].value == change[2]


def test_a_backup_is_refused_beside_the_log_of_a_crashed_store(folder, tmp_path):
    before, saved, crashed = rows(folder), tmp_path / "saved", tmp_path / "crashed"
    run("backup", saved)
    run("list", "--store", saved)  # none of these may cost the backup its protection
    run("copy", saved, tmp_path / "restored")
    run("backup", saved, code=1)
    with closing(SQLite(str(folder), True)) as worker:
        worker.swap([Swap("shop/entries/site/%C3%A9", b"to undo", 0, 1, b"v")])
        subprocess.run(["cp", "-r", folder, crashed], check=True)
    shutil.copy(saved / "store.db", crashed)
    with pytest.raises(gossip.ConfigError, match=r"delete store\.db-wal and store\.db-shm"):
        rows(crashed)
    for name in "store.db-wal", "store.db-shm":
        (crashed / name).unlink()
    assert rows(crashed) == before


def test_a_backup_lacks_what_workers_write_after_its_start(folder, tmp_path, monkeypatch):
    before, scan, versions = rows(folder), SQLite.scan, iter(range(1, 1000))

    def write_and_scan(self, space, start, values):
        key = b"%d" % next(versions)
        assert worker.swap([Swap("shop/entries/site/%C3%A9", key, 0, 1, b"late")]) == [True]
        return scan(self, space, start, values)

    with closing(SQLite(str(folder), False)) as worker, monkeypatch.context() as patch:
        patch.setattr(SQLite, "scan", write_and_scan)
        run("backup", tmp_path / "saved")
    assert rows(tmp_path / "saved") == before != rows(folder)


def test_a_backup_replaces_no_store_and_no_other_file(folder, tmp_path):
    run("backup", tmp_path / "saved")
    (tmp_path / "other").mkdir()
    (tmp_path / "other/store.db").write_text("the notes of another program")
    for target in folder, tmp_path / "saved":
        assert "give each backup a new folder" in run("backup", target, code=1)
    run("backup", tmp_path / "other", code=1)
    assert "file exists" in run("backup", tmp_path / "other/store.db", code=1)
    assert "must be a folder" in run("backup", "postgresql://127.0.0.1/site", code=2)
    assert (tmp_path / "other/store.db").read_text() == "the notes of another program"
    assert [*map(len, rows(folder) + rows(tmp_path / "saved"))] == [3] * 4


def test_a_second_backup_to_the_same_folder_is_refused(folder, tmp_path, monkeypatch):
    sync, refusals = SQLite.sync, []

    def start_another(self):
        monkeypatch.setattr(SQLite, "sync", sync)
        refusals.append(run("backup", tmp_path / "saved", code=1))

    monkeypatch.setattr(SQLite, "sync", start_another)
    run("backup", tmp_path / "saved")
    assert "another backup is writing" in refusals[0]
    assert rows(tmp_path / "saved") == rows(folder)


@pytest.mark.parametrize("fault", ["write", "close"])
def test_a_full_disk_leaves_an_incomplete_backup_without_rows(folder, tmp_path, fault):
    saved, close = tmp_path / "saved", SQLite.close

    def fail(self):
        raise StoreError("its disk is full")

    def keep_the_log(self):
        close(self)
        if self._path.parent == saved:
            (saved / "store.db-wal").touch()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(SQLite, *{"write": ("sync", fail), "close": ("close", keep_the_log)}[fault])
        assert f"cannot back up to {saved}: its disk is full" in run("backup", saved, code=1)
    assert files(saved) == {"store.db": 0o600}
    assert run("list", "--store", saved).split() == ["LABEL", "SPACE", "ROWS"]
    assert_refused_as_incomplete(saved)
    run("backup", saved)
    assert rows(saved) == rows(folder)


KILLED_AT_A_WRITE = """
import itertools, os, sys
from gossip._store.sqlite import SQLite
from gossip.cli.main import main
swap, count = SQLite.swap, itertools.count(1)
SQLite.swap = lambda *given: os.kill(os.getpid(), 9) if next(count) == {} else swap(*given)
main(["store", "backup", sys.argv[1]])
"""


@pytest.mark.slow
@pytest.mark.parametrize("write", [1, 2, 4, 8])
def test_a_killed_backup_never_looks_whole_and_can_be_repeated(folder, tmp_path, write):
    saved = tmp_path / "saved"
    killed = subprocess.run([sys.executable, "-c", KILLED_AT_A_WRITE.format(write), saved])
    assert killed.returncode == -signal.SIGKILL
    if write == 1:
        assert "no such file" in run("copy", saved, tmp_path / "restored", code=1)
    else:
        assert_refused_as_incomplete(saved)
    run("backup", saved)
    assert rows(saved) == rows(folder)


@pytest.mark.slow
def test_a_backup_shows_its_progress_on_a_terminal(folder, tmp_path):
    screen, terminal = os.openpty()
    with open(screen, "rb", 0) as shown, open(terminal, "wb") as errors:
        command = sys.executable, "-m", "gossip", "store", "backup", tmp_path / "saved"
        subprocess.run(command, stderr=errors, check=True)
        assert b"100%" in shown.read(65536)
    assert "%" not in run("backup", tmp_path / "second").replace(str(tmp_path), "")
