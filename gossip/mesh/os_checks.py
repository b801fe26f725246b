"""Host-level checks and tuning for the proxy: local users, listening sockets, process limits."""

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

from gossip._io.socket_owner import find_socket_owner
from gossip.errors import ConfigError
from gossip.members import Address

_PR_SET_DUMPABLE = 4
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
_LISTENING = "0A"


class AllowedUsers:
    """The local users who may use the proxy's ports: root, the current user, and those in `names`.
    The name `*` allows everyone."""

    def __init__(self, names: Iterable[str] = ()) -> None:
        """Raises ConfigError."""
        self._uids = {0, os.geteuid()}
        self._all = False
        for name in names:
            try:
                if name == "*":
                    self._all = True
                else:
                    self._uids.add(int(name) if name.isdecimal() else pwd.getpwnam(name).pw_uid)
            except KeyError:
                raise ConfigError({"user": f"this machine has no user {name!r}"}) from None

    def denial_reason(self, sock: socket.socket) -> str:
        """Returns why the local peer of a connection is not allowed, or "" if it is."""
        if self._all:
            return ""
        if (owner := find_socket_owner(sock)) is None:
            return (
                "its user is unknown, because it closed at once or is not on this machine, or this "
                "system is not Linux; see --user '*'"
            )
        if owner.user in self._uids:
            return ""
        return f"user {owner.user} may not use the port; see --user"


def exposed_address(local: Address) -> Address | None:
    """Returns a non-loopback address at which the program listens, or None if there is none.
    Clients could connect there directly, and so bypass the intentions."""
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
    """Protects the private key from core dumps, and from other processes of the same user."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_DUMPABLE, 0, 0, 0, 0)


def reuse_memory() -> None:
    """Stops glibc from returning each large buffer to the kernel and mapping it again.

    The resulting page faults took up to half the CPU time of a busy connection.
    """
    if sys.platform == "linux" and (mallopt := getattr(ctypes.CDLL(None), "mallopt", None)):
        mallopt(_M_MMAP_THRESHOLD, 2 << 20)
        mallopt(_M_TRIM_THRESHOLD, 8 << 20)


def raise_file_limit() -> None:
    """Raises the open file limit to its maximum. The usual 1,024 allow only 256 connections."""
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    with suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
