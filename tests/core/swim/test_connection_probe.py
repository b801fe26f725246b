"""When refused connections prove a crash, although no datagram to the member is refused."""

import pytest

from gossip._core import capability_bit
from tests.support import wire
from tests.support.core_settings import MILLISECOND, SECOND
from tests.support.solo import ROUND_TRIP, Solo, Stream, ip

CLOCK_SECONDS = 50_000_000
OLD = capability_bit("capabilities") | capability_bit("accepts_tcp_packets")
NEW = OLD | capability_bit("connection_probes")
HELD, LATER, PROXIED = 1, 2, 3
GOODBYE = wire.message(wire.ACK, {"SeqNo": 0, "Watch": LATER})


class Pool(Solo):
    """The node, a helper and a target. The target watches the node, and answers no datagram."""

    refuses = True  # whether connections to the target are refused

    @classmethod
    def make(cls, *, target=NEW, helper=NEW, source="10.0.1.2", tcp=False, watches=0):
        cannot = () if tcp else ("sends_tcp_packets",)
        pool = cls.start(crash_evidence=1, gossip_interval_ns=0, cannot=cannot, watches=watches)
        pool.helper = pool.join("helper", helper)
        pool.target = pool.join("target", target)
        pool.target.answers = False
        number = pool.swim.accept_stream(ip(source), 50_000, pool.now)
        pool.watch = pool.streams[number] = Stream(number, ip(source), 50_000, pool.now)
        pool.feed(pool.watch, wire.ping(9, b"self", Watch=1, SourceNode=b"target"))
        return pool

    def join(self, name, can, **changes):
        puppet = self.puppet(name, incarnation=CLOCK_SECONDS, **changes)
        self.hear(puppet.alive(can=can))
        return puppet

    def machine_refuses(self):
        self.swim.refused(self.target.ip, self.target.port + 1, self.now)

    def crashes_after(self, duration):
        self.run_for(duration)
        return self.swim.stats()["crashes_seen"]

    def _answer_dial(self, stream):
        if self.refuses:
            self.later(ROUND_TRIP, lambda: self.fail(stream, "refused", refused=True))

    def _deliver(self, puppet, packet):
        first = packet.messages[0]
        is_refused = self.target.gone or (self.refuses and first.body.get("Dial"))
        if first.kind == "indirectPing" and puppet.relays and is_refused:
            nack = wire.message(wire.NACK, {"SeqNo": first["SeqNo"], "Refused": True})
            self._reply(puppet, 2 * ROUND_TRIP, nack)
        else:
            super()._deliver(puppet, packet)


def test_a_closed_watch_is_a_crash_after_a_longer_grace_period():
    """Another port of the member's machine refuses packets."""
    pool = Pool.make()
    pool.end(pool.watch)
    pool.machine_refuses()
    pool.run_for(250 * MILLISECOND)
    assert pool.state(b"target") == "suspect"
    pool.run_for(50 * MILLISECOND)
    assert [event[5] for event in pool.events_of("failed")] == ["crashed"]


