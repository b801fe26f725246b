"""Echoes distinct random values, while calls are cancelled and connections break.

Two nodes of this process share its buffers. Their sockets take little at a time, so transports hold
unwritten data. Prints what has happened, as JSON. Arguments: `asyncio`, `uvloop`, `threads` or
`gevent`, and `plain` or `tls`.
"""

import sys

if sys.argv[1] == "gevent":
    import gevent.monkey

    gevent.monkey.patch_all()

import asyncio
import json
import socket
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from importlib import import_module
from random import Random
from zlib import crc32

import gossip.blocking
from gossip._link.connection import Connection
from tests.support.nodes import blocking_node, serf_node

MODE = sys.argv[1]
KEY = bytes(range(32)) if sys.argv[2] == "tls" else None
CALLERS = 4
ECHOES = 12  # of each caller
BREAK_AFTER_BYTES = 6_000_000
KINDS = "async", "thread", "raises", "nested", "shared", "failover", "cancelled"
NOISE = Random(0).randbytes(3 << 20)

outcomes: list[str] = []
served: dict[str, gossip.Function] = {}


def check(value, checksum):
    if type(value) is not bytes or crc32(value) != checksum:
        outcomes.append("wrong value")


async def echo(kind: str, value: bytes, checksum: int) -> bytes:
    if kind == "nested":
        value = await served["thread"].at_owner(kind, value, checksum)
    check(value, checksum)
    if kind == "raises":
        raise KeyError(checksum)
    return value


def echo_in_thread(kind: str, value, checksum):
    check(value, checksum)
    return value


async def echo_anywhere(kind: str, value: bytes, checksum: int) -> bytes:
    return await echo(kind, value, checksum)


async def echo_with_failover(kind: str, value: bytes, checksum: int) -> bytes:
    return await echo(kind, value, checksum)


def declare(app):
    function = app.function(timeout=60, raises=(KeyError,), concurrency=2)
    return dict.fromkeys(KINDS, function(echo)) | {
        "thread": function(echo_in_thread),
        "shared": app.function(timeout=60, exclusive=False)(echo_anywhere),
        "failover": app.function(timeout=60, failover=True)(echo_with_failover),
    }


def receive_or_break(self, *data, receive=Connection.data_received):
    if not self.received:
        sock = self._transport.get_extra_info("socket")
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 100_000)
    receive(self, *data)
    if self.fault:
        outcomes.append(self.fault)
    if self.received > BREAK_AFTER_BYTES and self.is_within_message and outcomes.count("break") < 3:
        outcomes.append("break")
        self.abort()


class Caller:
    def __init__(self, seed):
        self.random = Random(seed)
        self.results = []

    def calls(self):
        """Yields the arguments of each call, and the seconds after which to cancel it."""
        while len(self.results) < ECHOES:
            size = self.random.choice([9, 131_000, 200_000, 500_000, 1_300_000])
            start = self.random.randrange(1 << 20)
            value = NOISE[start : start + size + self.random.randrange(99)]
            kind = self.random.choice(KINDS)
            seconds = self.random.choice([0.0001, 0.002, 0.01]) if kind == "cancelled" else 60
            yield (kind, value, crc32(value)), seconds
        for result in self.results:  # after their buffers have been used again
            check(*result)

    async def run(self, functions):
        for arguments, seconds in self.calls():
            with recording_outcome():
                async with asyncio.timeout(seconds):
                    result = await functions[arguments[0]].at_owner(*arguments)
                self.results.append((result, arguments[2]))

    def run_blocking(self, functions):
        for arguments, seconds in self.calls():
            function = functions[arguments[0]]
            if MODE == "gevent":
                timeout = gevent.Timeout(seconds, TimeoutError)
            else:
                timeout = nullcontext()
                function = function.with_timeout(seconds)
            with recording_outcome(), timeout:
                self.results.append((function.at_owner(*arguments), arguments[2]))


@contextmanager
def recording_outcome():
    try:
        yield
    except KeyError:
        outcomes.append("raised")
    except (TimeoutError, gossip.UnavailableError):
        outcomes.append("cancelled")
    except gossip.RemoteError:
        raise
    except gossip.RequestError:
        outcomes.append("lost")
    else:
        outcomes.append("returned")


async def run_on_loop():
    server, client = gossip.App("site"), gossip.App("site")
    served.update(declare(server))
    functions = declare(client)
    async with (
        serf_node("a", key=KEY) as a,
        serf_node("b", a, key=KEY) as b,
        server.run(a),
        client.run(b, serve=False),
    ):
        await asyncio.gather(*(Caller(seed).run(functions) for seed in range(CALLERS)))


def run_in_threads():
    server, client = gossip.blocking.App("site"), gossip.blocking.App("site")
    served.update(thread=declare(server)["thread"].aio)
    functions = declare(client)
    with (
        blocking_node("a", key=KEY) as a,
        blocking_node("b", a, key=KEY) as b,
        server.run(a),
        client.run(b, serve=False),
        ThreadPoolExecutor(CALLERS) as pool,
    ):
        list(pool.map(lambda seed: Caller(seed).run_blocking(functions), range(CALLERS)))


Connection.data_received = receive_or_break
if MODE in ("threads", "gevent"):
    run_in_threads()
else:
    import_module(MODE).run(run_on_loop())
print(json.dumps(Counter(outcomes)))
