"""The processor time of a ping and its ack, beside a bare C server, foca and Go's memberlist.

    sh bench/peers/build.sh memberlist foca && python -m bench.reports.ping_times --write

Each node knows 1,000 members. All take 21 turns on one core, each of 4,000 pings with 32 in flight.
A ratio is the median of the turns' ratios.

The C server decodes a ping, looks up its sender and encodes the ack. It reads and sends in batches,
as gossip-core does.

foca has a wire format of its own, and no sockets. Our program gives it a blocking socket, with two
system calls for each ping.

Go's memberlist tries to compress each ack by default, and gossip-core compresses none. So the equal
setting is `EnableCompression = false`. `GOGC=1600` makes Go collect garbage less often, and takes
more memory.
"""

from __future__ import annotations

import argparse
from contextlib import ExitStack
from statistics import median

from bench.gates.bench_throughput import MEMBERS, WINDOW
from bench.gates.bench_udp import LOAD, populated
from bench.support import children, lab, manual, tables
from bench.support.figures import rounded

OURS = "gossip-core"
COUNT = 4000  # pings of one turn; enough for several runs of Go's collector


def start(stack: ExitStack) -> dict[str, tuple[lab.Node, bytes]]:
    """Each node with its pings, by the name of its row."""

    def running(node: lab.Node) -> lab.Node:
        stack.callback(node.stop)
        return node

    def member(node: lab.Node) -> tuple[lab.Node, bytes]:
        return populated(running(node), MEMBERS), LOAD

    foca = running(lab.foca())
    return {
        "a bare C server": (running(lab.c_server(batch=16)), LOAD),
        OURS: member(lab.ours(driver="auto")),
        "foca (Rust)": (foca, lab.foca_load(foca)),
        "Go, no compression, GOGC=1600": member(lab.go(compress=False, gogc=1600)),
        "Go, no compression": member(lab.go(compress=False)),
        "Go, default compression": member(lab.go()),
    }


def measure(count: int) -> list[dict[str, float]]:
    """The ns of one ping at each node, for each turn."""

    def cost(node: lab.Node, load: bytes) -> float:
        result = node.blast(load, COUNT, WINDOW)
        if result["answers"] < COUNT / 2:  # on a busy machine, a late answer counts as lost
            raise RuntimeError(f"only {result['answers']} of {COUNT} pings were answered")
        return float(result["cpu_ns"] / result["packets"])

    with ExitStack() as stack:
        nodes = start(stack)
        _warm_up, *turns = (
            {name: cost(*each) for name, each in nodes.items()} for _ in range(1 + count)
        )
    return turns


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=21, help="each takes about a second")
    parser.add_argument("--write", action="store_true", help="replace this processor's table")
    given = parser.parse_args()
    children.set_import_path()
    turns = measure(given.turns)
    ours = median(turn[OURS] for turn in turns)
    ratios = {name: median(turn[name] / turn[OURS] for turn in turns) for name in turns[0]}
    times = {name: ours * ratio / 1000 for name, ratio in ratios.items()}
    rows = (
        (name, f"{rounded(us)} µs", f"{float(f'{1e6 / us:.2g}'):,.0f}", f"{ratios[name]:.1f}")
        for name, us in times.items()
    )
    text = manual.table(("node", "a ping and its ack", "pings a second", "over ours"), rows)
    print(text)
    if given.write:
        maker = "AMD" if "AMD" in tables.processor() else "Intel"
        manual.write("performance.md", f"ping on {maker}", text)


if __name__ == "__main__":
    main()
