"""`gossip.catalog.blocking`: services for programs without asyncio."""

from __future__ import annotations

import inspect
import threading

import pytest

import gossip
from gossip._util.docstrings import without_async
from gossip.catalog import TTL, Health, Services, blocking
from tests.support.catalog_nodes import SECONDS_MAX
from tests.support.nodes import blocking_node


def test_a_service_is_registered_and_found_without_asyncio() -> None:
    with (
        blocking_node("a", state=True) as a,
        blocking.Services(a) as ours,
        blocking_node("b", a, state=True) as b,
        blocking.Services(b) as theirs,
    ):
        ours.register("web", port=80, check=TTL(3600))
        seen = []
        for instances in theirs.watch("web", timeout=SECONDS_MAX):
            seen.append([each.status for each in instances])
            if seen[-1] == [Health.CRITICAL]:
                ours.report("web")
            if seen[-1] == [Health.PASSING]:
                break
        assert [each.port for each in theirs.find("web", passing=True)] == [80]
        ours.maintain("web", reason="disk")
        assert ours.find("web", passing=True) == []
        ours.remove_check("_service_maintenance:web")
        ours.add_check(TTL(60, id="disk", status=Health.WARNING))
        assert (list(ours.own), list(ours.own_checks)) == (["web"], ["service:web", "disk"])
        ours.deregister("web")
        with pytest.raises(gossip.ArgumentError, match="no service"):
            ours.deregister("web")
        assert list(ours.watch("web", timeout=0.01)) == [[]]


def test_services_can_be_closed_after_their_node() -> None:
    with blocking_node("a", state=True) as node, blocking.Services(node) as ours:
        ours.register("web", port=80, check=TTL(3600))
        node.close()


def test_a_watch_ends_with_its_node() -> None:
    own = blocking_node("a", state=True).start()
    watch = blocking.Services(own).watch("web")
    assert next(watch) == []
    closing = threading.Thread(target=own.close)
    closing.start()
    assert list(watch) == []
    closing.join()


def test_it_offers_what_services_offer_on_asyncio() -> None:
    def face(cls: type) -> dict[str, object]:
        public = (name for name in dir(cls) if not name.startswith("_"))
        return {name: inspect.getattr_static(cls, name) for name in public}

    ours, theirs = face(blocking.Services), face(Services)
    assert ours.keys() == theirs.keys() - {"look", "changed"}  # these belong on the loop
    for name, one in ours.items():
        twin = theirs[name]
        assert one.__doc__.startswith(without_async(twin.__doc__).split(" Ends")[0])
        if not isinstance(one, property):
            parameters = dict(inspect.signature(one).parameters)
            parameters.pop("timeout", None)
            expected = dict(inspect.signature(twin).parameters)
            expected.pop("saved", None)  # that is for agents
            assert parameters == expected
