"""Helpers that several tests of running nodes share."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest


@contextmanager
def names(monkeypatch: pytest.MonkeyPatch, table: dict[str, list[str]]) -> Iterator[None]:
    """The system's resolver knows these names, as they stand at the time of the question."""

    async def lookup(host: str) -> list[str]:
        if not table.get(host):
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return table[host]

    with monkeypatch.context() as patch:
        patch.setattr("gossip._io.seed_resolver.lookup", lookup)
        yield


def connections_of(node) -> list[tuple[int, int, bool]]:
    """Each open connection's descriptor, unsent bytes of a response, and whether it is ending."""
    return node._driver._streams.connections.streams()


def hold_the_loop(seconds: float) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        pass
