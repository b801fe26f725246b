"""The latency of a small asyncio service without a node, and with one among 1,000 members.

    python -m bench.reports.embedding_times    # needs two idle processors; takes 100 seconds

The service answers a line of JSON over TCP. Its node has no subscriber. One process plays the other
members: it answers their pings, and under churn 10 of them join and 10 leave each second. They
serve no streams, so the node makes no push/pulls. Requests are due each millisecond, and one that
must wait for its predecessor counts from its due time. The differences are about as large as the
noise: in some runs, the service is faster with a node than without one.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import json
import multiprocessing
import socket
import statistics
import threading
import time
from collections.abc import Iterator
from multiprocessing.connection import Connection
from typing import Any

import gossip
from gossip._core import decode_packet, encode_message

CASES = WITHOUT, AT_REST, CHURN = "no node", "a node at rest", "a node under churn"
MEMBERS, CHURN_SECONDS, REQUEST_SECONDS, ROUNDS = 1000, 0.1, 0.001, 3
REQUEST = json.dumps({"user": 7, "items": [*range(20)]}).encode() + b"\n"


def run_service(case: str, parent: Connection) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while line := await reader.readline():
            writer.write(json.dumps({"total": sum(json.loads(line)["items"])}).encode() + b"\n")

    async def serve() -> None:
        server = await asyncio.start_server(answer, "127.0.0.1", 0)
        if case != WITHOUT:
            node = gossip.Node("host", bind="127.0.0.1:0", push_pull_interval=0)
            await node.start()
            parent.send(tuple(node.address))
            await node.wait_for(MEMBERS, timeout=60)
        parent.send(server.sockets[0].getsockname())
        await server.serve_forever()

    asyncio.run(serve())


def pings_in(message: dict[str, Any]) -> Iterator[int]:
    if message.get("type_name") == "ping":
        yield message["body"]["SeqNo"]
    for inner in *message.get("parts", ()), message.get("message"), message.get("inner"):
        yield from pings_in(inner) if inner else ()


def run_members(case: str, node: tuple[str, int]) -> None:
    """Member n has the address 127.2.0.0 + n. One socket on the loopback device serves them all."""
    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
    udp.bind(("", 0))

    def send(kind: str, **fields: object) -> None:
        udp.sendto(encode_message(kind, fields), node)

    def answer_pings() -> None:
        while True:
            for number in pings_in(decode_packet(udp.recv(1 << 16))):
                send("ackResp", SeqNo=number)

    threading.Thread(target=answer_pings, daemon=True).start()
    versions, port = bytes([1, 5, 2, 2, 5, 4]), udp.getsockname()[1]
    for n in itertools.count(1) if case == CHURN else range(1, MEMBERS):
        address = (0x7F020000 + n).to_bytes(4)
        send("alive", Node=f"m{n}", Addr=address, Port=port, Incarnation=1, Vsn=versions)
        if (old := n - MEMBERS) > 0:
            send("dead", Node=f"m{old}", From=f"m{old}", Incarnation=1)
        time.sleep(CHURN_SECONDS if old > 0 else 0.0005)
    threading.Event().wait()


def latencies(address: tuple[str, int], seconds: float) -> Iterator[float]:
    with socket.create_connection(address) as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        began = time.perf_counter()
        for number in range(round(seconds / REQUEST_SECONDS)):
            start = began + number * REQUEST_SECONDS
            if (pause := start - time.perf_counter()) > 0:
                time.sleep(pause)
                start = time.perf_counter()
            sock.sendall(REQUEST)
            if not sock.recv(4096):
                raise SystemExit("the service has ended")
            yield time.perf_counter() - start


def measure(case: str, seconds: float) -> list[float]:
    ours, theirs = multiprocessing.Pipe()
    processes = [multiprocessing.Process(target=run_service, args=(case, theirs))]
    try:
        processes[0].start()
        theirs.close()
        if case != WITHOUT:
            processes.append(multiprocessing.Process(target=run_members, args=(case, ours.recv())))
            processes[1].start()
        return [*latencies(ours.recv(), 1 + seconds)][round(1 / REQUEST_SECONDS) :]  # warmed up
    finally:
        for process in processes:
            process.kill()
            process.join()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=9, help="of each case in each round")
    seconds = parser.parse_args().seconds
    times: dict[str, list[float]] = {case: [] for case in CASES}
    for case in CASES * ROUNDS:
        times[case] += measure(case, seconds)
    print("| the service with | median | p99 | p99.9 |\n|---|---|---|---|")
    for case, found in times.items():
        cuts = statistics.quantiles(found, n=1000)
        print(f"| {case} |", *(f"{cuts[at - 1] * 1e6:,.0f} µs |" for at in (500, 990, 999)))


if __name__ == "__main__":
    main()
