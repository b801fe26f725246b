"""Messages about packages that are missing or too old."""

import subprocess
import sys
import tomllib
from pathlib import Path
from unittest.mock import Mock

import click
import pytest

import gossip
from gossip._util import packages
from gossip.agent.config.files import FileError, read
from gossip.cli.main import one_line_errors
from tests.support.processes import need


def test_a_hint_names_the_interpreter_and_a_tool_that_can_install_there(monkeypatch, tmp_path):
    monkeypatch.setattr(sys, "executable", "/opt/my tools/python")
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    (tmp_path / "with" / "pip").mkdir(parents=True)
    monkeypatch.setattr(sys, "path", [str(tmp_path / "with")])
    assert packages.install_hint("h2>=4") == "'/opt/my tools/python' -m pip install 'h2>=4'"
    monkeypatch.setattr(sys, "path", [])
    assert packages.install_hint("h2") == "uv pip install --python '/opt/my tools/python' h2"
    (tmp_path / "pipx_metadata.json").touch()
    assert packages.install_hint("h2") == f"pipx inject {tmp_path.name} h2"


def test_a_hint_asks_no_import_hook(monkeypatch):
    with monkeypatch.context() as patch:
        hook = Mock(["find_spec"], **{"find_spec.side_effect": AssertionError})
        patch.setattr(sys, "meta_path", [hook])
        patch.delitem(sys.modules, "pip", raising=False)
        assert packages.install_hint("h2").endswith(" h2")


@pytest.mark.parametrize(
    ("found", "is_enough"),
    [("5.9.9", False), ("5.18", True), ("5.18.0rc1", True), ("5.100.0", True), ("10.0", True)],
)
def test_versions_are_compared_as_numbers(monkeypatch, found, is_enough):
    monkeypatch.setattr("importlib.metadata.version", lambda _: found)
    monkeypatch.setitem(packages.OLDEST, "some", "5.18")
    if is_enough:
        packages.require("some")
    else:
        with pytest.raises(ImportError, match=f"needs some 5.18 or later, not {found}"):
            packages.require("some")


@pytest.mark.slow
def test_each_adapter_asks_for_the_version_of_its_extra():
    need("django", "flask")
    program = """
import importlib, importlib.metadata, re, sys, tomllib
import channels.layers, fastapi, limits, socketio
extras = tomllib.load(open(sys.argv[1], "rb"))["project"]["optional-dependencies"]
importlib.metadata.version = lambda _: "0.1"
del importlib.import_module("prometheus_client.registry").Collector  # as before 0.14
for name in "channels", "django", "fastapi", "flask", "limits", "prometheus", "socketio":
    try:
        importlib.import_module(f"gossip.contrib.{name}")
    except ImportError as error:
        print(extras[name][0] in str(error))
"""
    project = __file__.replace("tests/util/test_packages.py", "pyproject.toml")
    said = subprocess.check_output([sys.executable, "-P", "-c", program, project], text=True)
    assert said.split() == ["True"] * 7


def test_the_oldest_versions_are_the_bounds_of_the_extras():
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"].values()
    bounds = {each.partition(",")[0] for extra in extras for each in extra}
    assert {f"{name}>={version}" for name, version in packages.OLDEST.items()} <= bounds


@pytest.fixture
def make_old(monkeypatch):
    def make_old(package, module):
        __import__(module)
        version = lambda name: "0.1" if name == package else "999"  # noqa: E731
        monkeypatch.setattr("importlib.metadata.version", version)
        return f"needs {package} {packages.OLDEST[package]} or later, not 0.1"

    return make_old


def test_a_command_that_fails_beside_an_old_package_names_the_version_and_else_its_bug(make_old):
    make_old("h2", "aiohttp")
    with pytest.MonkeyPatch.context() as patched:
        patched.delitem(sys.modules, "h2", raising=False)  # it is old, but was not used
        with pytest.raises(AttributeError), one_line_errors():
            raise AttributeError
    advice = make_old("aiohttp", "aiohttp")
    with pytest.raises(click.ClickException, match=f"no such name; .*{advice}"), one_line_errors():
        raise AttributeError("no such name")


def test_a_rejected_cron_expression_names_an_old_parser(make_old):
    with pytest.raises(gossip.ArgumentError, match=make_old("cronsim", "cronsim")):
        gossip.App("site").every("* *")


@pytest.mark.slow  # hcl2 compiles its grammar on first use
def test_a_rejected_file_names_an_old_parser(make_old, tmp_path):
    (path := tmp_path / "agent.hcl").write_text("node_name = = 1")
    with pytest.raises(FileError, match=make_old("python-hcl2", "hcl2")):
        read(path)
