"""The cause of a stream error survives its way through the core, in any locale."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from gossip._runtime.drivers.stream_errors import CORE_SUFFIXES, Cause, classify, error_texts


@pytest.mark.parametrize(
    ("number", "cause"),
    [
        (errno.ECONNREFUSED, Cause.REFUSED),
        (errno.ECONNRESET, Cause.CLOSED),
        (errno.EPIPE, Cause.CLOSED),
        (errno.EHOSTUNREACH, Cause.OTHER),
    ],
)
def test_the_cause_does_not_depend_on_the_locale(
    number: int, cause: Cause, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "strerror", lambda _: "Verbindung fehlgeschlagen")
    assert classify(error_texts.__wrapped__()[number].decode()) is cause


@pytest.mark.parametrize("suffix", CORE_SUFFIXES)
def test_the_core_still_has_the_errors_that_are_classified(suffix: str) -> None:
    sources = (Path(__file__).parents[2] / "gossip/core").rglob("*.pxi")
    assert any(f'{suffix}"' in path.read_text() for path in sources)
