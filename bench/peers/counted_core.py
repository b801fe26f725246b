"""The work whose instructions `bench/gates/bench_counts.py` counts."""

from __future__ import annotations

from bench import _codec, _loop
from bench.support import cores, instructions, packets
from gossip._aead import Backend, choose
from gossip._core import Swim

MEMBERS, PINGS, PROBES, CALLS, ALIVES = 10_000, 500, 20, 2000, 2000
MESSAGES = 400  # of each kind above memberlist's layer


def count_codec() -> None:
    for direction in _codec.decode, _codec.encode:
        for name, message in packets.MESSAGES.items():
            instructions.counted(direction, message, CALLS)
            instructions.report(f"{direction.__name__}_{name}", CALLS)


def count_alives(node: Swim) -> None:
    """The same claims twice: first they are new, and then known."""
    claims = [packets.alive(number, 1000) for number in range(1, ALIVES + 1)]
    each = packets.CLAIMS
    feed = _loop.Feed([packets.compound(claims[at : at + each]) for at in range(0, ALIVES, each)])
    for name in "new_alive", "known_alive":
        instructions.counted(feed.through, node, cores.START_NS)
        assert node.stats()["broadcasts_queued"] >= ALIVES
        instructions.report(name, ALIVES)


def count_round() -> None:
    """A gossip tick and a probe tick, as bench_round.py times them."""
    wanted = ["gossip", "probe_interval"]

    def tick(node: Swim, now: int) -> int:
        if node.next_deadline()[1] != wanted[0]:
            return _loop.timed_tick(node, now)
        wanted.reverse()
        return instructions.counted(_loop.timed_tick, node, now)

    node = cores.core(1000)
    cores.ticks(node, 1000, 1)  # the first probe may come before any gossip
    cores.ticks(node, 1000, PROBES, first=1000, tick=tick)
    instructions.report("round", PROBES)


def count_fill() -> None:
    instructions.counted(cores.filling(MEMBERS))
    instructions.report("fill", cores.FILLED_PACKETS)


def count_pings(name: str, aead: Backend | None) -> None:
    node = cores.core()
    if aead is not None:
        node.set_keys([aead.cipher(packets.KEY)], aead.nonces)
    first, *others = packets.enveloped(packets.pings(1 + PINGS), key=packets.KEY if aead else b"")
    _loop.Feed([first]).through(node, cores.START_NS)  # binds symbols and allocates
    _, replies, _ = instructions.counted(_loop.Feed(others).through, node, cores.START_NS)
    assert replies == PINGS
    instructions.report(name, PINGS)


def count_user_events() -> None:
    node, serf, _ = cores.with_serf()
    feed = _loop.Feed([*map(packets.user_event, range(MESSAGES))])
    instructions.counted(feed.through, node, cores.START_NS)
    assert serf.stats()["user_events"] == MESSAGES
    instructions.report("user_event", MESSAGES)


def count_queries() -> None:
    node, serf, _ = cores.with_serf()
    feed = _loop.Feed([*map(packets.query, range(MESSAGES))])
    instructions.counted(feed.through, node, cores.START_NS)
    handles = [event[1] for event in node.events() if event[0] == "query"]
    assert len(handles) == MESSAGES
    for handle in handles:
        instructions.counted(serf.respond, handle, b"ok", cores.START_NS)
        assert node.transmits()
    instructions.report("query", MESSAGES)


def count_records() -> None:
    node, _serf, records = cores.with_serf()
    feed = _loop.Feed([*map(packets.record, range(MESSAGES))])
    instructions.counted(feed.through, node, cores.START_NS)
    assert records.stats()["records_taken"] == MESSAGES
    instructions.report("record", MESSAGES)


def main() -> None:
    node = cores.core(MEMBERS)
    stream, reply = cores.begin_push_pull(node), packets.push_pull(MEMBERS)
    instructions.counted(cores.end_push_pull, node, stream, reply)
    instructions.report("merge", MEMBERS)
    cores.ticks(
        node, MEMBERS, PROBES, tick=lambda *given: instructions.counted(_loop.timed_tick, *given)
    )
    instructions.report("tick", PROBES)
    count_alives(node)
    count_codec()
    count_fill()
    count_pings("ping", None)
    count_pings("sealed_evp", choose("evp"))
    count_pings("sealed_cryptography", choose("cryptography"))
    count_user_events()
    count_queries()
    count_records()
    count_round()


if __name__ == "__main__":
    main()
