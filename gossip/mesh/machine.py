"""What a proxy asks of its machine: who may use its ports, where its program listens, limits."""

from __future__ import annotations

import ctypes
import os
import pwd
import resource
import socket
import sys
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import ip_address
from itertools import islice

from gossip._tls.users import owner_of
from gossip.errors import ConfigError
from gossip.members import Address

_PR_SET_DUMPABLE = 4
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
_LISTENING = "0A"


class Users:
    """Root, the user of this process, and those who are named; `*` is everybody."""

    def __init__(self, names: Iterable[str] = ()) -> None:
        """Raises ConfigError."""
        self._numbers = {0, os.geteuid()}
        self._all = False
        for name in names:
            try:
                if name == "*":
                    self._all = True
                else:
                    self._numbers.add(int(name) if name.isdecimal() else pwd.getpwnam(name).pw_uid)
            except KeyError:
                raise ConfigError({"user": f"this machine has no user {name!r}"}) from None

    def refusal(self, sock: socket.socket) -> str:
        """Why the other end of a connection may not use it; empty if it may."""
        if self._all:
            return ""
        owner = None
        with suppress(OSError):
            owner = owner_of(sock.getpeername(), sock.getsockname())
        if owner is None:
            return (
                "its user is unknown, because it closed at once or is not on this machine, or this "
                "system is not Linux; see --user '*'"
            )
        if owner.user in self._numbers:
            return ""
        return f"user {owner.user} may not use the port; see --user"


def exposed(local: Address) -> Address | None:
    """Where the program at `local` also listens beyond loopback, so that no rule guards it."""
    if not ip_address(local.host).is_loopback:
        return local
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        with suppress(OSError), open(table, encoding="ascii") as lines:
            for row in map(str.split, islice(lines, 1, None)):
                if row[3] != _LISTENING:
                    break  # listeners come first
                words, port = row[1].split(":")
                numbers = (int(words[at : at + 8], 16) for at in range(0, len(words), 8))
                host = ip_address(b"".join(each.to_bytes(4, sys.byteorder) for each in numbers))
                host = getattr(host, "ipv4_mapped", None) or host
                if int(port, 16) == local.port and not host.is_loopback:
                    return Address(str(host), local.port)
    return None


def forbid_dumps() -> None:
    """No core dump holds the private key, and no other process of this user can read it here."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_DUMPABLE, 0, 0, 0, 0)


def reuse_memory() -> None:
    """Keeps glibc from giving each large buffer back to the kernel, and asking for it again.

    The page faults of that took up to half of the processor time of a busy call.
    """
    if sys.platform == "linux" and (mallopt := getattr(ctypes.CDLL(None), "mallopt", None)):
        mallopt(_M_MMAP_THRESHOLD, 2 << 20)
        mallopt(_M_TRIM_THRESHOLD, 8 << 20)


def open_more_files() -> None:
    """Raises the limit of open files as far as it goes: the usual 1,024 make 256 calls."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    with suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
