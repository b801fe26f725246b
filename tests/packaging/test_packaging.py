"""A build that cannot succeed says so at once; a release is dated and numbered."""

from __future__ import annotations

import os
import subprocess
import sys
from datetime import date
from pathlib import Path

import pytest

from ci import check_wheel, release

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.slow
def test_without_a_compiler_a_build_ends_with_one_line() -> None:
    pytest.importorskip("setuptools", reason="only a build needs it")
    build = subprocess.run(
        [sys.executable, "setup.py", "-q", "bdist_wheel"],
        cwd=ROOT,
        env={**os.environ, "CC": "no-such-compiler -pipe"},
        capture_output=True,
        text=True,
    )
    assert build.returncode != 0
    (line,) = (build.stdout + build.stderr).splitlines()
    assert "without a C compiler, no-such-compiler (" in line
    assert "ci/run wheels" in line


def test_a_release_dates_its_own_section_of_the_changelog() -> None:
    page = "## 0.3.0 (unreleased)\n\n* New.\n\n## 0.2.0 (2026-01-02)\n"
    day = date(2026, 12, 24)
    assert release.dated(page, "0.3.0", day) == page.replace("unreleased", "2026-12-24")
    with pytest.raises(SystemExit, match=r"no line '## 0\.2\.0 \(unreleased\)'"):
        release.dated(page, "0.2.0", day)


def test_a_release_changes_only_the_version_of_the_project() -> None:
    before = (ROOT / "pyproject.toml").read_text()
    changed = set(release.numbered(before, "9.8.7").splitlines()) - set(before.splitlines())
    assert changed == {'version = "9.8.7"'}


def test_the_engine_and_the_package_get_the_version_of_the_release(
    tmp_path: Path, monkeypatch
) -> None:
    (tmp_path / "CHANGELOG.md").write_text("## 9.8.7 (unreleased)\n")
    projects = [tmp_path / "pyproject.toml", tmp_path / "engine/pyproject.toml"]
    module = tmp_path / "gossip/_version.py"
    for project in *projects, module:
        project.parent.mkdir(exist_ok=True)
        project.write_text((ROOT / project.relative_to(tmp_path)).read_text())
    done = subprocess.CompletedProcess([], 0)
    monkeypatch.setattr(release, "ROOT", tmp_path)
    monkeypatch.setattr(release.subprocess, "run", lambda *_, **__: done)
    release.main("9.8.7")
    assert all('\nversion = "9.8.7"\n' in project.read_text() for project in projects)
    assert '\n_VERSION = "9.8.7"\n' in module.read_text()


@pytest.mark.parametrize("platform", ["linux_x86_64", "manylinux2014_aarch64", "musllinux_1_2_x"])
def test_the_wheel_of_each_platform_is_checked(platform: str) -> None:
    name = f"gossip_core-1-cp311-abi3-{platform}.whl"
    assert check_wheel.faults(name, [*check_wheel.NEEDED, "gossip/"]) == []
    assert check_wheel.faults(name, [*check_wheel.NEEDED, "gossip_core.libs/x.so"]) != []


def test_a_free_threaded_wheel_has_extensions_for_its_own_platform() -> None:
    ending = ".cpython-314t-aarch64-linux-musl.so"
    files = [name.replace(".abi3.so", ending) for name in check_wheel.NEEDED]
    assert check_wheel.faults("gossip_core-1-cp314-cp314t-musllinux_1_2_aarch64.whl", files) == []
    for other in ("cp315-cp315t-musllinux_1_2_aarch64", "cp314-cp314t-manylinux2014_aarch64"):
        assert check_wheel.faults(f"gossip_core-1-{other}.whl", files) != []


@pytest.mark.slow
@pytest.mark.parametrize(("version", "is_named"), [("1.9.7", True), ("1.100.0", False)])
def test_a_failed_build_of_the_engine_names_a_go_that_is_too_old(tmp_path, version, is_named):
    pytest.importorskip("setuptools", minversion="77", reason="only a build needs it")
    go = tmp_path / "go"
    go.write_text(f'#!/bin/sh\n[ "$1" = version ] && echo "go version go{version} linux/amd64"\n')
    go.chmod(0o755)
    build = subprocess.run(
        [sys.executable, "setup.py", "-q", "build", "--build-base", str(tmp_path / "build")],
        cwd=ROOT / "engine",
        env={**os.environ, "PATH": str(tmp_path)},
        capture_output=True,
        text=True,
    )
    assert build.returncode != 0
    assert ("or later, and this is Go " in build.stderr) == is_named
