"""Messages about packages that are missing or too old."""

import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from gossip._util import packages
from tests.support.processes import need

ROOT = Path(__file__).parents[2]
EXTRAS = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]


def in_source(pattern):
    files = (ROOT / "gossip").rglob("*.py")
    return {found for each in files for found in re.findall(pattern, each.read_text())}


@pytest.mark.parametrize(
    ("found", "is_enough"),
    [("5.9.9", False), ("5.18", True), ("5.18.0rc1", True), ("5.100.0", True), ("10.0", True)],
)
def test_versions_are_compared_as_numbers(monkeypatch, found, is_enough):
    monkeypatch.setattr("importlib.metadata.version", lambda _: found)
    if is_enough:
        packages.require("some", "5.18", extra="more")
    else:
        text = f"needs some 5.18 or later, not {found}: install the extra [more] of gossip-core"
        with pytest.raises(ImportError, match=re.escape(text)):
            packages.require("some", "5.18", extra="more")


@pytest.mark.slow
def test_each_adapter_refuses_an_old_version_and_names_its_extra():
    need("django", "flask")
    program = """
import importlib, importlib.metadata
import channels.layers, fastapi, limits, socketio
importlib.metadata.version = lambda _: "0.1"
del importlib.import_module("prometheus_client.registry").Collector  # as before 0.14
for name in "channels", "django", "fastapi", "flask", "limits", "prometheus", "socketio":
    try:
        importlib.import_module(f"gossip.contrib.{name}")
    except ImportError as error:
        print(f"the extra [{name}]" in str(error))
"""
    said = subprocess.check_output([sys.executable, "-P", "-c", program], text=True)
    assert said.split() == ["True"] * 7


def test_each_required_version_is_the_bound_of_its_extra():
    required = in_source(r'\brequire\("(.+?)", "(.+?)", extra="(.+?)"\)')
    assert required
    for package, oldest, extra in required:
        assert f"{package}>={oldest}" in EXTRAS[extra]


def test_each_hint_names_an_extra():
    assert {"agent"} <= in_source(r"""install_hint\(["'](.+?)["']\)""") <= EXTRAS.keys()
