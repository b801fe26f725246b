"""Finds the process that owns a local port, for error messages. It reads Linux's /proc."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from gossip._core_events import packed
from gossip._util.text import printable
from gossip.members import Address

_LISTENS = "0A"  # <net/tcp_states.h>


class PortOwner(NamedTuple):
    """The process that owns a port."""

    pid: int
    command: str

    def __str__(self) -> str:
        return f"process {self.pid} ({printable(self.command)})"


def find_port_owner(address: Address) -> PortOwner | None:
    """Returns the process that owns the port; None if /proc does not show it, as for other users'
    processes."""
    wanted = {f"socket:[{inode}]" for inode in _sockets_at(address)}
    for folder in Path("/proc").glob("[0-9]*") if wanted else ():
        with contextlib.suppress(OSError):
            if any(os.readlink(each) in wanted for each in (folder / "fd").iterdir()):
                words = (folder / "cmdline").read_bytes().decode(errors="replace").split("\0")
                return PortOwner(int(folder.name), " ".join(words).strip())
    return None


def _sockets_at(address: Address) -> Iterator[str]:
    """Yields the inodes of the sockets whose binding conflicts with `address`: same port, and the
    same IP address or a wildcard on either side."""
    host = packed(address)
    for kind in ("tcp", "tcp6", "udp", "udp6"):
        try:
            lines = Path("/proc/net", kind).read_text().splitlines()[1:]
        except OSError:
            continue
        for fields in map(str.split, lines):
            ip, _, port = fields[1].partition(":")
            here = not any(host) or _decode_ip(ip) in (host, bytes(len(ip) // 2))
            if (
                here
                and int(port, 16) == address.port
                and (fields[3] == _LISTENS or kind.startswith("udp"))
            ):
                yield fields[9]


def _decode_ip(ip: str) -> bytes:
    """Decodes an address from /proc/net, which prints each four bytes in the machine's byte
    order."""
    words = range(0, len(ip), 8)
    return b"".join(int(ip[at : at + 8], 16).to_bytes(4, sys.byteorder) for at in words)
