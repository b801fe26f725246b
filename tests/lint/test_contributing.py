"""CONTRIBUTING.md and ci/README.md name files that exist, and the program runs."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "CONTRIBUTING.md").read_text()
CI_PAGE = (ROOT / "ci/README.md").read_text()


def test_every_file_that_is_named_exists() -> None:
    paths = set(re.findall(r"(?<![\w/.])(?:gossip|tests|ci|docs)/[\w/.]+\.\w+\b", PAGE + CI_PAGE))
    assert len(paths) > 10
    assert [path for path in sorted(paths) if not (ROOT / path).exists()] == []


def test_the_core_among_puppets_does_what_the_page_says(
    capsys: pytest.CaptureFixture[str],
) -> None:
    (program,) = re.findall(r"^```python\n(.*?)^```$", PAGE, re.M | re.S)
    exec(program, {})
    assert "'suspected'" in capsys.readouterr().out


def test_each_script_with_a_shebang_can_be_run() -> None:
    files = [*ROOT.glob("ci/*"), *ROOT.glob("bench/peers/*"), *ROOT.glob("tests/interop/peers/*")]
    scripts = [path for path in files if path.is_file() and path.read_bytes().startswith(b"#!")]
    assert len(scripts) > 10
    assert [path.name for path in scripts if not path.stat().st_mode & 0o100] == []
