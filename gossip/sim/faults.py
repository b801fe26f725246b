"""The faults that swarm tests inject into a simulated pool.

A fault draws only from the pool's random generator, so the same seed reproduces it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from gossip._serf.query_arguments import QueryParams
from gossip.sim.pool import MILLISECOND, SECOND, Pool

Fault = Callable[[Pool], None]


def pick_running(pool: Pool, at_most: int) -> list[int]:
    """Picks 1 to `at_most` running nodes at random."""
    up = [number for number in range(len(pool)) if pool.engine.is_up(number)]
    count = 1 + pool.random.below(max(1, min(at_most, len(up))))
    return [up[at] for at in pool.choose(min(count, len(up)), len(up))]


def random_fraction(pool: Pool, most_percent: int) -> float:
    return pool.random.below(most_percent + 1) / 100


def between(pool: Pool, low_ms: int, high_ms: int) -> int:
    """Returns a random duration in ns."""
    return (low_ms + pool.random.below(high_ms - low_ms + 1)) * MILLISECOND


def lossy_network(pool: Pool) -> None:
    pool.engine.network(
        loss=random_fraction(pool, 30),
        duplicates=random_fraction(pool, 10),
        reordered=random_fraction(pool, 30),
        reorder_ns=between(pool, 1, 500),
    )


def rough_network(pool: Pool) -> None:
    """Replays old datagrams, breaks streams, and splits writes."""
    pool.engine.network(
        loss=random_fraction(pool, 10),
        replays=random_fraction(pool, 10),
        resets=random_fraction(pool, 30),
        pieces=True,
    )


def far_network(pool: Pool) -> None:
    kind = ("fixed", "uniform", "exponential")[pool.random.below(3)]
    low = between(pool, 0, 100)
    pool.engine.delay(kind, low, low + between(pool, 1, 200))


def zones(pool: Pool) -> None:
    for number in range(len(pool)):
        pool.engine.zone(number, pool.random.below(3))
    pool.engine.delay("uniform", 5 * MILLISECOND, 60 * MILLISECOND, 0, 1)
    pool.engine.delay("uniform", 50 * MILLISECOND, 300 * MILLISECOND, 1, 0)


def small_mtu(pool: Pool) -> None:
    pool.engine.network(mtu=500 + pool.random.below(1000))


def lossy_nodes(pool: Pool) -> None:
    for number in pick_running(pool, 3):
        pool.engine.line(
            number, loss_in=random_fraction(pool, 100), loss_out=random_fraction(pool, 100)
        )


def slow_lines(pool: Pool) -> None:
    for number in pick_running(pool, 3):
        pool.engine.line(number, rate=200 + pool.random.below(5000))


def partition(pool: Pool) -> None:
    """Splits the pool at random into two to four sides. Sometimes the cut works in one direction
    only, or blocks only datagrams."""
    sides = 2 + pool.random.below(3)
    for number in range(len(pool)):
        pool.engine.side(number, pool.random.below(sides))
    both = pool.random.below(4) > 0
    streams = pool.random.below(4) > 0
    for one in range(sides):
        for other in range(one):
            pool.engine.cut(one, other, True, streams)
            if both:
                pool.engine.cut(other, one, True, streams)


def clogs(pool: Pool) -> None:
    for source in pick_running(pool, 4):
        for target in pick_running(pool, 4):
            if source != target:
                pool.engine.link(source, target, clog_ns=between(pool, 100, 20_000))


def bad_links(pool: Pool) -> None:
    for source in pick_running(pool, 4):
        for target in pick_running(pool, 4):
            if source != target:
                pool.engine.link(
                    source, target, loss=random_fraction(pool, 100), delay_ns=between(pool, 0, 800)
                )


def heal(pool: Pool) -> None:
    pool.engine.heal()


def freeze(pool: Pool) -> None:
    for number in pick_running(pool, 3):
        pool.engine.pause(number, between(pool, 50, 40_000), "frozen")


def block(pool: Pool) -> None:
    duration = between(pool, 50, 40_000)
    for number in pick_running(pool, 8):
        pool.engine.pause(number, duration, "blocked")


def slow_processors(pool: Pool) -> None:
    for number in pick_running(pool, 3):
        pool.engine.slow(number, between(pool, 1, 100))


def jump(pool: Pool) -> None:
    for number in pick_running(pool, 2):
        pool.engine.jump(number, between(pool, 1, 100_000))


def crash(pool: Pool) -> None:
    for number in pick_running(pool, 3):
        if sum(pool.engine.is_up(each) for each in range(len(pool))) > 2:
            pool.crash(number)


def kill(pool: Pool) -> None:
    """Kills up to three processes. Their hosts begin to refuse packets either almost at once, or
    after up to a second, which models the time to free a large process's memory."""
    for number in pick_running(pool, 3):
        if sum(pool.engine.is_up(each) for each in range(len(pool))) > 2:
            pool.kill(number, between(pool, 0, (3, 1000)[pool.random.below(2)]))


