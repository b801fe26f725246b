"""A gateway of another datacenter, and the pool of connections to it."""

import asyncio
from contextlib import asynccontextmanager, suppress

import gossip
from gossip.servers.http.wan import connection_pool
from tests.support.waiting import until

HOUR = 3600


class Gateway:
    """Answers each request with the number of its connection, if that is in `answering`."""

    def __init__(self):
        self.pool = connection_pool.ConnectionPool(None, HOUR)
        self.accepted = 0
        self.open = set()
        self.answering = range(100)
        self.garbled = ()
        self.refusing = ()
        self.asked = []

    async def serve(self, reader, writer):
        number = self.accepted
        self.accepted += 1
        self.open.add(number)
        with suppress(EOFError, ConnectionError):
            while await reader.readuntil(b"\r\n\r\n"):
                self.asked.append(number)
                if number in self.garbled:
                    writer.write(b"no HTTP\r\n\r\n")
                elif number in self.refusing:
                    writer.write(b"HTTP/1.1 500 Full\r\nConnection: close\r\n\r\n-1")
                    break
                elif number in self.answering:
                    writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n%2d" % number)
        writer.close()
        self.open.remove(number)

    async def send(self, session):
        return await session.get(f"http://{self.address}")

    async def read(self, is_blocking=False):
        async with self.pool.read(self.address, self.send, is_blocking=is_blocking) as response:
            return int(await response.read())


@asynccontextmanager
async def used_gateway():
    """Its connection 0 is idle."""
    gateway = Gateway()
    gateway.server = await asyncio.start_server(gateway.serve, "127.0.0.1", 0)
    gateway.address = gossip.Address(*gateway.server.sockets[0].getsockname())
    async with gateway.server:
        try:
            assert await gateway.read() == 0
            yield gateway
        finally:
            await gateway.pool.close()
        await until(lambda: not gateway.open)
