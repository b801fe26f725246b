"""The clock of a session keeps counting while the machine is suspended."""

import runpy
import sys
import time

import pytest

from gossip.consensus import session


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has CLOCK_BOOTTIME")
def test_a_python_without_the_name_of_the_boot_clock_still_reads_that_clock(monkeypatch):
    boot_clock = getattr(time, "CLOCK_BOOTTIME", 7)
    monkeypatch.delattr(time, "CLOCK_BOOTTIME", raising=False)
    assert runpy.run_path(session.__file__)["_CLOCK"] == boot_clock
