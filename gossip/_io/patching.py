"""The switch for all wrapping of other packages' methods; see docs/internals/servers.md."""

from __future__ import annotations

import os

from gossip._util.settings_schema import Switch
from gossip.errors import ConfigError

VARIABLE = "GOSSIP_PATCH"


def may_patch() -> bool:
    """Raises ConfigError."""
    switch = Switch()
    value = switch.parse(os.environ.get(VARIABLE, "").strip() or "true")
    if problem := switch.problem(value):
        raise ConfigError({VARIABLE: problem})
    return bool(value)