def restart_loop(pool: Pool) -> None:
    """Crash loop: a process dies repeatedly, and restarts within half a second each time."""
    (number,) = pick_running(pool, 1)
    for _ in range(1 + pool.random.below(8)):
        pool.kill(number)
        pool.run(between(pool, 1, 500))
        restart_node(pool, number)
        pool.run(between(pool, 50, 5000))


def firewall(pool: Pool) -> None:
    """Puts some nodes behind a firewall that rejects traffic from some or all other nodes. It may
    block one direction or both, and datagrams, streams or both."""
    inside, both = pick_running(pool, 4), pool.random.below(2)
    datagrams, streams = ((False, False), (False, True), (True, False))[pool.random.below(3)]
    percent = (100, 60, 20)[pool.random.below(3)]
    for target in inside:
        for source in range(len(pool)):
            if source == target or pool.random.below(100) >= percent:
                continue
            for way in ((source, target), (target, source))[: 1 + both]:
                pool.engine.link(*way, datagrams=datagrams, streams=streams, rejects=True)


def restart(pool: Pool) -> None:
    """Restarts some of the nodes that are down, at the same address."""
    for number in range(len(pool)):
        if not pool.engine.is_up(number) and pool.random.below(2):
            restart_node(pool, number)


def restart_node(pool: Pool, number: int) -> None:
    """Starts a fresh process with new metadata, and with a coarse clock like a real machine's."""
    up = [each for each in range(len(pool)) if pool.engine.is_up(each)]
    clock = 1_900_000_000 + pool.engine.now // SECOND
    pool.start(number, b"life-%d" % pool.random.below(1 << 30), clock)
    if up:
        pool.join(number, up[pool.random.below(len(up))])


def leave(pool: Pool) -> None:
    """A node leaves, and stops a while later; its message may reach only some members."""
    (number,) = pick_running(pool, 1)
    if sum(pool.engine.is_up(each) for each in range(len(pool))) > 2:
        pool.leave(number)
        pool.run(between(pool, 0, 3000))
        pool.crash(number)


def noise(pool: Pool) -> None:
    """Broadcasts user messages."""
    for number in pick_running(pool, 3):
        pool.swims[number].broadcast(b"\xf0noise")
        pool.engine.touch(number)


def change_metadata(pool: Pool) -> None:
    for number in pick_running(pool, 3):
        pool.update_meta(number, b"meta-%d" % pool.random.below(1 << 30))


FAULTS: Mapping[str, Fault] = {
    "lossy network": lossy_network,
    "rough network": rough_network,
    "far network": far_network,
    "zones": zones,
    "small MTU": small_mtu,
    "lossy nodes": lossy_nodes,
    "slow lines": slow_lines,
    "partition": partition,
    "clogs": clogs,
    "bad links": bad_links,
    "heal": heal,
    "freeze": freeze,
    "block": block,
    "slow processors": slow_processors,
    "clock jump": jump,
    "crash": crash,
    "kill": kill,
    "restart loop": restart_loop,
    "firewall": firewall,
    "restart": restart,
    "leave": leave,
    "noise": noise,
    "metadata": change_metadata,
}


# Faults for pools with the Serf layer.


