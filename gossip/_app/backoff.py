"""Slows the retries of a request that keeps failing, so that waiting adds little load."""

from gossip._app import limits


def retry_pause(shortest: float, waited: float) -> float:
    """The pause before the next attempt of a request that has failed for `waited` seconds."""
    return min(max(shortest, waited * limits.BACKOFF_FRACTION), limits.BACKOFF_SECONDS_MAX)
