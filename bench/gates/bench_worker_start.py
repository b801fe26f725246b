"""What a node with an app adds to the start of a FastAPI worker.

The program is README's `views.py`, beside the same without gossip. The two start in turns, with
compiled modules. Each is measured when its lifespan has begun, and the median of the rounds counts.
With a key and a peer, the worker also loads `cryptography`, for the certificates of TLS.
"""

from __future__ import annotations

import base64
import compileall
import os
import sys
from typing import NamedTuple

import fastapi  # noqa: F401 (the worker needs it)
import pytest

import gossip
from bench.support import lab
from bench.support.figures import Figures

ROUNDS = 7


class Start(NamedTuple):
    cpu_ns: int
    resident_bytes: int
    modules: int


def worker(kind: str, **environment: str) -> lab.Node:
    command = [sys.executable, "-P", "-m", "bench.peers.starting_worker", kind]
    return lab.Node(command, GOSSIP_BIND="127.0.0.1:0", GOSSIP_LABEL="start", **environment)


def start(kind: str, **environment: str) -> Start:
    with lab.running(started := worker(kind, **environment)):
        return Start(started.cpu_ns(), started.rss(), started.counters()["modules"])


def compare(figures: Figures, name: str, **environment: str) -> Start:
    for _ in range(ROUNDS):
        ours = start("gossip", **environment)
        plain = start("plain")
        figures.put(name, ours.cpu_ns / plain.cpu_ns)
        figures.put(f"{name}_memory", (ours.resident_bytes - plain.resident_bytes) / 2**20)
    return ours


@pytest.fixture(scope="module", autouse=True)
def compiled() -> None:
    compileall.compile_dir(gossip.__path__[0], quiet=2)


def test_the_start_of_a_worker(figures: Figures) -> None:
    figures.put("worker_start_modules", compare(figures, "worker_start").modules)


def test_the_start_of_a_worker_with_a_key_and_a_peer(figures: Figures) -> None:
    key = base64.b64encode(os.urandom(32)).decode()
    with lab.running(peer := worker("gossip", GOSSIP_KEY=key)):
        compare(figures, "worker_start_key", GOSSIP_KEY=key, GOSSIP_SEEDS=f"127.0.0.1:{peer.port}")
