import os

import pytest

from gossip._app import limits
from gossip._app.functions import nesting
from tests.app.large_apps import treat_as_large
from tests.support.slices import pause_after_each_item


@pytest.fixture(autouse=True)
def _large_apps(request, monkeypatch):
    """A few workers behave as those of a large app: with each even seed of a `story_test`, and with
    GOSSIP_TEST_LARGE=1 in all tests."""
    is_story = getattr(request.function, "is_story", False)
    is_even = is_story and request.getfixturevalue("gossip_seed") % 2 == 0
    if is_even or os.environ.get("GOSSIP_TEST_LARGE"):
        treat_as_large(monkeypatch.setattr)


@pytest.fixture(autouse=True)
def _pauses(request, monkeypatch):
    """In virtual time, a slice would hardly ever end. So work pauses after each item with every
    third seed of a test, and with GOSSIP_TEST_PAUSES=1 in all tests. In a `story_test`, each pause
    also takes a moment."""
    has_seed = "gossip_seed" in request.fixturenames
    is_third = has_seed and request.getfixturevalue("gossip_seed") % 3 == 0
    if is_third or os.environ.get("GOSSIP_TEST_PAUSES"):
        is_story = getattr(request.function, "is_story", False)
        pause_after_each_item(monkeypatch.setattr, 0.0003 if is_story else 0)


@pytest.fixture(params=["native", "python"])
def both_call_paths(request, monkeypatch):
    """Each rule of a call exists in gossip/_native/calling and in Python. With "python", no call
    takes the native path."""
    if request.param == "python":
        monkeypatch.setattr(nesting, "has_chain", lambda: True)
        monkeypatch.setattr(limits, "BATCH_OF_CALLS_SECONDS", 0.0)
