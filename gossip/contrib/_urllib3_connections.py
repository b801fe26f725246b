"""Connections for urllib3 that read and write through the current `SocketWatch`, so that a blocked
thread notices when its attempt is abandoned."""

from __future__ import annotations

import http.client
import io
import socket
from typing import Any

from urllib3 import HTTPConnectionPool, HTTPSConnectionPool
from urllib3.connection import HTTPConnection, HTTPSConnection

from gossip.contrib._http_routing import connect_timeout
from gossip.contrib._socket_watch import SocketWatch, current_watch


def _watch() -> SocketWatch:
    watch = current_watch.get()
    assert watch is not None
    return watch


class _Reader(io.RawIOBase):
    """The raw stream of one response. It tells the attempt how the body has ended."""

    ends_at_eof = True  # the body has neither a length nor chunks
    _received = 0

    def __init__(self, sock: socket.socket) -> None:
        self._socket, self._timeout, self._watch = sock, sock.gettimeout(), _watch()
        self._file = sock.makefile("rb", 0)  # keeps the socket open until this reader is closed
        self._watch.reading = sock

    def makefile(self, mode: str) -> io.BufferedReader:
        """Lets this reader stand in for a socket: `HTTPResponse` calls no other socket method."""
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._socket.fileno()

    def tell(self) -> int:
        return self._received

    def readinto(self, buffer: Any) -> int:
        sock = self._socket
        if current_watch.get() is self._watch:
            size = self._watch.call(sock, sock.recv_into, buffer, self._timeout)
            self._received += size
            return size
        try:
            sock.settimeout(self._timeout)
            size = sock.recv_into(buffer)
        except OSError as error:
            is_timeout = isinstance(error, TimeoutError)
            self._watch.attempt.close_body(is_broken=True, is_timeout=is_timeout)
            raise
        if not size and not self.ends_at_eof:
            self._watch.attempt.close_body(is_broken=True)
        self._watch.attempt.reads += 1
        self._received += size
        return size

    def close(self) -> None:
        self._watch.reading = None
        self._watch.attempt.close_body()
        self._file.close()
        super().close()


class _Response(http.client.HTTPResponse):
    def __init__(self, sock: socket.socket, *args: Any, **kwargs: Any) -> None:
        reader: Any = _Reader(sock)
        self._reader = reader
        super().__init__(reader, *args, **kwargs)

    def begin(self) -> None:
        super().begin()
        self._reader.ends_at_eof = self.length is None and not self.chunked
        if self.length is None and self.fp.tell() < self._reader.tell():
            _watch().attempt.reads += 1  # the body's first data came with the headers


class _Connection(HTTPConnection):
    response_class = _Response

    def connect(self) -> None:
        wanted: Any = self.timeout  # restored below, because it is also the upload's timeout
        self.timeout = connect_timeout(_watch().attempt, wanted)
        try:
            super().connect()
        except Exception:
            _watch().has_connect_failed = True
            raise
        finally:
            self.timeout = wanted

    def putrequest(
        self, method: str, url: str, skip_host: bool = False, skip_accept_encoding: bool = False
    ) -> None:
        super().putrequest(method, url, True, skip_accept_encoding)
        if not skip_host:
            self.putheader("Host", _watch().attempt.service.query.name)

    def send(self, data: Any) -> None:
        if self.sock is None:
            self.connect()
        timeout: Any = self.timeout
        _watch().send_all(self.sock, data, timeout)


class _SecureConnection(_Connection, HTTPSConnection):
    pass


class _Pool(HTTPConnectionPool):
    ConnectionCls = _Connection


class _SecurePool(HTTPSConnectionPool):
    ConnectionCls = _SecureConnection


POOL_CLASSES: Any = {"http": _Pool, "https": _SecurePool}