@pytest.mark.parametrize("watch", ["open", "reset", "goodbye", "closed by Go"])
def test_a_refusing_machine_is_no_crash_without_an_unannounced_close(watch):
    pool = Pool.make(target=OLD if "Go" in watch else NEW)
    pool.machine_refuses()
    if watch == "reset":
        pool.fail(pool.watch, "connection reset by peer")
    if watch == "goodbye":
        pool.feed(pool.watch, GOODBYE)
    if watch != "open":
        pool.end(pool.watch)
    assert pool.crashes_after(3 * SECOND) == 0


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(("apart_ms", "crashes"), [(2900, 1), (3000, 0)])
def test_the_close_and_the_refusal_count_for_three_seconds(order, apart_ms, crashes):
    pool = Pool.make()
    first, second = [pool.machine_refuses, lambda: pool.end(pool.watch)][::order]
    first()
    pool.run_for(apart_ms * MILLISECOND)
    second()
    assert pool.crashes_after(SECOND // 2) == crashes


def test_an_ack_after_the_close_cancels_the_close():
    pool = Pool.make()
    pool.target.answers = True
    pool.end(pool.watch)
    pool.run_for(2500 * MILLISECOND)
    pool.target.answers = False
    pool.machine_refuses()
    assert pool.crashes_after(SECOND) == 0


def test_a_helper_that_does_not_answer_is_asked_three_times():
    pool = Pool.make()
    pool.helper.relays = False
    pool.end(pool.watch)
    pool.machine_refuses()
    assert pool.crashes_after(3 * SECOND) == 0
    assert sum("Dial" in each.body for each in pool.messages("indirectPing")) == 3


def test_a_helper_of_an_old_release_is_not_asked_to_dial():
    pool = Pool.make(helper=OLD)
    pool.end(pool.watch)
    pool.machine_refuses()
    assert pool.crashes_after(3 * SECOND) == 0


@pytest.mark.parametrize(("sender", "dials"), [(b"helper", 64), (b"stranger", 0)])
def test_a_helper_dials_only_for_members_and_within_a_limit(sender, dials):
    pool = Pool.make()
    pool.refuses = False
    request = {"Target": pool.target.ip, "Port": 7946, "Node": b"target", "Nack": True}
    request |= {"SourceAddr": pool.helper.ip, "SourcePort": 7946, "SourceNode": sender}
    for number in range(100):
        message = wire.message(wire.INDIRECT_PING, request | {"SeqNo": number, "Dial": True})
        pool.hear(message, source=pool.helper)
    assert len(pool.dialled) == dials


@pytest.mark.parametrize("can", [OLD, NEW])
def test_a_watcher_says_goodbye_to_a_member_that_expects_it(can):
    solo = Solo.start(crash_evidence=1, watches=1)
    solo.hear(solo.puppet("peer", dialled="accept").alive(can=can))
    solo.run_for(SECOND + ROUND_TRIP)
    (stream,) = solo.dialled
    number = wire.read_stream(stream.written)["body"]["SeqNo"]
    solo.feed(stream, wire.message(wire.ACK, {"SeqNo": number, "Watch": HELD}))
    stream.written = b""
    solo.swim.short(solo.now)
    solo.collect()
    assert bool(stream.written) == (can == NEW)


@pytest.mark.parametrize(
    ("source", "can", "answer"),
    [
        ("127.0.0.6", NEW, PROXIED),
        ("::6", NEW, PROXIED),
        ("10.0.0.1", NEW, PROXIED),
        ("127.0.0.6", OLD, HELD),
        ("192.0.2.1", NEW, HELD),
    ],
)
def test_a_watcher_learns_that_its_connection_came_through_a_sidecar(source, can, answer):
    pool = Pool.make(source=source, target=can)
    assert wire.read_stream(pool.watch.written, reply=True)["body"]["Watch"] == answer


def refuse_everything(pool):
    pool.target.gone = True
    pool.swim.refused(pool.target.ip, pool.target.port, pool.now)
    pool.collect()


@pytest.mark.parametrize("helper", [OLD, NEW])
@pytest.mark.parametrize("returns", [False, True])
def test_with_the_tcp_transport_a_sidecar_has_two_seconds_to_restart(helper, returns):
    pool = Pool.make(source="127.0.0.6", tcp=True, helper=helper)
    refuse_everything(pool)
    assert pool.crashes_after(1990 * MILLISECOND) == 0
    pool.target.gone = pool.refuses = not returns
    assert pool.crashes_after(50 * MILLISECOND) == (not returns)


@pytest.mark.parametrize(("source", "tcp"), [("127.0.0.6", False), ("10.0.1.2", True)])
def test_a_refusal_counts_at_once_unless_a_sidecar_may_be_the_cause(source, tcp):
    pool = Pool.make(source=source, tcp=tcp)
    refuse_everything(pool)
    assert pool.crashes_after(5 * MILLISECOND) == 1


def test_a_sidecar_is_forgotten_when_all_watch_connections_are_direct():
    pool = Pool.make(source="127.0.0.6", tcp=True, watches=1)
    pool.target.answers = True
    pool.dial(wire.ping(9, b"self", Watch=1, SourceNode=b"target"))
    pool.run_for(2500 * MILLISECOND)
    refuse_everything(pool)
    assert pool.crashes_after(5 * MILLISECOND) == 1


def test_the_news_of_a_crash_always_goes_to_the_next_neighbor():
    told = []
    for seed in range(1, 6):
        solo = Solo.start(seed=seed, early_gossip=1)
        solo.members(60)
        solo.run_for(10 * SECOND)
        solo.forget()
        solo.hear(wire.dead(b"peer-0", 1, b"peer-1", Cause=1))
        solo.run_for(MILLISECOND)
        told.append({packet.ip for packet in solo.packets("dead")})
    assert len(set.intersection(*told)) == 1
