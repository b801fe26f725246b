"""`gossip.Entries` in a blocking app."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import gossip
import gossip.blocking


@pytest.mark.sockets
@pytest.mark.usefixtures("gossip_isolated")
def test_a_blocking_app_guards_its_entries_in_real_threads():
    app, views = gossip.blocking.App("site"), gossip.Entries[str, int]()
    began, may_end = threading.Event(), threading.Event()

    @app.function(handover=views, serial=True, timeout=60)
    def count(page: str) -> int:
        views[page] = threads.submit(views.get, page, 0).result() + 1
        began.set()
        may_end.wait(60)
        return views[page]

    @app.function(timeout=60)
    def total() -> int:
        return sum(views.values())

    with ThreadPoolExecutor(2) as threads, gossip.blocking.Node("a") as node, app.run(node):
        call = threads.submit(count.at_owner, "home")
        assert began.wait(60)
        with pytest.raises(gossip.StateError):
            views["cart"] = 1
        may_end.set()
        assert (call.result(), total.at_all()) == (1, {"a": 1})
        with pytest.raises(gossip.StateError):
            views.get("home")
