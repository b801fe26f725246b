"""The store as each release wrote it into PostgreSQL; see tests/recorded."""

import subprocess

import pytest

from tests.interop.lab.postgres import POSTGRES
from tests.recorded import shop
from tests.recorded.recordings import releases_with, unpack


@pytest.mark.parametrize("version", releases_with("store"))
async def test_a_dump_gives_its_entries_records_counts_and_slots(
    version, postgres, database, tmp_path
):
    folder, url = unpack(version, "postgres", tmp_path), postgres.url_of(database)
    load = POSTGRES / "psql", "-Xq", "--set=ON_ERROR_STOP=1", f"--file={folder}/dump.sql", url
    subprocess.run(load, check=True, stdout=subprocess.DEVNULL)
    await shop.check(version, url, int((folder / "last_slot").read_text()), 5)
