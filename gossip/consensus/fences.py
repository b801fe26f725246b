"""How fencing tokens keep growing when a group goes back to older data."""

from __future__ import annotations

FENCE_MARGIN = 10_000_000
"""What a recovery or a restore adds to the fencing tokens that it finds.

The old data does not say which tokens were given out later. A write raises a token by at most one,
so the margin covers this many lost writes: eleven days at ten writes a second.
"""

FENCE_MAX = 2**31 - 1
"""No margin takes a token past this: many receivers keep tokens in a signed 32-bit column."""


def raised(token: int) -> int:
    """A token plus the margin. Near `FENCE_MAX` the margin shrinks, so that the token can grow."""
    return token + max(0, min(FENCE_MARGIN, (FENCE_MAX - token) // 2))
