"""A pytest plug-in that records the lines which each test runs, and the time of each that passes.

Child processes count for their test, if they exit normally.
It writes into the folder MUTANTS_RECORD, and watches the package in MUTANTS_PACKAGE.
"""

import json
import os
import time
from pathlib import Path

import coverage
import pytest

os.environ["COVERAGE_CORE"] = "ctrace"  # the default from Python 3.14 on cannot switch contexts
_folder = Path(os.environ["MUTANTS_RECORD"])
_coverage = coverage.Coverage(
    str(_folder / f"{os.getpid()}.lines"), config_file=False, include=os.environ["MUTANTS_PACKAGE"]
)
_seconds, _unusable = {}, set()
_CHILD_SETTINGS = """[run]
data_file = $MUTANTS_RECORD/child.lines
parallel = true
include = $MUTANTS_PACKAGE
context = $MUTANTS_TEST
disable_warnings = no-data-collected
"""


def pytest_collection_finish():
    settings = _folder / f"{os.getpid()}.ini"
    settings.write_text(_CHILD_SETTINGS)
    os.environ["COVERAGE_PROCESS_START"] = str(settings)
    _coverage.start()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    _coverage.switch_context(item.nodeid)
    os.environ["MUTANTS_TEST"] = item.nodeid
    began = time.monotonic()
    result = yield
    _seconds[item.nodeid] = time.monotonic() - began
    return result


def pytest_runtest_logreport(report):
    if not report.passed:
        _unusable.add(report.nodeid)


def pytest_sessionfinish():
    if _seconds:
        _coverage.stop()
        _coverage.save()
        passed = {test: seconds for test, seconds in _seconds.items() if test not in _unusable}
        (_folder / f"{os.getpid()}.json").write_text(json.dumps(passed))
