"""The format of the metrics that features report to `node.stats().apps`, and so to Prometheus."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeAlias

from gossip._native.calls import Histogram as Histogram

Metrics: TypeAlias = Mapping[str, float | Mapping[str, float]]
"""Values by name. A name that ends in `_total` is a counter, a mapping is a `Histogram`, and any
other value is a gauge. Prometheus gets `gossip_app_<kind>_<name>{app, name}`."""

Description: TypeAlias = Mapping[str, str | float | bool | None]
"""Values by name that are no metrics, such as a setting or a member. A time is in Unix seconds."""
