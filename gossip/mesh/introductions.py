"""The PROXY protocol, by which a proxy tells its program who calls."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from ipaddress import ip_address
from typing import Any, Final

from gossip._tls.names import Name
from gossip.mesh.pipes import End

_VERSION_1: Final = b"PROXY"
_VERSION_2: Final = b"\r\n\r\n\x00\r\nQUIT\n"
_NAME: Final = b"\xe0"  # the first type of value that the protocol leaves to applications

OF_A_CHECK: Final = _VERSION_2 + b"\x20\x00\x00\x00"
"""Says that the proxy itself has connected, for no caller."""


def introduction(caller: Name, source: Sequence[Any], destination: Sequence[Any]) -> bytes:
    """A header of version 2, with both addresses and the name in the caller's certificate."""
    hosts = [ip_address(end[0]) for end in (source, destination)]
    name = caller.uri.encode()
    body = b"".join(
        [
            *(host.packed for host in hosts),
            *(end[1].to_bytes(2) for end in (source, destination)),
            _NAME + len(name).to_bytes(2) + name,
        ]
    )
    kind = b"\x21\x11" if hosts[0].version == 4 else b"\x21\x21"  # for a caller, over TCP
    return _VERSION_2 + kind + len(body).to_bytes(2) + body


class Screened(End):
    """A caller who may not introduce itself, since the program might believe it.

    Bytes pass as they come, so no protocol waits. Only the one that would complete a header's
    signature ends the call.
    """

    def __init__(self, caught: Callable[[], object]) -> None:
        super().__init__()
        self._caught = caught
        self._head = b""

    def data_received(self, data: bytes) -> None:
        if len(self._head) < len(_VERSION_2):
            self._head += data[: len(_VERSION_2)]
            if self._head.startswith((_VERSION_1, _VERSION_2)):
                self._caught()
                self.abort()
                return
        End.data_received(self, data)
