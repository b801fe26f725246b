"""A plain `pytest` runs each test once, although no worker collects them all."""

import os
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

TEST = """
import os

with open("imports", "a") as log:
    print(__name__, file=log)

def test_{name}():
    {body}
"""


@pytest.fixture
def run(pytester, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]), prepend=os.pathsep)
    pytester.makeini("[pytest]\ntestpaths = suite")
    plugins = "-pxdist.plugin", "-ptests.support.shares", "-ptests.support.parallel"

    def run(*options, **bodies):
        for name, body in bodies.items():
            pytester.makepyfile(**{f"suite/test_{name}": TEST.format(name=name, body=body)})
        return pytester.runpytest_subprocess(*plugins, "-n2", *options)

    return run


def test_each_file_is_imported_and_run_by_one_worker(run, pytester):
    result = run(a="pass", b="pass", c="pass")
    result.assert_outcomes(passed=3)
    result.stdout.fnmatch_lines(["... *[[]100%[]]"])
    assert result.ret == pytest.ExitCode.OK
    assert sorted((pytester.path / "imports").read_text().split()) == ["test_a", "test_b", "test_c"]


def test_a_crash_names_its_test_and_interrupts_the_run(run):
    result = run(a="os._exit(1)", b="pass", c="pass")
    result.stdout.fnmatch_lines(["FAILED suite/test_a.py::test_a*", "*gw0 did not run the rest*"])
    assert result.ret == pytest.ExitCode.INTERRUPTED
