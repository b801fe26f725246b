"""The check of a new connection's user: processor time, beside 20,000 other sockets."""

from __future__ import annotations

import os
import resource
import socket
import time
from contextlib import ExitStack

import pytest

from bench.support.figures import Figures
from gossip._io.local_users import LocalUsers

SOCKETS = 20_000
BACKLOG = 100
CHECKS = 2_000
ROUNDS = 9


def test_the_check_of_a_user(figures: Figures) -> None:
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if most < SOCKETS * 0.6:
        pytest.skip(f"a process may open only {most} files")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with ExitStack() as stack:
        for _ in range(SOCKETS // 2 // BACKLOG):  # an end that is not accepted takes no descriptor
            listener = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=BACKLOG))
            clients = [socket.create_connection(listener.getsockname()) for _ in range(BACKLOG)]
            for each in clients:
                stack.enter_context(each)
        accepted = stack.enter_context(listener.accept()[0])
        if os.geteuid() == 0:  # a user that is admitted by its group takes the longest way
            os.fchown(clients[0].fileno(), 1, -1)
        users, taken = LocalUsers(["@daemon"]), []
        for _ in range(ROUNDS):
            began = time.process_time()
            assert not any(users.refused(accepted) for _ in range(CHECKS))
            taken.append((time.process_time() - began) / CHECKS)
    figures.put("user_check", min(taken) * 1e6)
