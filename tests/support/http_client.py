"""An HTTP server on a new node, and a client that sends exactly the given headers."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import gossip
from gossip.catalog import Services
from gossip.servers.http import Server

from .catalog_nodes import node
from .users import connection_of


@asynccontextmanager
async def server(name: str, *seeds: gossip.Node, **fields: Any) -> AsyncIterator[Server]:
    async with (
        node(name, *seeds, **fields) as own,
        Services(own) as services,
        Server(services, "127.0.0.1:0") as served,
    ):
        yield served


@dataclass
class Reply:
    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def text(self) -> str:
        return self.body.decode()

    @property
    def index(self) -> int:
        return int(self.headers["x-consul-index"])


async def ask(
    address: gossip.Address,
    path: str,
    body: object = None,
    *,
    method: str = "",
    user: int | None = None,
    **headers: str,
) -> Reply:
    """A GET, or a PUT where there is a body; headers: `Sec_Fetch_Site="none"`.

    path: below `/v1/`, or from the root if it begins with `/`. user: the uid of the client.
    """
    if user is None:
        reader, writer = await asyncio.open_connection(*address)
    else:
        reader, writer = await asyncio.open_connection(sock=connection_of(user, address))
    data = body if isinstance(body, bytes) else b"" if body is None else json.dumps(body).encode()
    method = method or ("GET" if body is None else "PUT")
    given = {"Host": str(address), "Connection": "close", "Content-Length": str(len(data))}
    given |= {name.replace("_", "-"): value for name, value in headers.items()}
    lines = [
        f"{method} {path if path.startswith('/') else f'/v1/{path}'} HTTP/1.1",
        *(f"{name}: {value}" for name, value in given.items()),
    ]
    writer.write("\r\n".join([*lines, "", ""]).encode() + data)
    try:
        head, _, rest = (await reader.read()).partition(b"\r\n\r\n")
    finally:
        writer.close()
    first, *fields = head.decode().split("\r\n")
    pairs = (field.split(": ", 1) for field in fields)
    return Reply(int(first.split()[1]), {name.lower(): value for name, value in pairs}, rest)
