"""How long a stop waits for a function without `async`, which nothing can cancel."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import gossip.blocking
from gossip._app.execution import threads
from tests.support.waiting import SECONDS_MAX

pytestmark = [pytest.mark.sockets(runs=1), pytest.mark.usefixtures("gossip_isolated")]


@pytest.mark.parametrize(
    ("timeout", "setting", "variable", "seconds"),
    [(10, None, "", 20), (60, None, "", 64), (60, 5, "7", 5), (60, None, "7", 7)],
)
def test_only_the_default_grows_to_the_timeout_of_a_running_thread(
    monkeypatch, timeout, setting, variable, seconds
):
    monkeypatch.setenv("GOSSIP_DRAIN_TIMEOUT", variable)
    monkeypatch.setattr(threads, "_workers", set())
    monkeypatch.setattr(threads, "_exiting", False)
    app, began, may_end = gossip.blocking.App("site"), threading.Event(), threading.Event()

    @app.function(timeout=timeout)
    def export(key: int) -> None:
        began.set()
        may_end.wait(SECONDS_MAX)

    @app.function(timeout=600)
    def idle(key: int) -> None:
        pass

    node = gossip.blocking.Node(drain_timeout=setting)
    with node, app.run(node), ThreadPoolExecutor() as callers:
        call = callers.submit(export.at_owner, 1)
        assert began.wait(SECONDS_MAX)
        threads._on_exit()  # it leaves the call to the drain
        found = call.done(), node._portal.seconds_to_drain()
        may_end.set()
    assert found == (False, seconds)
