"""Runs on a machine of `firewall.py`: serves as its database, and prints each wrong result."""

import asyncio
import socket
from contextlib import suppress
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.request import urlopen

from tests.support.waiting import repeat


def look_up(path):
    try:
        with urlopen(f"http://127.0.0.1:8500/v1/{path}", timeout=5) as response:
            return "WRONG" if response.read() == b"[]" else "found"
    except HTTPError as error:
        return "WRONG" if error.code == 404 else "error"


def denied_call(port):
    with socket.create_connection(("127.0.0.1", port), 5) as connection:
        with suppress(ConnectionResetError):
            if connection.recv(9):
                return "WRONG"
        return "refused"


async def watch(probe, target, serving):
    last = None

    async def once():
        nonlocal last
        with suppress(OSError, HTTPException):  # the agent or the proxy is not up
            if (result := await asyncio.to_thread(probe, target)) != last:
                print(result, target)
                last = result

    await repeat(once, until=serving, every=0.5)


def send_rows(_, writer):
    writer.write(b"rows\n")
    writer.close()


async def main():
    probes = [(denied_call, 6001), (denied_call, 6002)]
    for path in "kv/color?", "health/service/api?passing&":
        probes += [(look_up, f"{path}dc=dc1"), (look_up, f"{path}dc=dc2")]
    server = await asyncio.start_server(send_rows, "127.0.0.1", 5432)
    serving = asyncio.create_task(server.serve_forever())
    await asyncio.gather(*(watch(*each, serving) for each in probes))


if __name__ == "__main__":
    asyncio.run(main())
