"""The place in the user's code that a finding names."""

import pytest

from gossip._app.execution.locations import location_of_exception
from gossip._core import capability_bit


def test_a_frame_of_a_compiled_module_is_not_the_users_code():
    with pytest.raises((TypeError, ValueError)) as raised:
        capability_bit(None)
    location = location_of_exception(raised.value)
    assert (location.startswith("test_locations.py:"), ">" in location) == (True, False)
