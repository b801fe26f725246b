"""What pages and messages say about installing."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def test_every_extra_is_on_the_page_with_its_packages() -> None:
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"][
        "optional-dependencies"
    ]
    rows = re.findall(
        r"^\| (`.*?) \| (.*?) \|", (ROOT / "docs/install.md").read_text(), re.MULTILINE
    )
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


def test_each_release_has_its_commit_on_the_page_and_its_date_in_the_changelog():
    page, changelog = ((ROOT / name).read_text() for name in ("docs/install.md", "CHANGELOG.md"))
    commits = dict(re.findall(r"^\| ([\d.]+) \| `(\w{40})` \|$", page, re.M))
    newest, *earlier = re.findall(r"^## (.*)", changelog, re.M)
    assert all(re.fullmatch(r"[\d.]+ \(\d{4}-\d\d-\d\d\)", each) for each in earlier)
    # The commit of a release cannot name itself.
    assert commits.keys() - {newest.split()[0]} == {each.split()[0] for each in earlier}
