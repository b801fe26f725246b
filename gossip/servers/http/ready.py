"""Answers that are ready: a client that asks the same again gets the same bytes as long as nothing
has changed. Programs poll, so most requests are such."""

from __future__ import annotations

import time
from collections import OrderedDict
from collections.abc import Callable
from email.utils import formatdate
from functools import lru_cache

from aiohttp import web

COUNT_MAX = 4096
BYTES_MAX = 32 << 20


class Answer(web.Response):
    """An answer to a client.

    Attributes:
        stands: whether the same request has the same answer still; None: it never has.
    """

    stands: Callable[[], bool] | None = None


class ReadyAnswers:
    """Answers by their requests, byte for byte: so the token and the host of a client have been
    checked before."""

    def __init__(self) -> None:
        self._answers: OrderedDict[bytes, tuple[Callable[[], bool], bytes, bytes]] = OrderedDict()
        self._size = 0

    def find(self, request: bytes) -> bytes | None:
        """The bytes of an answer that still stands."""
        found = self._answers.get(request)
        if found is None:
            return None
        stands, first, rest = found
        if stands():
            return _dated(first, rest)
        self._drop(request)
        return None

    def keep(self, request: bytes, answer: Answer) -> bytes:
        """Returns the bytes of an answer to a simple GET, and keeps them if it can stand."""
        first, rest = _written(answer)
        if answer.stands is not None and answer.status == 200:
            if request in self._answers:
                self._drop(request)
            self._answers[request] = answer.stands, first, rest
            self._size += len(request) + len(rest)
            while len(self._answers) > COUNT_MAX or self._size > BYTES_MAX:
                self._drop(next(iter(self._answers)))
        return _dated(first, rest)

    def _drop(self, request: bytes) -> None:
        *_, rest = self._answers.pop(request)
        self._size -= len(request) + len(rest)


def _written(answer: Answer) -> tuple[bytes, bytes]:
    """Its first line, and all that follows its date."""
    body = answer.body
    assert isinstance(body, bytes)
    headers = "".join([f"{name}: {value}\r\n" for name, value in answer.headers.items()])
    first = f"HTTP/1.1 {answer.status} {answer.reason}"
    return first.encode(), f"{headers}Content-Length: {len(body)}\r\n\r\n".encode() + body


def _dated(first: bytes, rest: bytes) -> bytes:
    return b"%s\r\nDate: %s\r\n%s" % (first, _date(int(time.time())), rest)


@lru_cache(maxsize=1)
def _date(now: int) -> bytes:
    return formatdate(now, usegmt=True).encode()
