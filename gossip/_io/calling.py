"""Tests whether an address accepts TCP connections."""

from __future__ import annotations

import asyncio

from gossip._io import bounds
from gossip._patience import at_most
from gossip.members import Address


async def call(address: Address) -> str:
    """Tries to connect. Returns `connected`, `refused`, or another reason for the failure."""
    try:
        async with at_most(bounds.CALL_SECONDS):
            _, writer = await asyncio.open_connection(*address)
    except ConnectionRefusedError:
        return "refused"
    except TimeoutError:
        return f"no answer in {bounds.CALL_SECONDS:g} s"
    except OSError as error:
        return str(error.strerror).lower()
    writer.close()
    return "connected"
