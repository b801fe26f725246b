"""A program that lies in a checkout beside the source package, after `pip install .`."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

import gossip

INSTALLED = Path(gossip.__file__).parent


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A folder with the source package, not built, and a program of the user's."""
    built = shutil.ignore_patterns("*.so", "*.c", "*.pxi", "*.pyx", "__pycache__")
    shutil.copytree(INSTALLED, tmp_path / "gossip", ignore=built)
    (tmp_path / "program.py").write_text("import gossip")
    return tmp_path


def run(program: Path) -> subprocess.CompletedProcess[str]:
    """Python with the program's folder first, as it is by default, and behind it the installed."""
    packages = os.pathsep.join([str(INSTALLED.parent), sysconfig.get_path("platlib")])
    ours = {"PYTHONPATH": packages}
    rest = {key: text for key, text in os.environ.items() if not key.startswith("PYTHON")}
    # -S: an editable install would otherwise find the modules that are missing here.
    return subprocess.run(
        [sys.executable, "-S", program], capture_output=True, text=True, env=rest | ours
    )


def test_one_line_says_what_to_do(checkout: Path) -> None:
    assert run(checkout / "program.py").stderr.splitlines()[-1] == (
        f"ImportError: gossip is imported from its source folder {checkout / 'gossip'}, "
        "which is not built: start in another folder, or build it with `pip install -e .`"
    )


def test_another_missing_module_is_named_as_ever(checkout: Path) -> None:
    (checkout / "gossip/_core.py").write_text("import missing_here")
    done = run(checkout / "program.py")
    text = "ModuleNotFoundError: No module named 'missing_here'"
    assert done.stderr.splitlines()[-1].startswith(text)  # Python 3.15 adds advice
