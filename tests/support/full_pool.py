"""Fills a pool's shared records up to their real limit."""

import pytest

import gossip


def fill(shared):
    """Writes keys until the pool takes no more."""
    for number in range(1000):
        try:
            shared[f"kv/{number}"] = bytes(512 * 1024)
        except gossip.NoRoomError:
            return
    pytest.fail("the pool has no limit")
