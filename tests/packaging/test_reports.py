"""A report of `bench/reports` runs as the manual says, without an editable install."""

import os
import re
import subprocess
import sys

import pytest

from tests.support.manual import ROOT

pytestmark = pytest.mark.sockets


@pytest.mark.slow
def test_the_processes_of_a_report_can_import_the_benchmarks():
    hidden = "PYTHONPATH", "PYTHONSAFEPATH"
    printed = subprocess.check_output(
        [sys.executable, "-m", "bench.reports.crash_times", "--kills", "1"],
        cwd=ROOT,
        env={name: value for name, value in os.environ.items() if name not in hidden},
        text=True,
        timeout=120,
    )
    assert re.search(r"^\| 10 \| \d", printed, re.M)
