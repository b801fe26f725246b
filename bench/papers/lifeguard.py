"""The two experiments of the Lifeguard paper (arXiv 1707.00788): failure detection of slow members.

An anomaly blocks a member before it sends and after it receives, while its timers keep running.
This module performs single runs; the grids and tables are in `lifeguard_tables`.
"""

from __future__ import annotations

import tomllib
from dataclasses import dataclass
from importlib.resources import files
from typing import Any

from gossip.sim.pool import AS_MEMBERLIST, MICROSECOND, MILLISECOND, SECOND, Pool, lan

SCENARIO: dict[str, Any] = tomllib.loads(
    files("bench.papers").joinpath("lifeguard.toml").read_text()
)
NODES: int = SCENARIO["nodes"]
QUIET_NS = SCENARIO["quiet_s"] * SECOND
LENGTH_NS = SCENARIO["length_s"] * SECOND
PACKET_US: int = SCENARIO["packet_us"]

# Full Lifeguard, with alpha 5, beta 6 and K 3. The other configurations turn off parts of it.
LIFEGUARD = {
    "suspicion_mult": 5,
    "suspicion_max_timeout_mult": 6,
    "suspicion_k": 3,
    "awareness_max_multiplier": 9,
    "scale_probe": 1,
    "nack_percent": 80,
    "buddy_system": 1,
    # Compression would use two thirds of the CPU time, and affects only the byte counts.
    "enable_compression": 0,
}
NO_PROBE = {"awareness_max_multiplier": 1}
NO_SUSPICION = {"suspicion_max_timeout_mult": 1, "suspicion_k": 0}
NO_BUDDY = {"buddy_system": 0}

CONFIGURATIONS: dict[str, dict[str, int]] = {
    "SWIM": {**LIFEGUARD, **NO_PROBE, **NO_SUSPICION, **NO_BUDDY},
    "LHA-Probe": {**LIFEGUARD, **NO_SUSPICION, **NO_BUDDY},
    "LHA-Suspicion": {**LIFEGUARD, **NO_PROBE, **NO_BUDDY},
    "Buddy System": {**LIFEGUARD, **NO_PROBE, **NO_SUSPICION},
    "Lifeguard": LIFEGUARD,
}


def tuned(alpha: int, beta: int) -> dict[str, int]:
    """Returns the settings for one point of the parameter sweep. K stays 3 for every alpha."""
    return {**LIFEGUARD, "suspicion_mult": alpha, "suspicion_max_timeout_mult": beta}


@dataclass(frozen=True)
class Outcome:
    """The result of one run.

    `first_ns` and `full_ns` have one latency per blocked member that was detected. Both count from
    the start of the anomaly: `first_ns` until the first healthy member declared it failed, and
    `full_ns` until the last one did.

    `worst` says how far any suspicion got: "alive" if there was none, "suspect" if none ended in a
    failure, "confirmed" if all that ended in a failure had all their confirmations, else "dead".
    """

    false_positives: int = 0
    at_healthy: int = 0
    messages: int = 0
    sent_bytes: int = 0
    first_ns: tuple[int, ...] = ()
    full_ns: tuple[int, ...] = ()
    delivered: int = 0
    worst: str = "dead"


def worst(pool: Pool) -> str:
    counts = pool.engine.counts()
    if not counts["failed"]:
        return "suspect" if counts["suspected"] else "alive"
    unconfirmed = any(swim.stats()["suspicions_unconfirmed"] for swim in pool.swims)
    return "dead" if unconfirmed else "confirmed"


def quiet_pool(changes: dict[str, int], seed: int, packet_us: int = PACKET_US) -> Pool:
    """Returns a converged pool in which no anomaly has occurred yet."""
    pool = Pool(NODES, lan(**{**AS_MEMBERLIST, **changes}), seed, traced=False)
    low, high = SCENARIO["delay_us"]
    pool.engine.delay("uniform", low * MICROSECOND, high * MICROSECOND)
    pool.boot_at_once()
    pool.run(QUIET_NS)
    pool.engine.network(socket_bytes=SCENARIO["socket_bytes"])
    for number in range(NODES):
        pool.engine.slow(number, packet_us * MICROSECOND)
    pool.engine.log("failed")
    return pool


def interval(
    changes: dict[str, int],
    slow: int,
    duration_ms: int,
    gap_ms: int,
    seed: int,
    packet_us: int = PACKET_US,
) -> Outcome:
    """The Interval experiment: repeats anomalies, and counts false positives and traffic."""
    pool = quiet_pool(changes, seed, packet_us)
    engine = pool.engine
    blocked = pool.choose(slow)
    before = engine.counts()
    end = engine.now + LENGTH_NS
    while engine.now < end:
        for number in blocked:
            engine.pause(number, duration_ms * MILLISECOND, "blocked")
        pool.run((duration_ms + gap_ms) * MILLISECOND)
    after = engine.counts()
    anomalous = set(blocked)
    wrong = [node for _, node, _, about, _ in engine.take_log() if about not in anomalous]
    return Outcome(
        false_positives=len(wrong),
        at_healthy=sum(node not in anomalous for node in wrong),
        messages=after["sent"] - before["sent"] + after["streams"] - before["streams"],
        sent_bytes=after["sent_bytes"]
        + after["stream_bytes"]
        - before["sent_bytes"]
        - before["stream_bytes"],
        delivered=after["delivered"],
        worst=worst(pool),
    )


def threshold(changes: dict[str, int], slow: int, duration_ms: int, seed: int) -> Outcome:
    """The Threshold experiment: one anomaly, and its detection and dissemination latencies."""
    pool = quiet_pool(changes, seed)
    engine = pool.engine
    blocked = set(pool.choose(slow))
    began = engine.now
    for number in blocked:
        engine.pause(number, duration_ms * MILLISECOND, "blocked")
    times: dict[int, dict[int, int]] = {number: {} for number in blocked}
    healthy = NODES - slow
    while engine.now - began < LENGTH_NS:
        pool.run(SECOND)
        for at, node, _, about, _ in engine.take_log():
            if about in blocked and node not in blocked:
                times[about].setdefault(node, at - began)
        if all(len(known) == healthy for known in times.values()):
            break
    return Outcome(
        first_ns=tuple(min(known.values()) for known in times.values() if known),
        full_ns=tuple(max(known.values()) for known in times.values() if len(known) == healthy),
        delivered=engine.counts()["delivered"],
        worst=worst(pool),
    )
