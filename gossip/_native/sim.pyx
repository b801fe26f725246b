"""The simulator's engine: many cores, one clock, one network, in virtual time and without the GIL.

It runs the production core, including its encoding and decoding. It uses no real clock or system
randomness, so the same calls give the same trace. Scenarios are defined in the package
`gossip.sim`.
"""

from libc.math cimport log
from libc.stdint cimport INT64_MAX, UINT32_MAX, int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.stdlib cimport calloc, free, malloc
from libc.string cimport memcmp, memcpy, memset

cimport cython

from gossip._core cimport (
    COMMAND_OPEN,
    COMMAND_WRITE,
    STATE_ALIVE,
    STATE_DEAD,
    STATE_LEFT,
    STATE_SUSPECT,
    VIEW_FAILED,
    VIEW_JOINED,
    VIEW_KINDS,
    VIEW_LEFT,
    VIEW_CONFIRMED,
    STATUS_ALIVE,
    STATUS_LEAVING,
    STATUS_LEFT,
    VIEW_FLAPPED,
    VIEW_OTHER,
    VIEW_REAPED,
    VIEW_REFUTED,
    VIEW_SERF_FAILED,
    VIEW_SERF_JOINED,
    VIEW_SERF_LEFT,
    VIEW_SERF_UPDATED,
    VIEW_SUSPECTED,
    VIEW_UPDATED,
    VIEW_USER_EVENT,
    Scratch,
    Swim,
    addr_t,
    array_grow,
    batch_t,
    command_free,
    command_t,
    gauges_t,
    rng_below,
    rng_seed,
    rng_t,
    rng_unit,
    member_view_t,
    serf_gauges_t,
    serf_member_view_t,
    slot_t,
    swim_accept,
    swim_block,
    swim_stream_ended,
    swim_events,
    swim_stream_failed,
    swim_drop_events,
    swim_gauges,
    swim_introduce,
    swim_peek_event,
    swim_messages,
    swim_next_deadline,
    swim_stream_opened,
    swim_packet_max,
    swim_fingerprint,
    swim_receive,
    swim_refused,
    swim_row,
    swim_rows,
    swim_serf_gauges,
    swim_serf_row,
    swim_serf_rows,
    swim_stream_received,
    swim_pop_command,
    swim_t,
    swim_tick,
    swim_event_total,
    swim_unblock,
    event_view_t,
)

import xxhash

from gossip._core import Identities

cdef uint32_t NONE = UINT32_MAX

include "simulator/event_queue.pxi"      # the queue of simulation events
include "simulator/links.pxi"            # per-link loss, delay and blocking
include "simulator/world.pxi"            # the state of a simulation
include "simulator/network.pxi"          # delivery of datagrams
include "simulator/streams.pxi"          # simulated TCP streams
include "simulator/invariants.pxi"       # invariants of every node
include "simulator/serf_invariants.pxi"  # invariants of the Serf layer
include "simulator/scheduler.pxi"        # the scheduler
include "simulator/engine.pxi"           # the class Engine
