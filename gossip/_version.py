"""The version of the running code. `ci/release.py` sets it.

The package's metadata would not do: pip replaces that while the processes of the old release run.
"""

from __future__ import annotations

_VERSION = "0.16.0.dev0"


def version() -> str:
    return _VERSION
