"""Runs a small pool while one optional system call fails, as it may in a sandbox.

`python -m tests.support.sandboxed_pool NAME...` tries each of these `FAULTS` in a forked child,
under a seccomp filter, and prints one line for each. Without names it tries all.
"""

import asyncio
import ctypes
import errno
import logging
import os
import platform
import socket
import struct
import sys
import termios
import traceback

import gossip
from tests.support.waiting import until

_NUMBERS = {  # x86-64, aarch64
    "getsockopt": (55, 209),
    "ioctl": (16, 29),
    "listen": (50, 201),
    "madvise": (28, 233),
    "memfd_create": (319, 279),
    "sched_setaffinity": (203, 122),
    "setsockopt": (54, 208),
    "shutdown": (48, 210),
    "socket": (41, 198),
}
_SET = {
    socket.SOL_SOCKET: "SO_REUSEADDR SO_RCVBUF SO_SNDBUF SO_KEEPALIVE SO_LINGER",
    socket.IPPROTO_TCP: "TCP_KEEPIDLE TCP_KEEPINTVL TCP_KEEPCNT TCP_NOTSENT_LOWAT "
    "TCP_THIN_LINEAR_TIMEOUTS TCP_USER_TIMEOUT",
    socket.IPPROTO_IP: "IP_RECVERR",
    socket.IPPROTO_IPV6: "IPV6_RECVERR IPV6_V6ONLY",
}
_GET = {socket.SOL_SOCKET: "SO_RCVBUF SO_MEMINFO", socket.IPPROTO_TCP: "TCP_INFO"}
_OPTIONS = vars(socket) | {
    "SO_MEMINFO": 55,
    "TCP_NOTSENT_LOWAT": 25,
    "TCP_THIN_LINEAR_TIMEOUTS": 16,
    "IP_RECVERR": 11,
    "IPV6_RECVERR": 25,
}

FAULTS = {
    **{
        f"{call}:{name}": (call, {1: level, 2: _OPTIONS[name]})
        for call, levels in (("setsockopt", _SET), ("getsockopt", _GET))
        for level, names in levels.items()
        for name in names.split()
    },
    "shutdown:SHUT_RD": ("shutdown", {1: socket.SHUT_RD}),
    "socket:AF_UNIX": ("socket", {0: socket.AF_UNIX}),
    "socket:AF_NETLINK": ("socket", {0: socket.AF_NETLINK}),
    "listen:SOMAXCONN": ("listen", {1: socket.SOMAXCONN}),
    "ioctl:TIOCOUTQ": ("ioctl", {1: termios.TIOCOUTQ}),
    **{call: (call, {}) for call in ("madvise", "memfd_create", "sched_setaffinity")},
}
"""For each fault: the system call, and the values of its arguments by their positions.
TCP_NODELAY and SO_ERROR are missing, because asyncio itself needs them."""

_LOAD, _IF_EQUAL, _RETURN, _FAIL, _ALLOW = 0x20, 0x15, 0x06, 0x50000, 0x7FFF0000
_NO_NEW_PRIVILEGES, _SET_SECCOMP, _FILTER = 38, 22, 2


def make_fail(call, arguments):
    """From now on the call fails in this process, if it has these arguments."""
    number = _NUMBERS[call][("x86_64", "aarch64").index(platform.machine())]
    tests = [(0, number), *((16 + 8 * position, value) for position, value in arguments.items())]
    steps = []
    for index, (offset, value) in enumerate(tests):
        to_allow = 2 * (len(tests) - index) - 1
        steps += [(_LOAD, 0, 0, offset), (_IF_EQUAL, 0, to_allow, value)]
    steps += [(_RETURN, 0, 0, _FAIL | errno.EPERM), (_RETURN, 0, 0, _ALLOW)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *each) for each in steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    prctl, word = ctypes.CDLL(None).prctl, ctypes.c_ulong
    assert prctl(_NO_NEW_PRIVILEGES, word(1), None, None, None) == 0
    assert prctl(_SET_SECCOMP, word(_FILTER), program, None, None) == 0
    assert ctypes.CDLL(None).syscall(number, *(word(arguments.get(n, 0)) for n in range(5))) == -1


def counter():
    app = gossip.App("site")
    views = gossip.Entries[str, int]()

    @app.function(handover=views)
    async def count(page: str) -> int:
        views[page] = views.get(page, 0) + 1
        return views[page]

    return app, count


async def run_pool(bind):
    """Two workers find each other, call each other, and hand their state over."""
    settings = {"bind": bind, "key": bytes(32), "thread_cpus": [0]}
    (one, count_at_one), (two, count_at_two) = counter(), counter()
    pages = [*map(str, range(8))]
    async with gossip.Node(**settings) as first, one.run(first):
        async with gossip.Node(**settings) as second, two.run(second):
            await first.wait_for(2)
            assert await second.ping(first.name) > 0
            assert [await count_at_two.at_owner(page) for page in pages] == [1] * len(pages)
        await until(lambda: len(first.alive()) == 1)
        assert [await count_at_one.at_owner(page) for page in pages] == [2] * len(pages)
        assert first.stats().as_dict()
        assert {each.code for each in first.problems()} <= {"late"}


def try_fault(name, port):
    """Runs in a child. Returns its exit code."""
    bind = f"{'[::]' if 'V6' in name else '0.0.0.0'}:{port}-{port + 1}"
    try:
        make_fail(*FAULTS[name])
        asyncio.run(asyncio.wait_for(run_pool(bind), 30))
    except Exception:
        traceback.print_exc()
        return 1
    return 0


def main(names):
    logging.basicConfig(level=logging.ERROR)
    gossip.Node, gossip.App  # noqa: B018 (imported once, for all children)
    for number, name in enumerate(names):
        if not (child := os.fork()):
            os._exit(try_fault(name, 7946 + 2 * number))
        print(name, "failed" if os.waitpid(child, 0)[1] else "ok", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:] or [*FAULTS])
