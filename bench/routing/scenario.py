"""What the processes of one trial share."""

from __future__ import annotations

import multiprocessing
from typing import Any

import gossip
from bench.routing import faults, network

fork = multiprocessing.get_context("fork")


class Scenario:
    """One fault and its requests. Create it before the processes are forked.

    Attributes:
        has_begun: whether the fault has been injected, in `.value`.
        runs: for each client, how often each of its requests has run.
    """

    def __init__(self, fault: str, seed: str, clients: list[str]) -> None:
        self.fault, self.requests = fault, faults.schedule(fault, seed)
        self.timeout = faults.FAULTS[fault].timeout
        self.servers = range(faults.SERVERS + (fault == "cold"))
        self.has_begun = fork.RawValue("b", False)
        self.runs = {client: fork.RawArray("b", len(self.requests)) for client in clients}
        self._key = gossip.generate_key()

    def node_settings(self) -> dict[str, Any]:
        seeds = [network.address(server) for server in range(faults.SERVERS)]
        # The servers start one after the other, so the first would wait for its seeds.
        return {"seeds": seeds, "key": self._key, "state": True, "retry_join": 0.5, "seed_wait": 0}
