"""Many threads use gossip at once, with a GIL and without. `ci/run threads` runs this without."""

from __future__ import annotations

import gc
import os
import signal
import threading

import pytest

import gossip
from tests.support import many_threads
from tests.support.nodes import SECONDS_MAX, blocking_node

pytestmark = pytest.mark.sockets


@pytest.mark.parametrize("aead", ["auto", "cryptography"])
def test_eight_threads_on_one_node_read_what_they_wrote(aead):
    many_threads.use_one_node(4, aead)
    assert gc.isenabled()


def test_a_node_is_closed_while_eight_threads_call_it():
    many_threads.close_amid_calls(30)


def test_eight_threads_start_nodes_at_once():
    many_threads.live_side_by_side(3)


def test_eight_threads_on_one_simulation_do_not_crash_the_interpreter():
    many_threads.misuse_one_simulation(10)


def test_only_the_loop_of_a_node_sends_an_answer_to_a_query(monkeypatch):
    with blocking_node("a") as a:
        queries = a.events(gossip.QueryReceived, snapshot=False)
        asked = a.query("load", timeout=SECONDS_MAX)
        query = queries.get(timeout=SECONDS_MAX)
        driver, senders = a._node._driver, set()
        pump = driver.pump
        monkeypatch.setattr(driver, "pump", lambda: (senders.add(threading.get_ident()), pump()))
        query.respond(b"7")
        assert asked.responses() == {"a": b"7"}
        assert senders == {driver._thread}


def test_a_signal_handler_may_answer_a_query():
    with blocking_node("a") as a:
        queries = a.events(gossip.QueryReceived, snapshot=False)
        asked = a.query("load", timeout=SECONDS_MAX)
        query = queries.get(timeout=SECONDS_MAX)
        former = signal.signal(signal.SIGUSR1, lambda number, frame: query.respond(b"7"))
        try:
            signal.raise_signal(signal.SIGUSR1)
        finally:
            signal.signal(signal.SIGUSR1, former)
        assert asked.responses() == {"a": b"7"}


def test_a_closed_node_does_not_keep_descriptors_until_it_is_collected():
    with blocking_node("a") as a:
        bell = a._node._driver._worker.fileno()
    with pytest.raises(OSError, match="Bad file descriptor"):
        os.fstat(bell)
