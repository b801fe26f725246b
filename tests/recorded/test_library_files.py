"""The files of the library, as each release wrote them. Those of agents and of Raft are opened in
tests/interop/test_recorded_files.py, and PostgreSQL's in tests/postgres."""

import asyncio
import dataclasses
import json
from base64 import b64decode

import pytest

import gossip
from gossip.sim import scenario
from tests.recorded import diary, ledger, library, shop
from tests.recorded.recordings import (
    FOLDER,
    ROOT,
    VERSIONS,
    archive_of,
    records_of,
    releases_with,
    unpack,
)
from tests.support.waiting import until

pytestmark = pytest.mark.sockets(runs=1)
each_release = pytest.mark.parametrize("version", VERSIONS)


def test_each_release_has_a_recording():
    """If this fails, run `python -m tests.recorded VERSION`."""
    rows = (ROOT / "docs/install.md").read_text().partition("| release | commit |\n")[2]
    listed = [row.split()[1] for row in rows.partition("\n\n")[0].splitlines()[1:]]
    assert listed == VERSIONS[::-1]
    assert {*FOLDER.iterdir()} == {*map(archive_of, listed)}


@each_release
async def test_a_key_file_and_a_keyring_give_their_keys(version, tmp_path):
    folder = unpack(version, "keys", tmp_path)
    async with gossip.Node(bind="127.0.0.1:0", key_file=folder / "key") as node:
        assert [*node.keyring.keys] == [b64decode((folder / "key").read_text())]
    async with gossip.Node(bind="127.0.0.1:0", keyring_file=folder / "keyring") as node:
        assert node.keyring.primary == library.KEYS[1]
        assert sorted(node.keyring.keys) == library.KEYS


@each_release
async def test_a_snapshot_gives_the_members_and_the_clock_of_events(version, tmp_path):
    settings = {"snapshot_path": unpack(version, "snapshot", tmp_path) / "snapshot"}
    async with (
        library.serf_node(version, "b") as b,
        library.serf_node(version, "a", rejoin_after_leave=True, **settings) as a,
    ):
        assert a.send_event("next", b"") == library.EVENTS + 1
        await until(lambda: {each.name for each in b.alive()} == {"a", "b"})


@each_release
def test_a_scenario_means_the_same_and_passes(version, tmp_path):
    folder = unpack(version, "scenario", tmp_path)
    loaded = scenario.load((folder / "scenario.toml").read_bytes())
    meaning = json.loads(json.dumps(dataclasses.asdict(loaded)))
    assert json.loads((folder / "meaning.json").read_text()).items() <= meaning.items()
    assert "agreed" in scenario.run(loaded, 1)


@pytest.mark.parametrize("version", releases_with("state"))
async def test_a_state_file_gives_its_records_and_its_deletions(version, tmp_path):
    folder = unpack(version, "state", tmp_path)
    async with (
        library.state_node("a", folder / "shared.db") as node,
        library.state_node("b", folder / "outdated.db") as outdated,
    ):
        assert dict(node.state.shared) == records_of(version)
        assert "deleted" in outdated.state.shared
        await outdated.join(str(node.address))
        await until(lambda: dict(outdated.state.shared) == records_of(version))
        assert dict(node.state.shared) == records_of(version)


@pytest.mark.parametrize("downtime", [5, shop.TEN_YEARS], ids=["at once", "in ten years"])
@pytest.mark.parametrize("version", releases_with("store"))
async def test_a_store_gives_its_entries_records_counts_and_slots(version, downtime, tmp_path):
    folder = unpack(version, "store", tmp_path)
    await shop.check(version, folder / "store", int((folder / "last_slot").read_text()), downtime)


@pytest.mark.parametrize("version", releases_with("backup"))
async def test_a_backup_is_restored_whole(version, tmp_path):
    folder, restored = unpack(version, "store", tmp_path), tmp_path / "restored"
    await asyncio.to_thread(library.command, version, "store", "copy", folder / "backup", restored)
    await shop.check(version, restored, int((folder / "last_slot").read_text()), 5)


@pytest.mark.parametrize("version", releases_with("checksum of a backup"))
async def test_the_checksum_of_a_backup_reveals_damage(version, tmp_path):
    file = unpack(version, "store", tmp_path) / "backup/store.db"
    file.write_bytes(file.read_bytes().replace(b"call Bo", b"call Jo"))
    with pytest.raises(gossip.ConfigError, match="damaged backup"):
        await diary.read(file.parent)


@pytest.mark.parametrize("version", releases_with("diary"))
async def test_a_stored_time_has_its_zone(version, tmp_path):
    reminder = await diary.read(unpack(version, "store", tmp_path) / "store")
    assert reminder == diary.Reminder(diary.AT, "call Bo")
    assert reminder.at.tzinfo == diary.AT.tzinfo


@pytest.mark.parametrize("version", releases_with("diary"))
async def test_the_stored_names_refuse_a_version_that_has_renamed_a_field(version, tmp_path):
    store = unpack(version, "store", tmp_path) / "store"
    with pytest.raises(gossip.StateError, match=r"cannot start: .*\btext\b"):
        await diary.read(store, diary.RenamedField)


@pytest.mark.parametrize("version", releases_with("ledger"))
async def test_a_stored_entry_that_broke_its_annotation_is_whole(version, tmp_path):
    store = unpack(version, "store", tmp_path) / "store"
    account = await ledger.read(store, ledger.CorrectedAccount)
    assert account == ledger.CorrectedAccount(ledger.BALANCE, ledger.FEES)


@pytest.mark.parametrize("version", releases_with("ledger"))
async def test_the_stored_schema_refuses_a_version_that_reads_a_dict_as_a_class(version, tmp_path):
    store = unpack(version, "store", tmp_path) / "store"
    with pytest.raises(gossip.StateError, match="reads a dict as a class"):
        await ledger.read(store, ledger.FeesAsClass)
