import os

import pytest

from tests.app.large_apps import treat_as_large


@pytest.fixture(autouse=True)
def _large_apps_on_request(monkeypatch):
    """With GOSSIP_TEST_LARGE=1, the few workers of each story behave as those of a large app."""
    if os.environ.get("GOSSIP_TEST_LARGE"):
        treat_as_large(monkeypatch.setattr)
