"""Seeded fuzzing of a node's streams through real sockets on loopback.

Several clients send whole, cut and damaged requests in random pieces. Then they read, half-close,
close or reset. Meanwhile the node dials a server that treats it in the same way. As a program, for
`ci/run races`, it also closes nodes amid that traffic.
"""

import asyncio
import logging
import os
import socket
import stat
from contextlib import suppress
from random import Random

import gossip
from gossip._core import encode_message
from gossip._io.tcp_state import reset_on_close
from tests.support.nodes import node, serf_node
from tests.support.waiting import until

CLIENTS = 6
STATE = Random(0).randbytes(100_000)  # several pieces, and more than a client's buffer
PING = encode_message("ping", {"SeqNo": 7, "Node": "a"})
PUSH_PULL = encode_message("pushPull", {"Nodes": 0, "UserStateLen": 0, "Join": False})
MESSAGE = encode_message("userHeader", {"UserMsgLen": len(STATE)}) + STATE
QUESTION = encode_message("userHeader", {"UserMsgLen": 1, "Wait": 1}) + b"?"
LINK = b"T" + bytes(20)


def descriptors():
    """The number of open descriptors, without devices: uvloop opens /dev/null as a spare one."""
    count = 0
    for name in os.listdir("/dev/fd"):
        with suppress(OSError):
            count += not stat.S_ISCHR(os.stat(f"/dev/fd/{name}").st_mode)
    return count


async def send_in_pieces(sock, data, random):
    cuts = sorted(random.randrange(len(data) + 1) for _ in range(random.randrange(4)))
    for start, end in zip([0, *cuts], [*cuts, len(data)], strict=True):
        await asyncio.get_running_loop().sock_sendall(sock, data[start:end])
        await asyncio.sleep(0)


async def read_all(sock):
    pieces = []
    while piece := await asyncio.get_running_loop().sock_recv(sock, 1 << 16):
        pieces.append(piece)
    return b"".join(pieces)


async def misbehave(sock, random):
    data = bytearray(random.choice([PING, PUSH_PULL, MESSAGE, QUESTION, LINK]))
    for _ in range(random.choice([0, 0, 1, 3])):
        data[random.randrange(min(len(data), 40))] = random.randrange(256)
    data = random.choice([data, data, data[: random.randrange(len(data))], data + STATE])
    ending = random.choice(["read", "half-close", "close", "reset"])
    with suppress(OSError):  # the node may close first
        await send_in_pieces(sock, bytes(data), random)
        if ending in ("read", "half-close"):
            sock.shutdown(socket.SHUT_WR)
        if ending == "read":
            await read_all(sock)
        reset_on_close(sock, ending == "reset")


async def client(address, random, rounds, state):
    """Every fourth request is a correct one, whose response must be complete."""
    for number in range(rounds):
        with socket.socket() as sock:
            sock.setblocking(False)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32768)
            await asyncio.get_running_loop().sock_connect(sock, tuple(address))
            if number % 4:
                await misbehave(sock, random)
            else:
                await send_in_pieces(sock, PUSH_PULL, random)
                response = await read_all(sock)
                assert response[:1] == PUSH_PULL[:1]
                assert response.endswith(state)


async def be_dialed(one, random, rounds):
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        for _ in range(rounds):
            joining = asyncio.ensure_future(one.join(f"127.0.0.1:{server.getsockname()[1]}"))
            sock, _ = await asyncio.get_running_loop().sock_accept(server)
            with sock:
                await misbehave(sock, random)
            with suppress(gossip.JoinError):
                await joining


def make_node(seed):
    """A `Node` for odd seeds, because only it shares its port with links."""
    make = serf_node if seed % 2 else node
    return make("a", enable_compression=False, retry_join=0, tcp_timeout=60.0)


async def fuzz(seed, rounds):
    """Asserts that correct clients are served, and that no stream or descriptor is left."""
    random, state = Random(seed), b"" if seed % 2 else STATE
    async with make_node(seed) as one:
        if state:
            one.set_local_state(state)
        before = descriptors()
        await asyncio.gather(
            be_dialed(one, Random(random.random()), rounds // 4),
            *(client(one.address, Random(random.random()), rounds, state) for _ in range(CLIENTS)),
        )
        await until(lambda: not one.stats().core["streams_open"] and descriptors() <= before)
        assert one.stats().core["streams_failed"] > 0


async def close_amid_traffic(seed):
    """Asserts that a node leaves no descriptor, in whatever state its connections are."""
    random, before = Random(seed), descriptors()
    one = await make_node(seed).start()
    clients = [client(one.address, Random(random.random()), 1000, b"") for _ in range(CLIENTS)]
    tasks = [*map(asyncio.ensure_future, clients)]
    served = random.randrange(1, 12)
    await until(lambda: one.stats().core["push_pulls_received"] >= served, every=0)
    await one.close()
    await asyncio.gather(*tasks, return_exceptions=True)  # each ends with an error
    await until(lambda: descriptors() <= before)


if __name__ == "__main__":
    logging.getLogger("gossip").setLevel(logging.CRITICAL)
    for each in range(6):
        asyncio.run(fuzz(each, 60))
        asyncio.run(close_amid_traffic(each))
    print("the streams ran to their end")
