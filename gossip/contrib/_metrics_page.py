"""Writes the metrics of many workers in Prometheus's text format, in slices."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from types import SimpleNamespace
from typing import Any

from prometheus_client import Metric, generate_latest
from prometheus_client.core import Sample

from gossip._io.slices import Pace
from gossip._util.text import printable

STEP_SAMPLES = 25
"""How many samples `prometheus-client` writes at a time."""

_NAME = re.compile(r"[a-z0-9_]+")


class MetricsPage:
    """The format wants the samples of a metric together, so the text is kept by metric."""

    def __init__(self, pace: Pace) -> None:
        self._pace = pace
        self._types: dict[str, str] = {}
        self._texts: dict[str, list[bytes]] = {}

    async def add(self, families: Iterable[Metric], **labels: str) -> None:
        """Adds all samples, with these further labels. If reading one raises, it adds none.

        Another release may report a metric with another type, or a name that the format does not
        allow. Such samples are left out, because Prometheus would refuse the whole page.
        """
        written = []
        for piece in _pieces(families, labels):
            written.append((piece.name, piece.type, _as_text(piece)))
            if self._pace.is_over():
                await self._pace.next_turn()
        for name, kind, text in written:
            if name not in self._types:
                self._types[name], self._texts[name] = kind, [text]
            elif self._types[name] == kind:
                self._texts[name].append(text.split(b"\n", 2)[2])  # without HELP and TYPE

    def text(self) -> bytes:
        return b"".join([text for texts in self._texts.values() for text in texts])


def _pieces(families: Iterable[Metric], labels: dict[str, str]) -> Iterator[Metric]:
    for family in families:
        if _NAME.fullmatch(family.name):
            for start in range(0, len(family.samples), STEP_SAMPLES):
                piece = Metric(family.name, family.documentation, family.type)
                samples = family.samples[start : start + STEP_SAMPLES]
                piece.samples = [_labeled(each, labels) for each in samples]
                yield piece


def _labeled(sample: Sample, more: dict[str, str]) -> Sample:
    labels = {name: printable(text) for name, text in (sample.labels | more).items()}
    return Sample(sample.name, labels, float(sample.value))


def _as_text(family: Metric) -> bytes:
    registry: Any = SimpleNamespace(collect=lambda: [family])
    return generate_latest(registry)
