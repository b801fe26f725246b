"""What pages and messages say about installing."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path

from packaging.version import Version

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs/install.md").read_text()
CHANGELOG = (ROOT / "CHANGELOG.md").read_text()
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
COMMITS = dict(re.findall(r"^\| (\d\S+) \| `(\w{40})` \|$", PAGE, re.M))


def test_every_extra_is_on_the_page_with_its_packages() -> None:
    extras = PROJECT["optional-dependencies"]
    rows = re.findall(r"^\| (`.*?) \| (.*?) \|", PAGE, re.MULTILINE)
    listed = {
        extra: re.findall(r"`(.+?)` ?([\d.]*)", cell)
        for names, cell in rows
        for extra in re.findall(r"`(.+?)`", names)
    }
    for extra, packages in extras.items():
        wanted = [package.partition(",")[0].partition(">=")[::2] for package in packages]
        assert listed[extra] in (wanted, []), extra


def test_nothing_is_to_be_installed_from_an_index_that_does_not_have_it() -> None:
    files = [ROOT / "README.md", *(ROOT / "docs").rglob("*.md"), *(ROOT / "gossip").rglob("*.py")]
    named = re.compile(r"install '?gossip-core(?!\[\w+\] @)")
    assert [str(path) for path in files if named.search(path.read_text())] == []


def test_each_earlier_release_has_its_date_in_the_changelog():
    _, *earlier = re.findall(r"^## (.*)", CHANGELOG, re.M)
    assert all(re.fullmatch(r"[\d.]+ \(\d{4}-\d\d-\d\d\)", each) for each in earlier)


def test_each_release_has_its_commit_on_the_page():
    released = re.findall(r"^## (\S+) \(\d", CHANGELOG, re.M)
    # The commit of a release cannot name itself. The next one has another version.
    own = {PROJECT["version"]}
    assert {*released} - own == COMMITS.keys() - own


def test_the_commands_install_the_newest_release_on_the_page():
    newest = max(COMMITS, key=Version)
    assert re.findall(r"\.git@(\w+)", PAGE) == [COMMITS[newest]]
    assert re.findall(r"gossip_core-([\d.]+)-", PAGE) == [newest]
