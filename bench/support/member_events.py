"""Bursts of member events at a new node, ours or Serf's, until its reader has them all.

Each measurement takes a function that starts the node, and returns nanoseconds of processor time.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from functools import cache, partial

from bench.support import lab, packets
from gossip._core import capability_bit, encode_message
from gossip._serf.channel_tag import channel_digest
from gossip._serf.tags import CHANNELS, encode_tags

MEMBERS, CHANGES = 10_000, 3000
FEATURES = {"": "", "topics": ", with topics", "app": ", with an app"}
"""What a node of ours runs beside its reader, and the words for that."""

_DEFAULT = (
    "capabilities named_requests moves large_records broadcasts silence checksums links digests "
    "problems accepts_tcp_packets keyless connection_probes"
)
_CHANGED = range(2, 2 + CHANGES)  # member 1 sends the packets

Start = Callable[[], lab.Node]


def our_node(feature: str = "") -> lab.Node:
    return lab.Node([sys.executable, "-P", "-m", "bench.peers.serf_node", feature])


def their_node() -> lab.Node:
    return lab.Node([lab.GO, "serf"], GOMAXPROCS="1")


@cache
def serf_pool() -> bytes:
    """Every second member has `role="web"`."""
    tags = [encode_tags({"role": role, "zone": "eu-west-1a"}) for role in ("web", "db")]
    return packets.push_pull(MEMBERS, metas=tags, versions=packets.SERF_VSN)


def _alive(number: int, incarnation: int, tags: dict[str, str], **more: object) -> bytes:
    body = {
        "Incarnation": incarnation,
        "Node": packets.member(number),
        "Addr": packets.ADDRESS,
        "Port": packets.port(number),
        "Meta": encode_tags({"role": "web", "version": str(incarnation)} | tags),
        "Vsn": packets.SERF_VSN,
    }
    return encode_message("alive", body | more)


def _dead(number: int) -> bytes:
    body = {"Incarnation": 2, "Node": packets.member(number), "From": packets.member(1)}
    return encode_message("dead", body)


def _until_read(node: lab.Node, work: Callable[[], object], events: int) -> float:
    wanted = max(node.counters()["members"], 1) + events  # its own join may still be unread
    began = node.settle()
    work()
    for _ in range(100):  # on a busy machine, a node that waits for a core looks idle
        ended = node.settle()
        if node.counters()["members"] == wanted:
            return ended - began
    raise TimeoutError("the reader lacks events")


def _gossip(node: lab.Node, claims: Sequence[bytes]) -> float:
    """The claims ride on pings, whose acks pace them."""
    each = packets.CLAIMS
    load = [
        packets.compound([packets.ping(at), *claims[at : at + each]])
        for at in range(0, len(claims), each)
    ]
    return _until_read(node, partial(node.blast, lab.load_of(load), len(load)), len(claims))


def _join(node: lab.Node) -> float:
    return _until_read(node, partial(node.exchange, serf_pool()), MEMBERS)


def push_pull(start: Start) -> float:
    with lab.running(node := start()):
        return _join(node)


def new_tags(start: Start) -> float:
    with lab.running(node := start()):
        _join(node)
        return _gossip(node, [_alive(number, 2, {}) for number in _CHANGED])


def failures(start: Start) -> float:
    with lab.running(node := start()):
        _join(node)
        return _gossip(node, [*map(_dead, _CHANGED)])


def python_members(start: Start, feature: str) -> float:
    """Members with default settings and a tag of their own join, change their tags, and fail.
    A host has eight. Beside topics they have `topics=None`, and beside an app they run another."""
    names = _DEFAULT.split() + ["topics", "lazy_topics"] * (feature == "topics")
    tags = {CHANNELS: channel_digest("other")} if feature == "app" else {}

    def alive(incarnation: int, number: int) -> bytes:
        own = {"id": str(number)} | tags
        host = bytes([127, 64, *(number // 8).to_bytes(2)])
        can = sum(map(capability_bit, names))
        return _alive(number, incarnation, own, Addr=host, Can=can, Run=number)

    with lab.running(node := start()):
        claims = partial(alive, 1), partial(alive, 2), _dead
        return sum(_gossip(node, [*map(claim, _CHANGED)]) for claim in claims)
