"""Makes sliced work pause wherever it may."""

from gossip._io import slices
from gossip._io.slices import Pace
from gossip._link import connection


def pause_after_each_item(patch, seconds=0):
    """`patch` is a `setattr` that is undone later. For a connection, an item is a frame.

    In virtual time, messages arrive during a pause only if it takes some `seconds`."""
    patch(slices, "SLICE_ITEMS_MAX", 0)
    patch(connection, "STEP_BYTES", 1)
    if not seconds:
        return
    next_turn = Pace.next_turn

    def call_later(pace, callback, context=None):
        pace._pause(seconds)
        pace._loop.call_later(seconds, pace._call, callback, context=context)

    patch(Pace, "next_turn", lambda pace, delay=0: next_turn(pace, delay + seconds))
    patch(Pace, "call_soon", call_later)
