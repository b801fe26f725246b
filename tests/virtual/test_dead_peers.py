"""When a connection is given up: by the member list, or by the ACKs that the kernel reports."""

import asyncio
from types import SimpleNamespace

import pytest

import gossip.sim
from gossip import Status
from gossip._link import ack_monitor, limits
from gossip._link.members import MemberView


def view(generation=5, status=Status.ALIVE, address="there", own="here"):
    return MemberView(SimpleNamespace(status=status, address=address), generation, own)


@pytest.mark.parametrize(
    ("before", "now", "ends"),
    [
        (view(), view(), False),
        (view(), view(status=Status.LEFT), False),  # its last frames may still come
        (view(), view(status=Status.FAILED), True),
        (view(), MemberView(None, 5, "here"), True),
        (MemberView(None, 0, "here"), view(), True),
        (view(), view(4), True),
        (view(), view(6), True),
        (view(), view(0), False),
        (view(), view(address="elsewhere"), True),
        (view(), view(own="elsewhere"), True),
        (view(0), view(0, address="elsewhere"), True),
        # The process has connected before gossip knew of its restart.
        (view(4), view(4, Status.FAILED), False),
        (view(4), view(address="elsewhere"), False),
        (view(6), view(address="elsewhere"), False),
    ],
)
def test_a_connection_ends_when_its_process_has_failed_restarted_or_moved(before, now, ends):
    assert now.ends_connection(before, generation=5) is ends


class Socket:
    """A monitored connection, and the kernel's view of it."""

    paused, is_open = False, True

    def __init__(self, monkeypatch, **state):
        self.loop, self.checks, self.died = asyncio.get_running_loop(), 0, None
        self.began = self.last_ack = self.loop.time()
        self.awaits_ack, self.unacknowledged = False, 0
        vars(self).update(state)
        kernel = SimpleNamespace(
            seconds_without_ack=self._silence, unacknowledged_bytes=lambda _: self.unacknowledged
        )
        monkeypatch.setattr(ack_monitor, "tcp_state", kernel)
        self.monitor = ack_monitor.AckMonitor(
            self.loop.call_later, lambda _: self if self.is_open else None, self._on_dead
        )
        self.monitor.watch(self)

    def _silence(self, _):
        self.checks += 1
        return self.awaits_ack and self.loop.time() - self.last_ack

    def _on_dead(self, _):
        self.died = self.loop.time() - self.began


@pytest.mark.parametrize(("idle", "seconds"), [(0, 5), (3, 5), (6.2, 3), (60, 1)])
@gossip.sim.test(seeds=1)
async def test_data_without_an_ack_ends_a_connection_sooner_if_it_was_silent_before(
    world, monkeypatch, idle, seconds
):
    socket = Socket(monkeypatch, awaits_ack=True)
    socket.last_ack -= idle
    await asyncio.sleep(20)
    assert socket.died == pytest.approx(seconds, abs=0.01)


@gossip.sim.test(seeds=1)
async def test_slow_acks_keep_a_connection(world, monkeypatch):
    socket = Socket(monkeypatch, awaits_ack=True)
    for _ in range(5):
        await asyncio.sleep(limits.ACK_SECONDS - 0.7)
        socket.last_ack = socket.loop.time()
    socket.monitor.close()
    await asyncio.sleep(20)
    assert socket.died is None


@pytest.mark.parametrize(
    ("state", "is_watched"),
    [
        ({}, False),
        ({"paused": True}, True),
        ({"unacknowledged": 1}, True),
        ({"paused": True, "is_open": False}, False),
    ],
    ids=str,
)
@gossip.sim.test(seeds=1)
async def test_a_connection_is_checked_only_while_data_may_be_in_flight(
    world, monkeypatch, state, is_watched
):
    socket = Socket(monkeypatch, **state)
    await asyncio.sleep(2)
    assert (socket.checks > 1) == is_watched
    socket.awaits_ack = True
    await asyncio.sleep(10)
    assert bool(socket.died) == is_watched
