"""`python -m tests.recorded VERSION` builds a release of docs/install.md, and records its files.

It needs Go, and the server of `tests/interop/peers/postgres.sh`.
"""

import asyncio
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.interop.engine.pool import engine_site
from tests.interop.lab.postgres import POSTGRES
from tests.interop.lab.releases import site_of
from tests.recorded import agents, names
from tests.recorded.recordings import COMMITS, ROOT, archive_of, has, pack
from tests.support.postgres import Postgres


def record_library(version, folder, packages):
    with Postgres() as database:
        program = sys.executable, "-P", "-m", "tests.recorded.library"
        environment = os.environ | {"PYTHONPATH": f"{packages}:{ROOT}"}
        subprocess.run([*program, version, folder, database.url], env=environment, check=True)
        if has(version, "store"):
            options = "--no-owner", "--inserts", f"--file={folder}/postgres/dump.sql"
            subprocess.run([POSTGRES / "pg_dump", *options, database.url], check=True)


async def record_agent(version, kind, folder, packages):
    with tempfile.TemporaryDirectory() as place:
        async with agents.site_of_agents(version, kind, Path(place), packages) as site:
            await agents.write(site)
        shutil.move(Path(place, "a"), folder / f"agent-{kind}" / "a")


def check_is_anonymous(folder):
    """A name of a few letters occurs by chance in random bytes, so it counts only inside text."""
    name = re.escape(socket.gethostname())
    paths = [f"{each}/" for each in (ROOT, Path.home(), tempfile.gettempdir())]
    here = re.compile("|".join([*map(re.escape, paths), rf"[ \"@]{name}[ \".-]"]).encode())
    for path in folder.rglob("*"):
        if path.is_file() and (found := here.search(path.read_bytes())):
            sys.exit(f"{path.relative_to(folder)} has {found[0]!r} of this machine")


def main(version):
    commit = COMMITS[version]
    environment = os.environ | {"PYTHON": sys.executable}
    subprocess.run([ROOT / "tests/interop/peers/released.sh", commit], env=environment, check=True)
    packages = f"{engine_site(commit)}:{site_of(commit)}"
    with tempfile.TemporaryDirectory() as place:
        folder = Path(place)
        record_library(version, folder, packages)
        for kind, data in agents.KINDS.items():
            if has(version, data):
                (folder / f"agent-{kind}").mkdir()
                asyncio.run(record_agent(version, kind, folder, packages))
        if has(version, "name of an agent"):
            names.write(folder / "name", packages)
        check_is_anonymous(folder)
        pack(version, folder)
    print(f"{archive_of(version).relative_to(ROOT)}: {archive_of(version).stat().st_size} bytes")


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1] not in COMMITS:
        sys.exit(__doc__)
    main(sys.argv[1])