def send_events(pool: Pool) -> None:
    """Some nodes send user events at once, so several events may have the same Lamport time."""
    for number in pick_running(pool, 4):
        name = ("deploy", "refresh")[pool.random.below(2)]
        payload = b"%d" % pool.random.below(1 << 30)
        layer = pool.layers[number]
        layer.send_event(name, payload, bool(pool.random.below(2)))
        layer.pump()


def send_query(pool: Pool) -> None:
    """Sends a query to all or some nodes, with or without acks and relays."""
    (number,) = pick_running(pool, 1)
    nodes = [f"node-{each}" for each in pick_running(pool, 4)] if pool.random.below(3) == 0 else []
    tags = {"life": "^[0-4]"} if pool.random.below(3) == 0 else {}
    call = QueryParams(
        "uptime",
        b"%d" % pool.random.below(1 << 30),
        tuple(nodes),
        tags,
        bool(pool.random.below(2)),
        pool.random.below(4),
    )
    pool.layers[number].send_query(call)


def change_tags(pool: Pool) -> None:
    for number in pick_running(pool, 3):
        tags = {"role": "web", "life": str(pool.random.below(1 << 30))}
        pool.update_meta(number, pool.layers[number].set_tags(tags))


def force_leave(pool: Pool) -> None:
    """Force-leaves a random node, in half of the cases with a prune. If that node is running, it
    refutes the claim."""
    (number,) = pick_running(pool, 1)
    name = b"node-%d" % pool.random.below(len(pool))
    serf = pool.layers[number].serf
    prune = bool(pool.random.below(2))
    pool.submit(number, lambda _, now: serf.force_leave(name, prune, now))


def prune_live_member(pool: Pool) -> None:
    """Prunes a member that is frozen briefly, so that it can still refute within the 6 s of a
    prune. Needs a pool without other faults."""
    sender, target = pool.choose(2)
    pool.engine.pause(target, between(pool, 1, 5000), "frozen")
    serf = pool.layers[sender].serf
    pool.submit(sender, lambda _, now: serf.force_leave(b"node-%d" % target, True, now))


def erased_members(pool: Pool) -> set[int]:
    """The nodes that are alive for some node's memberlist, but missing from its Serf layer."""
    return {
        about
        for number, layer in pool.layers.items()
        for about, (state, *_) in pool.engine.rows(number).items()
        if state == "alive" and layer.member(f"node-{about}") is None
    }


def restart_erased_members(pool: Pool) -> None:
    """Restarts the members that faults have kept from refuting a prune, as an operator must."""
    for number in sorted(erased_members(pool)):
        pool.kill(number)
        restart_node(pool, number)


SERF_FAULTS: Mapping[str, Fault] = {
    **{name: fault for name, fault in FAULTS.items() if fault is not change_metadata},
    "user events": send_events,
    "query": send_query,
    "tags": change_tags,
    "forced leave": force_leave,
}


def end_all(pool: Pool) -> None:
    """Ends all faults: heals the network and restarts every process that is down."""
    engine = pool.engine
    engine.heal()
    engine.network()
    engine.delay("uniform", 100_000, 2 * MILLISECOND)
    for number in range(len(pool)):
        engine.line(number)
        engine.slow(number, 0)
        if not engine.is_up(number):
            restart_node(pool, number)


def retry_failed_joins(pool: Pool) -> None:
    """Retries the join of nodes whose join failed, as a driver does (`retry_join`)."""
    for number in range(len(pool)):
        if pool.engine.is_up(number) and pool.engine.counts_of(number) == (1, 0, 0, 0):
            others = [other for other in range(len(pool)) if other != number]
            pool.join(number, others[pool.random.below(len(others))])


def rejoin_seed(pool: Pool) -> None:
    """Rejoins the seed if it is not a live member, as a driver does periodically.

    Node 0 is the seed of all nodes, as at the start.
    """
    for number in range(1, len(pool)):
        state, *_ = pool.engine.rows(number).get(0, ("unknown",))
        if pool.engine.is_up(number) and state in ("unknown", "dead", "left"):
            pool.join(number, 0)
