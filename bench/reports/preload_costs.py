"""What a preloading master pays for keeping its release, and what that does to its workers.

    python -m bench.reports.preload_costs    # takes 15 seconds

Each round starts two masters, which import a blocking app. One of them keeps its release. Each then
forks a worker, which starts the app and makes a call. Times are processor times. A worker's own
memory is that which it shares with no other process. Each figure is the median of the rounds.
"""

from __future__ import annotations

import json
import statistics
import subprocess
import sys

ROUNDS = 9
MASTER = """
import json, os, re, sys, time
import gossip.blocking

def megabytes(field):
    text = open("/proc/self/smaps_rollup").read()
    return int(re.search(field + r": +(\\d+)", text)[1]) / 1000

site = gossip.blocking.App("site")

@site.function()
def echo(text: str) -> str:
    return text

began, before = time.process_time(), megabytes("Anonymous")
if sys.argv[1] == "keeps":
    from gossip._host.kept_release import keep_release
    keep_release()
found = {
    "master, ms": 1000 * (time.process_time() - began),
    "master, MB": megabytes("Anonymous") - before,
}
if os.fork():
    sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
began = time.process_time()
with gossip.blocking.Node(bind="127.0.0.1:0") as node, site.run(node):
    echo.at_owner("key")
    found["a worker's start, ms"] = 1000 * (time.process_time() - began)
    found["its own memory, MB"] = megabytes("Private_Dirty")
    found["its shared memory, MB"] = megabytes("Shared_Dirty")
print(json.dumps(found))
"""


def measure(kind: str) -> dict[str, float]:
    return dict(json.loads(subprocess.check_output([sys.executable, "-c", MASTER, kind])))


def main() -> None:
    runs: dict[str, list[dict[str, float]]] = {"plain": [], "keeps": []}
    for _ in range(ROUNDS):
        for kind, results in runs.items():
            results.append(measure(kind))
    print(f"{'':24}{'plain':>8}{'keeps':>8}")
    for name in runs["keeps"][0]:
        medians = (statistics.median(each[name] for each in results) for results in runs.values())
        print(f"{name:24}" + "".join(f"{each:8.1f}" for each in medians))


if __name__ == "__main__":
    main()
