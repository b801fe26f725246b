"""Logs each warning once, however many calls cause it."""

from __future__ import annotations

import logging
from collections.abc import Hashable

from gossip._text import printable

TOPICS_MAX = 1024

log = logging.getLogger("gossip.mesh")


class Notices:
    """Remembers the last warning about each topic."""

    def __init__(self) -> None:
        self._said: dict[Hashable, Hashable] = {}

    def warn(self, topic: Hashable, text: str, cause: Hashable = None) -> None:
        """Logs the text, unless the last warning about this topic had the same cause."""
        if self._said.get(topic, self) != cause:
            if len(self._said) >= TOPICS_MAX:
                self._said.clear()
            self._said[topic] = cause
            log.warning("%s", printable(text))

    def over(self, topic: Hashable) -> None:
        """The trouble has ended, so it is logged again when it returns."""
        self._said.pop(topic, None)
