"""Runs whole folders of tests in several processes, and single files or tests in one.

`-n 0` turns the processes off, and `-n 4` on. As root, each process gets a network namespace of its
own, so that no test meets the ports of another.
"""

import ctypes
import fcntl
import os
import socket
import struct
from contextlib import suppress
from itertools import groupby
from pathlib import Path

import pytest

from .shares import can_share, share_files

TESTS = Path(__file__).parents[1]
WORKERS_PER_CORE = 3  # many tests wait for sockets and child processes
WORKERS_MAX = 8  # each worker takes seconds to start
CLONE_NEWNET, CAP_NET_ADMIN, SIOCSIFFLAGS, IFF_UP = 0x40000000, 12, 0x8914, 1


@pytest.hookimpl(wrapper=True)
def pytest_cmdline_main(config):
    options = config.option
    undecided = getattr(options, "numprocesses", 0) is None and not hasattr(config, "workerinput")
    if undecided and not options.usepdb and all(map(_is_parallel_folder, config.args)):
        options.numprocesses = min(WORKERS_PER_CORE * (os.cpu_count() or 1), WORKERS_MAX)
    if getattr(options, "numprocesses", 0) and options.dist == "no":
        # A file stays in one worker, so a fixture of a module is made once.
        options.dist, options.loadscopereorder = "loadfile", False
        if can_share(config):
            share_files(config)
    return (yield)


def pytest_configure(config):
    if hasattr(config, "workerinput"):
        _enter_network_namespace()


def _enter_network_namespace():
    """Where that is not permitted, the workers share the machine's ports."""
    if _may_configure_interfaces() and ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0:
        with socket.socket() as control:
            fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sh22x", b"lo", IFF_UP))


def _may_configure_interfaces():
    """A container may permit a new namespace, but not bringing up its loopback interface."""
    with suppress(OSError):
        mask = Path("/proc/self/status").read_text().partition("CapEff:")[2].split()[0]
        return bool(int(mask, 16) >> CAP_NET_ADMIN & 1)
    return False


def _is_parallel_folder(argument):
    """The tests with real peers run side by side in one event loop instead."""
    path = Path(argument).resolve()
    return path.is_dir() and TESTS in path.parents and not path.is_relative_to(TESTS / "interop")


def pytest_collection_modifyitems(config, items):
    """Puts files that mostly wait between files that compute, so that the cores stay busy.

    The quick tests of the core come last, so that all workers end at about the same time.
    """
    if not hasattr(config, "workerinput"):
        return
    files = [list(tests) for _, tests in groupby(items, lambda item: item.path)]
    spans = {"sockets": (0.0, 0.8), "others": (0.0, 0.9), "core": (0.3, 1.0)}
    groups = {name: [] for name in spans}
    for tests in files:
        groups[_group_of(tests[0])].append(tests)
    placed = [
        (start + (end - start) * number / len(groups[name]), tests)
        for name, (start, end) in spans.items()
        for number, tests in enumerate(groups[name])
    ]
    items[:] = [item for _, tests in sorted(placed, key=lambda each: each[0]) for item in tests]


def _group_of(item):
    if item.get_closest_marker("sockets"):
        return "sockets"
    return "core" if item.path.is_relative_to(TESTS / "core") else "others"
