"""Sets the version and the date of a release. Builds, tags and publishes nothing.

Usage: python ci/release.py VERSION. In CHANGELOG.md, `## VERSION (unreleased)` gets the date of
today. The Raft engine gets the same version. Ends with the commands that commit, test, tag and
upload; look at `git diff` first.
"""

from __future__ import annotations

import re
import subprocess
import sys
from datetime import date
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
NEXT_STEPS = """\
Commit the version, and build and test the files:

  git commit --all --message 'Release {version}' && ci/run release

Only a run that passes writes dist/SHA256SUMS. Then publish those files:

  (cd dist && sha256sum --check SHA256SUMS) &&
    twine upload dist/*-{version}-*.whl dist/*-{version}.tar.gz &&
    git tag v{version} && git push origin HEAD v{version}

The next commit must list this release in docs/install.md; see "After the release" in ci/README.md.
"""


def dated(changelog: str, version: str, day: date) -> str:
    """The changelog with this version released on that day."""
    heading = f"## {version} (unreleased)\n"
    if heading not in changelog:
        raise SystemExit(f"CHANGELOG.md has no line {heading.strip()!r}: write what is new there")
    return changelog.replace(heading, f"## {version} ({day})\n")


def numbered(project: str, version: str) -> str:
    """pyproject.toml, or gossip/_version.py, with this version."""
    return re.sub(r'(?m)^(version|_VERSION) = ".*"$', rf'\1 = "{version}"', project, count=1)


def main(version: str) -> None:
    if not re.fullmatch(r"\d+\.\d+\.\d+((a|b|rc)\d+)?", version):
        raise SystemExit(f"a version is like 1.2.3 or 1.2.3rc1, not {version!r}")
    if subprocess.run(["git", "diff", "--quiet", "HEAD"], cwd=ROOT).returncode != 0:
        raise SystemExit("there are changes that are not committed: a release is made of a commit")
    changelog = ROOT / "CHANGELOG.md"
    changelog.write_text(dated(changelog.read_text(), version, date.today()))
    for name in "pyproject.toml", "engine/pyproject.toml", "gossip/_version.py":
        project = ROOT / name
        project.write_text(numbered(project.read_text(), version))
    print(NEXT_STEPS.format(version=version), end="")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        raise SystemExit(__doc__)
    main(sys.argv[1])
