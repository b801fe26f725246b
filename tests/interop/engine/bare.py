"""Engines without nodes: the test says what gossip would show them."""

from __future__ import annotations

import asyncio
import os
import sys
from base64 import b64encode
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from gossip.consensus.engine_process import Engine
from tests.interop.engine.pool import SITE, WITHIN

sys.path.insert(0, str(SITE))  # where gossip_raft is

Peer = Mapping[str, object]


class Server:
    """One engine. `told` holds all that it ever said of the group."""

    def __init__(
        self, name: str, folder: Path, expect: int = 3, keys: tuple[bytes, ...] = (bytes(32),)
    ) -> None:
        self.name = name
        self.told: list[dict[str, Any]] = []
        self.id = ""
        self.port = 0
        self._news = asyncio.Event()
        self._first = {
            "directory": str(folder / name),
            "name": name,
            "host": "127.0.0.1",
            "port": 0,
            "keys": [b64encode(key).decode() for key in keys],
            "expect": expect,
            "patience": 10.0,
            "parent": os.getpid(),
        }
        self.engine = Engine(name, lambda: self._first, self._begun, self._hear, lambda: None)

    async def start(self, peers: list[Peer]) -> None:
        """peers: what gossip shows from the start."""
        self._first["peers"] = peers
        await self.engine.start()
        await self.until(bool)  # `peer` needs the group, which comes with the first state

    async def _begun(self, answer: dict[str, Any]) -> None:
        self.id, self.port = answer["id"], answer["port"]

    def _hear(self, state: dict[str, Any]) -> None:
        self.told.append(state)
        self._news.set()
        self._news = asyncio.Event()

    @property
    def group(self) -> str:
        return str(self.told[-1]["group"]) if self.told else ""

    def peer(self, port: int = 0) -> Peer:
        """As gossip shows it; another port is one where nobody answers."""
        return {
            "id": self.id,
            "name": self.name,
            "address": f"127.0.0.1:{port or self.port}",
            "group": self.group,
            "alive": not port,
        }

    async def see(self, peers: list[Peer]) -> None:
        await self.engine.call("peers", peers)

    async def until(self, check: Callable[[dict[str, Any]], object]) -> dict[str, Any]:
        async with asyncio.timeout(WITHIN):
            while not (self.told and check(self.told[-1])):
                await self._news.wait()
        return self.told[-1]
