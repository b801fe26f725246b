"""The faults, and the requests that all clients send during one."""

from __future__ import annotations

import random
from typing import NamedTuple

SERVERS, VICTIM = 5, 2
RATE = 50.0  # requests a second, of each client
WARM_SECONDS, COUNTED_SECONDS = 4.0, 10.0
FAULT_AT = WARM_SECONDS + 0.5


class Fault(NamedTuple):
    text: str
    work: float = 0.05  # the mean seconds that a request takes a server
    timeout: float = 0.5  # for one attempt of a GET, if the client is tuned


OF_ONE_SERVER = {
    "kill": Fault("kill -9"),
    "power": Fault("power cut"),
    "power-long": Fault("power cut; 4 % of the requests work 1 s longer", timeout=2.0),
    "stop": Fault("SIGSTOP"),
    "slow": Fault("ten times slower"),
    "blocked": Fault("blocked event loop"),
    "503": Fault("503 at once; its health check passes"),
    "loss": Fault("half of its incoming packets are lost"),
    "cut": Fault("only the callers' machine cannot reach it"),
    "deploy": Fault("SIGTERM and restart, one by one; registered until the port has closed"),
    "drained": Fault("the same, but deregistered 0.5 s before the port closes"),
    "cold": Fault("a new server, ten times slower at first, and warm after 8 s"),
}
"""These count for the total."""

MIXED = {
    "mixed": Fault("no fault; 4 % of the requests also wait 3 s", work=0.1, timeout=4.0),
    "mixed-503": Fault("503 at once; 4 % of the requests also wait 3 s", timeout=4.0),
}
"""Each of these has a gate of its own."""

_UNGATED = {
    "none": Fault("no fault"),
    "all-slow": Fault("their database is slow: all responses take 0.6 s longer"),
    "busy": Fault("no fault, 80 % load", work=0.16, timeout=2.0),
    "keys": Fault("no fault; four times the work unless the server caches the key", timeout=2.0),
}

FAULTS = OF_ONE_SERVER | MIXED | _UNGATED


class Request(NamedTuple):
    at: float
    method: str
    work: float
    key: str
    waiting: float = 0.0  # further seconds, in which the server can work on other requests


def schedule(fault: str, seed: str) -> list[Request]:
    """Poisson arrivals, which do not wait for earlier responses. A fifth are POST."""
    draw, at, requests = random.Random(seed), 0.0, []
    while (at := at + draw.expovariate(RATE)) < WARM_SECONDS + COUNTED_SECONDS:
        work = draw.gammavariate(4, FAULTS[fault].work / 4)
        if fault == "power-long" and draw.random() < 0.04:
            work += 1
        key = f"user{int(60 * draw.random() ** 2)}" if fault == "keys" else ""
        waiting = 3.0 if fault in MIXED and draw.random() < 0.04 else 0.0
        requests.append(Request(at, "POST" if draw.random() < 0.2 else "GET", work, key, waiting))
    return requests
