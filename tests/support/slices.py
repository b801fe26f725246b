"""Makes sliced work pause wherever it may."""

from gossip._io import slices
from gossip._link import connection


def pause_after_each_item(patch):
    """`patch` is a `setattr` that is undone later. For a connection, an item is a frame."""
    patch(slices, "SLICE_ITEMS_MAX", 0)
    patch(connection, "STEP_BYTES", 1)
