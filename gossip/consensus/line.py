"""The connection to the engine: frames of JSON over a Unix socket. Knows neither nodes nor Raft."""

from __future__ import annotations

import asyncio
import json
import socket
from collections.abc import Callable
from typing import Any

from gossip._tasks import spawn

FRAME_MAX = 4 << 20

News = Callable[[str, Any], None]


class Fault(Exception):
    """What the engine refused, and why: `code` is for programs."""

    def __init__(self, code: str, text: str, number: int = 0) -> None:
        super().__init__(text)
        self.code = code
        self.number = number


class LineEnded(Exception):
    """The engine is gone. It is not known whether it carried out the request."""


class Line:
    """Asks the engine, and hears its news. `ended` is done when the engine is gone."""

    def __init__(self, news: News) -> None:
        self._news = news
        self._waiting: dict[int, asyncio.Future[Any]] = {}
        self._last = 0
        self._writer: asyncio.StreamWriter | None = None
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._reading: asyncio.Task[None] | None = None

    async def open(self, end: socket.socket) -> None:
        reader, self._writer = await asyncio.open_unix_connection(sock=end)
        self._reading = spawn(self._read(reader))

    async def _read(self, reader: asyncio.StreamReader) -> None:
        try:
            while True:
                length = int.from_bytes(await reader.readexactly(4), "big")
                self._take(json.loads(await reader.readexactly(length)))
        except (asyncio.IncompleteReadError, OSError):
            pass
        finally:
            self._end()

    def _take(self, message: dict[str, Any]) -> None:
        if "op" in message:
            self._news(message["op"], message.get("body"))
            return
        answer = self._waiting.pop(message["n"], None)
        if answer is None or answer.done():
            return
        fault = message.get("fault")
        if fault is None:
            answer.set_result(message.get("body"))
        else:
            answer.set_exception(Fault(fault["code"], fault["text"], fault.get("number", 0)))

    def _end(self) -> None:
        if not self.ended.done():
            self.ended.set_result(None)
        for answer in self._waiting.values():
            if not answer.done():
                answer.set_exception(LineEnded())
        self._waiting.clear()
        if self._writer is not None:
            self._writer.close()

    async def ask(self, op: str, body: object) -> Any:
        """Raises Fault when the engine refuses, LineEnded when it is gone."""
        if self._writer is None or self.ended.done():
            raise LineEnded
        self._last += 1
        number, answer = self._last, asyncio.get_running_loop().create_future()
        data = json.dumps({"n": number, "op": op, "body": body}).encode()
        if len(data) > FRAME_MAX:
            raise Fault("argument", f"a request has at most {FRAME_MAX} bytes, not {len(data)}")
        self._waiting[number] = answer
        try:
            if not self._writer.is_closing():  # else uvloop raises; `_end` is about to answer
                self._writer.write(len(data).to_bytes(4, "big") + data)
            return await answer
        finally:
            self._waiting.pop(number, None)

    async def close(self) -> None:
        """The engine takes that for the end of this process, and ends."""
        if self._reading is not None:
            self._reading.cancel()
            await asyncio.wait({self._reading})
        self._end()
