import pytest

from gossip._virtual.driver import VirtualDriver


@pytest.fixture(params=[False, True], ids=["all events", "filtered events"])
def both_event_paths(request, monkeypatch):
    """Virtual time turns the event filter off, but a real node has it, and its direct events."""
    monkeypatch.setattr(VirtualDriver, "skips_events", request.param)
