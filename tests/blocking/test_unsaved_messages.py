"""A call that publishes from its thread, and is not saved, causes a gap, as an async one does."""

import threading

import pytest

import gossip
import gossip.blocking


def test_a_thread_of_a_blocking_app_causes_a_gap(tmp_path):
    app = gossip.blocking.App("test")
    history = gossip.Entries[str, int]()
    gap = threading.Event()

    @app.function(handover=history, serial=True)
    def say(room: str) -> None:
        history[room] = "cannot be saved"
        node.topic(room).publish(b"line")

    node = gossip.blocking.Node("a", bind="127.0.0.1:0", topics=True, store=str(tmp_path))
    with node, app.run(node), node.topic("lost", on_gap=gap.set):
        with pytest.raises(gossip.RequestError):
            say.at_owner("lost")
        assert gap.wait(30)
