"""Fills a pool's shared records up to their real limit."""

import pytest

import gossip


def fill(shared, prefix="kv/"):
    """Writes keys until the pool takes no more."""
    for number in range(1000):
        try:
            shared[f"{prefix}{number}"] = bytes(512 * 1024)
        except gossip.NoRoomError:
            return
    pytest.fail("the pool has no limit")
