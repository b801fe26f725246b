"""Who has the other end of a connection."""

import errno
import os
import socket

import pytest

from gossip._io import socket_owner
from gossip._io.socket_owner import (
    can_find_owners,
    find_listening_user,
    find_socket_owner,
    is_source_rewritten,
    is_this_process,
)
from tests.support.users import NOBODY, listener_of, lookups_failing, needs_root


def test_the_kernel_names_the_user_of_a_connection_only_while_it_is_open():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = socket.create_connection(listener.getsockname())
        with client, listener.accept()[0] as taken:
            owner = find_socket_owner(taken)
            assert (owner.user, is_this_process(owner)) == (os.geteuid(), True)
            client.close()
            assert (find_socket_owner(taken), is_this_process(owner)) == (None, False)


@needs_root
@pytest.mark.parametrize("bind", ["127.0.0.1", "::1"])
def test_a_dialed_connection_is_the_listeners_even_before_it_is_accepted(bind):
    with listener_of(NOBODY, bind) as listener, socket.socket(listener.family) as client:
        client.connect(listener.getsockname())
        assert find_socket_owner(client) is None
        assert find_socket_owner(client, is_dialed=True).user == NOBODY
        assert find_listening_user(listener.getsockname()) == NOBODY


def test_a_listener_at_all_addresses_is_not_taken_for_that_of_another_machine():
    with socket.create_server(("0.0.0.0", 0)) as listener:
        port = listener.getsockname()[1]
        assert find_listening_user(("127.0.0.1", port)) == os.geteuid()
        assert find_listening_user(("192.0.2.1", port)) is None  # nothing is sent


@pytest.mark.parametrize(
    ("error", "has_lookup"),
    [
        (errno.EPROTONOSUPPORT, False),
        (errno.ENOENT, False),
        (errno.EAFNOSUPPORT, True),
        (errno.EMFILE, True),
        (0, True),
    ],
)
def test_only_a_lasting_error_means_that_the_system_has_no_lookup(error, has_lookup):
    with lookups_failing(error):
        assert can_find_owners() is has_lookup


@pytest.mark.parametrize("host", ["127.0.0.1", "127.0.0.2", "::1"])
def test_without_nat_no_source_counts_as_rewritten(host):
    assert not is_source_rewritten(host)


def test_a_failed_test_connection_is_no_evidence_of_nat(monkeypatch):
    def drop(*_):
        raise TimeoutError

    monkeypatch.setattr(socket, "create_connection", drop)
    assert not is_source_rewritten("127.0.0.1")


def test_a_passing_error_is_not_remembered(monkeypatch):
    with lookups_failing(errno.ENOBUFS):
        assert can_find_owners()
        monkeypatch.setattr(socket_owner, "listener_owner", lambda *_: (errno.ENOSYS, 0, 0))
        assert not can_find_owners()
        monkeypatch.undo()
