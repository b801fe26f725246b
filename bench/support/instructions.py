"""Counts instructions with callgrind. Unlike times, the counts do not depend on what else runs."""

from __future__ import annotations

import ctypes
import subprocess
import sys
from collections.abc import Callable
from functools import cache
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from bench import _loop
from bench.support import lab


@cache
def _callgrind() -> ctypes.CDLL:
    return ctypes.CDLL(sys.argv[1])  # `count` passes it


def counted(function: Callable[..., Any], *arguments: object) -> Any:
    """In the measured program: calls a function, and counts its instructions."""
    _callgrind().start()
    return _loop.counted(function, *arguments)


def report(name: str, units: int) -> None:
    """In the measured program: ends a figure. Its value is the instructions in all calls of
    `counted` since the last report, divided by `units`."""
    _callgrind().dump_and_stop()
    print(name, units, flush=True)


def total(dump: str, within: str) -> int:
    """The instructions in those binaries of a dump of callgrind whose paths contain `within`."""
    found, binary = 0, ""
    for previous, line in pairwise(dump.splitlines()):
        if line.startswith("ob="):
            binary = line
        elif line[:1].isdigit() and within in binary and not previous.startswith("calls="):
            found += sum(map(int, line.split()[1:]))  # after `calls=`, it would be the callee's
    return found


def count(module: str, within: str = "") -> dict[str, float]:
    """Runs a module under callgrind, and returns the figures that it reports."""
    with TemporaryDirectory() as folder:
        library = f"{folder}/callgrind.so"
        source = lab.PEERS / "c/callgrind.c"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
        options = "--instr-atstart=no", "--toggle-collect=__pyx_pw_*_loop_*counted"
        options += "--compress-strings=no", "--compress-pos=no"
        valgrind = "valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={folder}/out"
        command = [*valgrind, *options, sys.executable, "-P", "-m", module, library]
        lines = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout
        figures = {}
        for number, line in enumerate(lines.splitlines(), 1):
            name, units = line.split()
            figures[name] = total(Path(folder, f"out.{number}").read_text(), within) / int(units)
            assert figures[name] > 0, f"callgrind counted nothing for {name}"
        return figures
