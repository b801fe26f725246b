"""Large pools and stores beside Go's Serf and Consul, and heavy packets beside Go and foca.

    sh bench/peers/build.sh memberlist foca && sh tests/interop/peers/consul.sh
    python -m bench.reports.beside_peers build/consul/consul --write

It takes about a minute on two idle cores. A figure is the processor time of all threads of the
node or the agent, until it is idle again. The programs take turns, and the median turn counts.

Serf is the library v0.11.0 on one thread, without compression, and a goroutine reads its events.
Ours is a `Node` with the default driver, and a task reads its events. Neither probes nor gossips.
In the rows of Python nodes, Serf gets the same packets; it has no topics or apps to tell.

A compressed packet has a ping and five new alives; both nodes also compress their acks. With a full
queue, each ack is filled with news about members, up to 1,400 bytes. foca has no compression, and
its news are a tenth of the size.

Consul is one server with its data folder in memory, and `gossip agent` runs without Raft. Each
folder is read for the first time. `kv get` is the processor time of the command. Only the start
uses `consul agent -dev`, which needs no election.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import time
from base64 import b64encode
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import count
from pathlib import Path
from statistics import median

from bench.gates.bench_udp import LOAD, populated
from bench.reports import consul_times
from bench.support import children, lab, manual, packets
from bench.support.figures import rounded
from bench.support.member_events import (
    CHANGES,
    FEATURES,
    MEMBERS,
    failures,
    new_tags,
    our_node,
    push_pull,
    python_members,
    serf_pool,
    their_node,
)
from gossip._core import Envelope
from gossip.blocking import Node
from gossip.catalog.kv import KEY, encode_entry

KEYS, TURNS = 100_000, 7
EVENTS, PINGS, FOLDERS = 400, 1000, 50  # of one turn
VALUE = bytes(100)

Row = tuple[str, str, str, str]


def row(what: str, peer: str, ours: Callable[[], float], theirs: Callable[[], float]) -> Row:
    """Both functions return nanoseconds."""
    turns = [(ours(), theirs()) for _ in range(TURNS)]
    mine, other = (median(each) for each in zip(*turns, strict=True))
    unit, size = ("ms", 1e6) if max(mine, other) >= 1e6 else ("µs", 1e3)
    times = f"{rounded(mine / size)} {unit}", f"{peer} {rounded(other / size)} {unit}"
    return what, *times, rounded(float(f"{mine / other:.2g}"))


def cost(node: lab.Node, work: Callable[[], object]) -> float:
    before = node.settle()
    work()
    return node.settle() - before


def burst(node: lab.Node) -> float:
    """Five events ride on each ping, whose ack paces the burst."""
    first = node.counters()["events"]
    events = [packets.user_event(first + number) for number in range(EVENTS)]
    load = [
        packets.compound([packets.ping(at), *events[at : at + 5]]) for at in range(0, EVENTS, 5)
    ]
    taken = cost(node, partial(node.blast, lab.load_of(load), len(load)))
    assert node.counters()["events"] == first + EVENTS
    return taken / EVENTS


def repeated(node: lab.Node, line: str) -> float:
    return cost(node, lambda: [node.counters(line) for _ in range(20)]) / 20


def member_events() -> Iterator[Row]:
    works = {
        f"a push/pull of {MEMBERS:,} new members, until a reader has them": push_pull,
        f"{CHANGES:,} changes of tags among them": new_tags,
        f"{CHANGES:,} failures among them": failures,
    }
    for what, work in works.items():
        yield row(what, "Serf", partial(work, our_node), partial(work, their_node))
    for feature, what in FEATURES.items():
        ours = partial(python_members, partial(our_node, feature), feature)
        theirs = partial(python_members, their_node, feature)
        yield row(f"{CHANGES:,} Python nodes join, change and fail{what}", "Serf", ours, theirs)


def beside_serf() -> Iterator[Row]:
    yield from member_events()
    state = serf_pool()
    with lab.running(*(nodes := (our_node(), their_node()))):
        bursts = (partial(burst, node) for node in nodes)
        yield row("a user event in a burst, until a reader has it", "Serf", *bursts)
        for node in nodes:
            node.exchange(state)
        for line, what in ("members", "a snapshot of"), ("query", "a query by a tag among"):
            calls = (partial(repeated, node, line) for node in nodes)
            yield row(f"{what} {MEMBERS:,} members", "Serf", *calls)


def compressed(node: lab.Node, turns: Iterator[int]) -> float:
    plain = packets.pings_with_alives(PINGS, 1000, new=True, first=PINGS * next(turns))
    load = lab.load_of([*map(Envelope(compression=True).encode, plain)])
    return lab.cost_until_idle(node, load, PINGS)


def full_ack(node: lab.Node, load: bytes, incarnations: Iterator[int] | None = None) -> float:
    """foca refills its queue by itself."""
    if incarnations is not None:
        node.exchange(packets.push_pull(1000, next(incarnations)))
        node.settle()
    result = node.blast(load, PINGS)
    assert result["bytes_back"] > 1000 * result["answers"], "the queue was not full"
    return float(result["cpu_ns"] / result["answers"])


def heavy_packets() -> Iterator[Row]:
    nodes = lab.ours(driver="auto", always_compress=True), lab.go(queue_depth=1 << 20)
    with lab.running(*nodes):
        turns = (partial(compressed, populated(node, 1000), count()) for node in nodes)
        yield row("a compressed ping with five new alives", "memberlist", *turns)
    nodes = lab.ours(driver="auto"), lab.go(compress=False)
    with lab.running(*nodes, foca := lab.foca("busy")):
        ours, theirs = (partial(full_ack, node, LOAD, count(1)) for node in nodes)
        what = "a ping whose ack is filled from a full queue"
        yield row(what, "memberlist", ours, theirs)
        yield row("the same", "foca", ours, partial(full_ack, foca, lab.foca_load(foca)))


def fill(ours: consul_times.Agent, theirs: consul_times.Agent) -> None:
    keys = [f"app/{number // 10}/{number % 10}" for number in range(KEYS)]
    for at in range(0, KEYS, 64):
        entry = {"Verb": "set", "Value": b64encode(VALUE).decode()}
        operations = [{"KV": entry | {"Key": key}} for key in keys[at : at + 64]]
        theirs.ask("PUT", "txn", json.dumps(operations).encode())
    with Node("writer", bind="127.0.0.1:0", seeds=[f"127.0.0.1:{ours.pool}"], state=True) as writer:
        writer.state.shared.update({KEY + key: encode_entry(VALUE) for key in keys})
        writer.state.shared.spread(timeout=60)
    assert len(json.loads(ours.ask("GET", "kv/app/?keys")[0])) == KEYS


def read_folders(agent: consul_times.Agent, option: str, numbers: Iterator[int]) -> float:
    before = agent.settle()
    for _ in range(FOLDERS):
        assert len(json.loads(agent.ask("GET", f"kv/app/{next(numbers)}/?{option}")[0])) == 10
    return 1000 * (agent.processor_time() - before) / FOLDERS


def command(words: Sequence[str | Path]) -> float:
    with subprocess.Popen(words, stdout=subprocess.DEVNULL) as child:
        _, status, usage = os.wait4(child.pid, 0)
    assert status == 0, words
    return 1e9 * (usage.ru_utime + usage.ru_stime)


def start(consul: Path | None) -> float:
    with consul_times.pool(consul, 1, 0) as [agent]:
        return 1000 * agent.processor_time()


def beside_consul(consul: Path) -> Iterator[Row]:
    with (
        consul_times.pool(None, 1, 1) as [ours],
        consul_times.pool(consul, 1, 0, dev=False) as [theirs],
    ):
        fill(ours, theirs)
        folder = f"a KV folder of 10 keys among {KEYS:,}"
        for option, what in ("recurse", folder), ("keys", "the same with `?keys`"):
            numbers = count(5000 * (option == "keys"))
            reads = (partial(read_folders, each, option, numbers) for each in (ours, theirs))
            yield row(what, "Consul", *reads)
        program = Path(sys.executable).with_name("gossip")
        commands = (
            [program, "kv", "get", f"--rpc-addr=127.0.0.1:{ours.rpc}", "app/0/0"],
            [consul, "kv", "get", f"-http-addr=127.0.0.1:{theirs.http}", "app/0/0"],
        )
        yield row("the command `kv get`", "Consul", *(partial(command, it) for it in commands))
    starts = partial(start, None), partial(start, consul)
    yield row("an agent's start, until its first answer", "Consul", *starts)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("consul", type=Path, help="the program")
    parser.add_argument("--write", action="store_true", help="write the table of performance.md")
    given, began = parser.parse_args(), time.monotonic()
    children.set_import_path()
    rows = []
    for part in beside_serf(), heavy_packets(), beside_consul(given.consul.resolve()):
        for each in part:
            rows.append(each)
            print(f"{time.monotonic() - began:4.0f} s", *each, sep="  ", flush=True)
    if given.write:
        text = manual.table(("work", "gossip-core", "peer", "ours over the peer's"), rows)
        manual.write("performance.md", "peers", text)


if __name__ == "__main__":
    main()
