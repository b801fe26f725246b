"""Sockets of other Unix users. Root can give a socket away, so a test needs no second process."""

import contextlib
import os
import socket
from unittest import mock

import pytest

from gossip._io import socket_owner

NOBODY = 65534
"""A user with a name and a group on every system."""

NAMELESS = 61001

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")


def give(sock, user):
    os.fchown(sock.fileno(), user, -1)
    return sock


def socket_of(user, family=socket.AF_INET):
    return give(socket.socket(family), user)


def connection_of(user, address):
    """A socket that is connected to a listener at this IPv4 address."""
    sock = socket_of(user)
    sock.connect(tuple(address))
    return sock


def listener_of(user, host="127.0.0.1"):
    sock = socket_of(user, socket.AF_INET6 if ":" in host else socket.AF_INET)
    sock.bind((host, 0))
    sock.listen()
    return sock


@contextlib.contextmanager
def lookups_failing(error):
    """Python's lookups of a socket's owner end with this errno, as on another system."""
    fails = mock.Mock(return_value=(error, 0, 0))
    socket_owner._finds_own_listener.cache_clear()
    try:
        with mock.patch.multiple(socket_owner, listener_owner=fails, peer_owner=fails):
            yield
    finally:
        socket_owner._finds_own_listener.cache_clear()
