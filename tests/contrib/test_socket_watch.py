"""A blocking adapter tells a program's own deadline from the end of a slice."""

import signal
import socket
from functools import partial
from unittest.mock import Mock

import pytest

from gossip.contrib._socket_watch import SocketWatch


def deadline(*_):
    raise TimeoutError("the job is late")


def receive_during_alarm(handler):
    """The signal comes in the first slice, and the data in the second."""

    def receive(size):
        if not attempt.check.called:
            signal.raise_signal(signal.SIGALRM)
        return client.recv(size)

    client, server = socket.socketpair()
    attempt = Mock(check=Mock(side_effect=lambda: server.send(b"ok")))
    previous = signal.signal(signal.SIGALRM, handler)
    try:
        with client, server:
            return SocketWatch(attempt).call(client, receive, 2, None)
    finally:
        signal.signal(signal.SIGALRM, previous)


@pytest.mark.parametrize("handler", [deadline, partial(deadline, "job")])
def test_a_timeout_from_the_handler_of_an_alarm_ends_the_wait(handler):
    with pytest.raises(TimeoutError, match="the job is late"):
        receive_during_alarm(handler)


@pytest.mark.parametrize("handler", [lambda *_: None, signal.SIG_IGN])
def test_the_wait_goes_on_after_an_alarm_that_raises_nothing(handler):
    assert receive_during_alarm(handler) == b"ok"
