"""Helpers for tests of `transport="tcp"`, and seeded fuzzing of its frames through real sockets.

As a program, for `ci/run sanitize` and `races`, it fuzzes nodes with and without a key.
"""

import asyncio
import ctypes
import logging
import os
import socket
import struct
import sys
from contextlib import suppress
from random import Random

import gossip
from gossip._core import Envelope, encode_message
from gossip._io.tcp_state import reset_on_close
from tests.support.nodes import node, serf_node
from tests.support.stream_fuzz import descriptors, read_all, send_in_pieces
from tests.support.waiting import until

MARK = b"V"
NOBODY = gossip.Address("127.0.0.1", 9)

_SO_ATTACH_FILTER = 26
_DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))  # BPF: return 0
_DROP_PUSHED = ctypes.create_string_buffer(  # BPF: load TCP's flags; with PSH return 0, else all
    struct.pack("HBBI" * 4, 0x30, 0, 0, 13, 0x45, 0, 1, 0x08, 0x06, 0, 0, 0, 0x06, 0, 0, 0xFFFFFFFF)
)


def frame(packet, sender=NOBODY):
    ip = socket.inet_pton(socket.AF_INET6 if ":" in sender.host else socket.AF_INET, sender.host)
    return struct.pack("!cHHB16s", MARK, len(packet), sender.port, len(ip), ip) + packet


def counts(one):
    return one._driver._streams.connections.packet_connections()


def block_udp(*nodes):
    """The nodes lose every datagram from now on, as behind a firewall."""
    program = struct.pack("HP", 1, ctypes.addressof(_DROP_ALL))
    for each in nodes:
        each._driver.sockets.udp.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, program)


def block_tcp_data(listener):
    """Its connections open and close, but no small write reaches them."""
    program = struct.pack("HP", 4, ctypes.addressof(_DROP_PUSHED))
    listener.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, program)


async def connect(address):
    sock = socket.socket()
    sock.setblocking(False)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    await asyncio.get_running_loop().sock_connect(sock, tuple(address))
    return sock


def random_frames(random, envelope):
    """Frames whose packets need no reply, so that a damaged sender's address is never used."""
    sizes = random.choices([1, 30, 1400, 4074, 4096, 60_000], [9, 9, 9, 2, 2, 1], k=9)
    messages = [encode_message("ackResp", {"SeqNo": 0, "Payload": bytes(each)}) for each in sizes]
    packets = [*map(envelope.encode, messages), b"\xff" * random.choice([1, 0xFFFF])]
    senders = NOBODY, gossip.Address("::1", 9)
    return [frame(random.choice(packets), random.choice(senders)) for _ in sizes]


async def send_damaged(address, random, envelope):
    frames = [*map(bytearray, random_frames(random, envelope))]
    for _ in range(random.choice([0, 1, 1, 3])):
        damaged = random.choice(frames)
        damaged[random.randrange(random.choice([6, 22]))] = random.choice([0, 4, 16, 17, 86, 255])
    data = b"".join(frames)
    data = random.choice([data, data[: random.randrange(1, len(data))], data[:21]])
    with await connect(address) as sock, suppress(OSError):  # the node may close first
        await send_in_pieces(sock, MARK + data[1:], random)
        if random.random() < 0.7:
            sock.shutdown(socket.SHUT_WR)
            assert await read_all(sock) in (MARK, b"")
        reset_on_close(sock, random.random() < 0.5)


async def send_intact(one, random, envelope):
    """However the frames are cut into pieces, the node gets exactly their packets."""
    frames, before = random_frames(random, envelope), one.stats()
    with await connect(one.address) as sock:
        await send_in_pieces(sock, b"".join(frames), random)
        sock.shutdown(socket.SHUT_WR)
        assert await read_all(sock) == MARK
    after = one.stats()
    assert after.packets_received - before.packets_received == len(frames)
    assert after.bytes_received - before.bytes_received == sum(len(each) - 22 for each in frames)


async def fuzz(seed, rounds):
    """Asserts that a member's pings are answered amid damaged frames, and that nothing is left."""
    random, before = Random(seed), descriptors()
    keys = [random.randbytes(32)] if seed % 2 else []
    envelope = Envelope(keys=keys, label=b"", refill=os.urandom)
    make = serf_node if seed % 4 < 2 else node
    settings = {"transport": "tcp", "key": keys or None, "retry_join": 0}
    async with make("a", **settings) as a:
        for _ in range(rounds):
            await send_intact(a, random, envelope)
        async with make("b", **settings) as b:
            await b.join(str(a.address))
            block_udp(a, b)
            for _ in range(rounds):
                clients = (
                    send_damaged(a.address, Random(random.random()), envelope) for _ in "1234"
                )
                await asyncio.gather(b.ping("a"), *clients)
            await until(lambda: counts(a)["strangers"] == counts(a)["buffered_bytes"] == 0)
    await until(lambda: descriptors() <= before)


if __name__ == "__main__":
    logging.getLogger("gossip").setLevel(logging.CRITICAL)
    for each in range(4):
        asyncio.run(fuzz(each, int(sys.argv[1])))
    print("the frames ran to their end")
