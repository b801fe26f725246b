"""The links of `tests/support/links.py` have the delay, the rate and the loss that a test sets."""

import socket
import time
from contextlib import ExitStack, contextmanager, suppress

import pytest

from tests.support.links import Network

COUNT = 60
DATAGRAM = bytes(972)  # 1,000 bytes with its headers


@contextmanager
def sockets(network, *sites):
    with network, ExitStack() as stack:
        found = []
        for host in map(network.host, sites):
            with host.entered():
                found.append(stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)))
            found[-1].bind((host.address, 0))
        yield found


def arrivals(network, sites="ab"):
    """Sends a burst, and returns the seconds after which each datagram has arrived."""
    times = []
    with sockets(network, *sites) as (sender, receiver), suppress(TimeoutError):
        receiver.settimeout(2)
        began = time.monotonic()
        for _ in range(COUNT):
            sender.sendto(DATAGRAM, receiver.getsockname())
        while len(times) < COUNT:
            assert receiver.recv(2000) == DATAGRAM
            times.append(time.monotonic() - began)
    return times


def test_packets_wait_for_the_delay_and_the_rate():
    times = arrivals(Network(rtt=0.2, mbit=1, queue=10))
    assert len(times) == COUNT
    assert all(seconds > 0.1 + number * 0.008 for number, seconds in enumerate(times))


@pytest.mark.parametrize("link", [{"loss": 0.5}, {"mbit": 0.1, "queue": 1}], ids=["loss", "queue"])
def test_a_link_drops_packets(link):
    assert 10 < len(arrivals(Network(**link))) < 45


def test_the_hosts_of_one_site_do_not_use_its_link():
    assert len(arrivals(Network(loss=1), "aa")) == COUNT
