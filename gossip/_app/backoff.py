"""Slows the retries of a request or a task that keeps failing, so that they add little load."""

from gossip._app import limits
from gossip._io.randomness import rng


def retry_pause(shortest: float, waited: float) -> float:
    """The pause before the next attempt of a request that has failed for `waited` seconds."""
    return min(max(shortest, waited * limits.BACKOFF_FRACTION), limits.BACKOFF_SECONDS_MAX)


def restart_delay(failures: int) -> float:
    """The seconds to wait after this many failures in a row."""
    seconds = limits.TASK_RESTART_SECONDS * 2.0 ** min(failures - 1, 30)
    shortest = min(seconds, limits.TASK_RESTART_SECONDS_MAX / limits.TASK_RESTART_JITTER)
    return shortest * rng.uniform(1, limits.TASK_RESTART_JITTER)
