"""How many round trips HTTP requests need among three distant Raft voters.

    python -m bench.reports.raft_round_trips --write    # needs root and the engine

Three agents vote, with a round trip of 200 ms between any two. Each count is the median time of
nine HTTP requests to the local agent, over 200 ms. So the count includes disk writes and waits.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
import time
from contextlib import closing, suppress
from http.client import HTTPConnection
from statistics import median
from typing import Any

import gossip
from bench.support import manual
from tests.support.links import Host, Network

RTT = 0.2
SAMPLES = 9
START_SECONDS = 120


def request(host: Host, method: str, path: str, body: str | None = None) -> Any:
    with host.entered(), closing(HTTPConnection("127.0.0.1", 8500, timeout=30)) as connection:
        connection.request(method, f"/v1/{path}", body)
        response = connection.getresponse()
        if response.status != 200:
            raise ConnectionError(response.read())
        return json.load(response)


def wait_for_leader(hosts: list[Host]) -> Host:
    for _ in range(START_SECONDS):
        time.sleep(1)
        with suppress(ConnectionError):
            for host in hosts:
                request(host, "PUT", "kv/color", "red")
            address = request(hosts[0], "GET", "status/leader").partition(":")[0]
            return next(host for host in hosts if host.address == address)
    raise TimeoutError("the agents have elected no leader")


def round_trips(host: Host, method: str, path: str) -> float:
    times = []
    for _ in range(SAMPLES):
        time.sleep(3 * RTT)  # the voters finish the previous request
        began = time.monotonic()
        request(host, method, path)
        times.append(time.monotonic() - began)
    return median(times) / RTT


def measure(host: Host) -> dict[str, float]:
    session = request(host, "PUT", "session/create", '{"TTL": "600s"}')["ID"]
    return {
        "a write": round_trips(host, "PUT", "kv/color"),
        "a read": round_trips(host, "GET", "kv/color"),
        "a read with `?stale`": round_trips(host, "GET", "kv/color?stale"),
        "a renewal of a session": round_trips(host, "PUT", f"session/renew/{session}"),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true", help="put the table into the manual")
    given = parser.parse_args()
    key = gossip.encode_key(gossip.generate_key())
    links = Network(rtt=RTT)  # type: ignore[no-untyped-call]
    with tempfile.TemporaryDirectory() as folder, links as network:
        hosts = [network.host() for _ in range(3)]
        for host in hosts:
            command = ["env", f"GOSSIP_KEY={key}", sys.executable, "-m", "gossip", "agent"]
            command += ["--bind", host.address, "--join", hosts[0].address, "--log-level", "error"]
            command += ["--data-dir", "off"]
            host.popen(*command, "--raft", f"{folder}/{host.address}", stdout=subprocess.DEVNULL)
        leader = wait_for_leader(hosts)
        at_leader = measure(leader)
        at_follower = measure(next(host for host in hosts if host is not leader))
        assert wait_for_leader(hosts) is leader
    rows = [[name, f"{count:.1f}", f"{at_follower[name]:.1f}"] for name, count in at_leader.items()]
    print(text := manual.table(["request", "round trips at the leader", "at another voter"], rows))
    if given.write:
        manual.write("performance.md", "raft round trips", text)


if __name__ == "__main__":
    main()
