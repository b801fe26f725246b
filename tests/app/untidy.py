"""For the random stories: user code that does not simply end when it is cancelled, and a check that
no row disappears unless the program has deleted its entry."""

import asyncio
import random
import time

import gossip.sim
from gossip._app import limits
from gossip._app.entries.stored import group, rows
from gossip._app.values.codec import unpack
from gossip._store.location import split_space
from gossip._store.model import model_at
from tests.app.counters import URL

LONG_SECONDS = limits.DRAIN_SECONDS + 5


async def outlast_the_drain():
    """If it is cancelled, it obeys, raises another error or returns, at once or later.

    No story runs an app twice in one process, because the second run would save what such code
    writes. tests/app/test_stored_entries_at_stops.py has the second runs.
    """
    ending = random.choice(["obeys", "raises", "returns", "returns"])
    try:
        await asyncio.sleep(LONG_SECONDS)
    except asyncio.CancelledError:
        if seconds := random.choice([0, 0, 0.01, 3]):
            await asyncio.sleep(seconds)
        if ending != "returns":
            raise
    finally:
        if ending == "raises":
            raise ConnectionError("the clean-up has failed")


def outlast_the_drain_in_a_thread():
    time.sleep(random.uniform(limits.DRAIN_SECONDS, LONG_SECONDS))


def watch_rows(world: gossip.sim.World, was_deleted):
    """Returns a list that gets each entry whose row is deleted or emptied, unless
    `was_deleted(key, value)` says that the program has deleted the entry."""
    model, vanished = model_at(URL), []
    apply = model.apply

    def entries_of(swap):
        row = model.spaces.get(swap.space, {}).get(swap.key)
        has_entries = row is not None and split_space(swap.space)[1].startswith("entries/")
        return rows.pairs_of(row) if has_entries else []

    def watched(swap):
        before = entries_of(swap)
        is_written = apply(swap)
        if not entries_of(swap):
            lost = (pair for pair in map(unpack, before) if not was_deleted(*pair))
            vanished.extend(f"{pair} at {world.now:.3f} s" for pair in lost)
        return is_written

    model.apply = watched
    return vanished


def save_the_emptied_dict(patch):
    """A planted bug."""
    patch(group.StoredGroup, "close", lambda self: self.entries.values.clear())
