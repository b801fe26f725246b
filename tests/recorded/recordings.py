"""The archives in tests/vectors/releases: one for each release, with the files that it wrote."""

import os
import re
import tarfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FOLDER = ROOT / "tests/vectors/releases"
COMMITS = dict(
    re.findall(r"^\| ([\d.]+) \| `(\w{8})\w{32}` \|$", (ROOT / "docs/install.md").read_text(), re.M)
)
VERSIONS = [*reversed(COMMITS)]
FIRST_RELEASE = {
    "state": "0.2.0",
    "raft": "0.2.0",
    "agent": "0.2.0",
    "large records": "0.3.0",
    "tags file": "0.3.0",
    "archive": "0.3.0",
    "intentions": "0.3.0",
    "external nodes": "0.3.0",
    "store": "0.5.0",
    "checks of defined services": "0.6.0",
    "deleted initial entries": "0.6.0",
    "remembered members": "0.9.0",
    "backup": "0.13.0",
    "checksum of a backup": "0.14.0",
    "diary": "0.14.0",
    "denials of files": "0.14.0",
    "keys before raft": "0.14.0",
    "ledger": "0.15.0",
    "name of an agent": "0.16.0",
    "crashes": "0.16.0",
}
RECORDS = {"flag": b"on", "binär": bytes(range(256)), "empty": b"", "large": b"large" * 20_000}


def has(version, data):
    """The first release of a kind of data may be the next one, which `VERSIONS` lacks."""
    return [*map(int, version.split("."))] >= [*map(int, FIRST_RELEASE[data].split("."))]


def releases_with(data):
    return [version for version in VERSIONS if has(version, data)]


def records_of(version):
    return {k: v for k, v in RECORDS.items() if k != "large" or has(version, "large records")}


def host(version, number):
    """Files hold the addresses of members, so each release has a fixed network. It is below those
    that `Network` leases."""
    return f"127.15.{VERSIONS.index(version)}.{number}"


def archive_of(version):
    return FOLDER / f"{version}.tar.xz"


def pack(version, folder):
    def without_owner(member):
        member.uid = member.gid = 0
        member.uname = member.gname = ""
        return member

    with tarfile.open(archive_of(version), "w:xz") as archive:
        for path in sorted(folder.iterdir()):
            archive.add(path, path.name, filter=without_owner)


def unpack(version, name, folder):
    """Returns the recorded folder `name`. An agent takes the times of its files for the time of its
    stop, so they are set as if it had just stopped."""
    with tarfile.open(archive_of(version)) as archive:
        members = [each for each in archive if Path(each.name).parts[0] == name]
        assert members, f"the recording of {version} has no {name}"
        archive.extraction_filter = lambda member, _: member  # keeps the modes of the files
        archive.extractall(folder, members)
    now = time.time()
    for member in members:
        os.utime(Path(folder, member.name), (now, now))
    return Path(folder, name)
