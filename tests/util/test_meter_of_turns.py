"""The meter of `bench/turns` sees planted faults. Its figures are processor time."""

import json
import subprocess
import sys

import pytest

from tests.support.manual import ROOT
from tests.support.processes import need

PROGRAM = """
import asyncio, sys, time
sys.path.append(sys.argv[2])
from bench.turns import meter, play, stage

exec(compile('''
def compute(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end: pass
''', meter.PACKAGE + "planted.py", "exec"))

@stage.scene(1)
async def planted(stage):
    async with stage.step("long"):
        compute(0.1)
    async with stage.step("sliced"):
        for _ in range(100):
            compute(0.001)
            await asyncio.sleep(0)
    async with stage.step("apart"):
        with stage.meter.apart():
            compute(0.1)
    async with stage.step("thread"):
        sys.setswitchinterval(100)
        await asyncio.to_thread(compute, 0.1)

play.play("planted", "1", sys.argv[1])
"""


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="the meter needs Linux")
@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_the_meter_finds_a_long_turn_and_a_thread_that_keeps_the_gil(loop):
    need("uvloop")
    output = subprocess.check_output([sys.executable, "-P", "-c", PROGRAM, loop, ROOT], timeout=120)
    rows = [json.loads(line) for line in output.splitlines()]
    assert [name for name, (ms, _), *_ in rows if ms > 50] == ["long"]
    assert rows[0][1][1].startswith("planted.py:")
    if getattr(sys, "_is_gil_enabled", lambda: True)():
        assert [name for name, _, (ms, _), *_ in rows if ms > 50] == ["thread"]
