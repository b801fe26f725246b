"""Counts instructions with callgrind. Unlike times, the counts do not depend on what else runs."""

from __future__ import annotations

import ctypes
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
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


@contextmanager
def in_all_threads() -> Iterator[None]:
    """In a program measured with `only_counted=False`: counts all that runs in the block."""
    _callgrind().start()
    yield
    _callgrind().stop()


def report(name: str, units: int, *, stop: bool = True) -> None:
    """In the measured program: ends a figure. Its value is the instructions that were counted
    since the last report, divided by `units`."""
    _callgrind().dump()
    if stop:
        _callgrind().stop()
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


def count(module: str, within: str = "", *, only_counted: bool = True) -> dict[str, float]:
    """Runs a module under callgrind, and returns the figures that it reports. Of several reports
    with one name, the least counts, because timers add to the others."""
    with TemporaryDirectory() as folder:
        library = f"{folder}/callgrind.so"
        source = lab.PEERS / "c/callgrind.c"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
        options = ["--instr-atstart=no", "--compress-strings=no", "--compress-pos=no"]
        if only_counted:
            options.append("--toggle-collect=__pyx_pw_*_loop_*counted")
        valgrind = "valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={folder}/out"
        command = [*valgrind, *options, sys.executable, "-P", "-m", module, library]
        lines = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout
        figures: dict[str, float] = {}
        for number, line in enumerate(lines.splitlines(), 1):
            name, units = line.split()
            found = total(Path(folder, f"out.{number}").read_text(), within) / int(units)
            figures[name] = min(found, figures.get(name, found))
            assert found > 0, f"callgrind counted nothing for {name}"
        return figures
