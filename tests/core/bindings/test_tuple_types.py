"""Events and commands of the core are tuples whose shapes type checkers know."""

from __future__ import annotations

import pytest

from gossip import _core_events
from tests.support.event_types import check, shapes

ROW = (b"a", bytes(4), 7946, b"", bytes(6), 0, 1, 0, False, False)


def test_nothing_that_the_core_tells_is_a_tuple_of_anything() -> None:
    assert "Any" not in str(_core_events.CoreEvent) + str(_core_events.StreamCommand)
    assert shapes("CoreEvent").keys() > {"failed", "done", "query", "lost"}
    assert shapes("StreamCommand").keys() == {"open", "write", "close"}


def test_an_event_of_another_shape_is_noticed() -> None:
    check(("failed", ROW, b"b", 1, 2, None), "CoreEvent")
    check(("failed", ROW, b"b", 1, 2, "silent"), "CoreEvent")
    for wrong in (
        ("failed", ROW, b"b", 1),
        ("failed", ROW, b"b", 1, 2, 3),
        ("failed", ROW, b"b", True, 2, None),
        ("unheard-of", ROW),
    ):
        with pytest.raises(AssertionError, match="is none of CoreEvent"):
            check(wrong, "CoreEvent")
