"""How many bytes the members of an idle pool send to other zones.

    python -m bench.reports.zone_traffic --write    # needs root

The workers are spread evenly over three zones. They have an encryption key, `state=True`, and an
app with a function and a rate limit. The bytes are those of whole IP packets, counted for 90 s.
"""

from __future__ import annotations

import argparse
import sys
import time
from subprocess import PIPE, Popen

import gossip
from bench.support import manual
from tests.support.links import Network

ZONES = 3
SIZES = (6, 24)
SETTLE_SECONDS = 30
MEASURE_SECONDS = 90  # three push/pulls of each member
MONTH = 30 * 86400
WORKER = """
import sys, gossip.blocking

app = gossip.blocking.App("site")
app.limit("api", 100, per=1)

@app.function()
def greet() -> None:
    pass

bind, seed, key = sys.argv[1:]
with gossip.blocking.Node(bind=bind, seeds=[seed], key=key, state=True) as node, app.run(node):
    for _ in sys.stdin:
        print(len(node.alive()), flush=True)
"""


def count_members(worker: Popen[str]) -> int:
    print(file=worker.stdin, flush=True)
    assert worker.stdout
    return int(worker.stdout.readline())


def measure(size: int) -> float:
    """Returns the bytes a second that the average member sends to other zones."""
    key = gossip.encode_key(gossip.generate_key())
    with Network(rtt=0.002) as network:  # type: ignore[no-untyped-call]
        hosts = [network.host(f"zone-{number % ZONES}") for number in range(size)]
        workers = []
        for host in hosts:
            command = [sys.executable, "-c", WORKER, host.address, hosts[0].address, key]
            workers.append(host.popen(*command, stdin=PIPE, stdout=PIPE, text=True))
            count_members(workers[-1])  # waits for its start
        time.sleep(SETTLE_SECONDS)
        before = sum(host.sent_bytes for host in hosts)
        time.sleep(MEASURE_SECONDS)
        sent: int = sum(host.sent_bytes for host in hosts) - before
        assert all(count_members(worker) == size for worker in workers)
    return sent / MEASURE_SECONDS / size


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true", help="put the table into the manual")
    given = parser.parse_args()
    rows = []
    for size in SIZES:
        rate = measure(size)
        rows.append([str(size), f"{rate:,.0f}", f"{rate * MONTH / 1e9:.1f}"])
    print(text := manual.table(["workers", "bytes a second, each", "GB a month, each"], rows))
    if given.write:
        manual.write("performance.md", "zone traffic", text)


if __name__ == "__main__":
    main()
