# world.pxi: the state of a simulation: the clock, the nodes, the network between them.

cdef enum:
    ZONES = 16
    SIDES = 64
    SOCKET_OVERHEAD = 768       # bytes that Linux charges per small datagram, besides its payload
    PARCEL_CAPACITY = 1500          # minimum buffer size; most packets fit
    PIPES_OF_A_NODE = 512       # the core's stream limit; stream IDs are unique modulo this
    TRACE_BYTES = 1 << 16
    TRACE_CORE_EVENT = 100  # plus the kind of core event; lower values are simulator events
    TRACE_SERF = 150
    TRACE_NOTE = 200
    CUT_DATAGRAMS = 1
    CUT_STREAMS = 2
    CUT_REJECTS = 4             # the sender gets a refusal

cdef int64_t REPLAY_NS = 60000000000
cdef int64_t NEVER = INT64_MAX

cdef enum Pause:
    PAUSE_NONE
    PAUSE_FROZEN                # nothing runs, as after SIGSTOP
    PAUSE_BLOCKED               # blocked before sending and after receiving; timers run

cdef enum DelayKind:
    DELAY_FIXED
    DELAY_UNIFORM
    DELAY_EXPONENTIAL

cdef struct delay_t:
    uint8_t kind
    int64_t low_ns
    int64_t high_ns             # for DELAY_EXPONENTIAL: the mean delay on top of `low_ns`

cdef struct flow_t:             # one direction of a stream
    segment_t* first            # undelivered segments, oldest first
    segment_t* last
    int64_t arrives             # arrival time of the last segment sent
    uint8_t tries               # retransmissions since the last acknowledgment
    bint unacked                # a segment arrived, but its acknowledgment cannot come back
    bint held                   # later segments wait for an acknowledgment
    bint planned                # a retry is scheduled

cdef struct pipe_t:             # one stream; end 0 opened it
    uint32_t[2] nodes
    uint32_t[2] slots           # the address slots of both nodes when it was opened
    uint32_t[2] streams
    flow_t[2] flows             # towards each end
    bint[2] open
    bint[2] known               # whether that end's core has a stream ID for it
    bint[2] mute                # that end sends nothing any more
    bint opened                 # the dialing end knows that the connection is established
    bint answered               # the dialed end has written
    uint32_t on_the_way         # scheduled events that refer to this pipe
    bint used

cdef struct shadow_t:           # what a node knew about another at the last check
    uint64_t fingerprint
    int64_t since_ns
    uint32_t incarnation
    uint32_t slot
    uint8_t state
    uint8_t told                # the state last reported by an event, plus 1; 0: none
    uint8_t serf                # the status last reported by a Serf event; 0: none
    bint erased                 # Serf has reaped the member; memberlist may still list it
    uint32_t look
    uint32_t told_by            # number of the first check after the member's last event

cdef struct self_claim_t:       # a node's claim about itself at one incarnation
    uint32_t incarnation
    uint64_t fingerprint

cdef struct fingerprints_t:     # a set of delivered user events, to detect duplicates
    uint64_t* slots             # 0: free
    uint32_t count
    uint32_t capacity           # a power of two

cdef struct node_t:
    swim_t* swim
    addr_t address
    uint32_t slot
    bint up
    int64_t refuses_from        # when its host starts to refuse packets; NEVER: it does not
    bint leaving
    bint watched                # Python handles this node's events
    uint64_t heard              # how many of its events were recorded
    uint8_t pause
    uint8_t zone
    uint8_t side
    int64_t armed               # time of the valid wakeup; other wakeups are stale
    int64_t paused_until
    int64_t offset_ns           # how far its clock is ahead of the simulation's
    int64_t slow_ns             # processing time of each call into the core
    int64_t busy_until
    double loss_in
    double loss_out
    int64_t rate                # send rate in bytes per second; 0: no limit
    int64_t line_free           # when the send queue will be empty
    inbox_t datagrams           # inputs that arrived while it was paused or busy
    inbox_t streams
    bint streams_next           # which inbox is served next
    uint32_t inbox_bytes        # size of the queued datagrams, including kernel overhead
    bint serving                # an event to handle the next input is scheduled
    uint32_t* pipes             # NONE or a pipe, by stream modulo PIPES_OF_A_NODE
    # For the checks.
    shadow_t* shadows
    self_claim_t* said
    uint32_t said_count
    uint32_t said_capacity
    uint32_t incarnation        # its own incarnation at the last check
    uint32_t began              # the incarnation with which this process began
    uint64_t fingerprint
    uint32_t looks
    uint32_t entries
    uint32_t largest            # size of the largest packet that it sent
    uint64_t[3] clocks          # Serf's Lamport clocks at the last check
    fingerprints_t user_events

cdef struct record_t:           # a logged event; see `Engine.log`
    int64_t at
    uint32_t node
    uint32_t about
    uint32_t incarnation
    uint8_t kind

cdef enum:                      # the counters, in COUNTER_NAMES order
    COUNT_SENT
    COUNT_SENT_BYTES
    COUNT_DELIVERED
    COUNT_LOST
    COUNT_TICKS
    COUNT_ENTRIES
    COUNT_STREAMS
    COUNT_STREAM_BYTES
    COUNT_RETRIES
    COUNT_REFUSED
    COUNT_WRONG
    COUNT_WRONG_CRASHES
    COUNTERS

COUNTER_NAMES = ("sent", "sent_bytes", "delivered", "lost", "ticks", "entries", "streams",
                 "stream_bytes", "retries", "refused", "wrong", "wrong_crashes")
assert len(COUNTER_NAMES) == COUNTERS

cdef struct violation_t:
    int code
    uint32_t node
    uint32_t about
    int64_t at
    shadow_t before
    member_view_t now

cdef struct world_t:
    int64_t now
    rng_t rng
    heap_t heap
    node_t* nodes
    uint32_t count
    uint32_t capacity
    uint32_t* slots             # the node at each address, or NONE
    uint32_t slot_count
    uint32_t slot_capacity
    pipe_t* pipes
    uint32_t pipe_count
    uint32_t pipe_capacity
    uint32_t free_pipe          # head of the free list, linked through nodes[0]; or NONE
    batch_t* out
    parcel_t* spare             # free list, last in first out to stay in the CPU cache
    # The network.
    double loss                 # loss rate of datagrams
    double stream_loss          # loss rate of stream segments
    double duplicates
    double reordered
    double replays              # probability of a second delivery, up to REPLAY_NS later
    double resets               # probability of a stream reset at each write
    bint pieces                 # stream writes are split at random offsets
    int64_t reorder_ns
    uint32_t mtu
    uint32_t socket_bytes       # receive buffer size; 0: no limit
    delay_t[ZONES][ZONES] delays
    uint8_t[SIDES][SIDES] cuts
    links_t links
    # Counters, log and trace.
    uint64_t[COUNTERS] counts
    uint64_t[VIEW_KINDS] told
    uint32_t log_kinds          # bit mask of event kinds
    record_t* log
    uint32_t log_count
    uint32_t log_capacity
    uint8_t* trace              # NULL: tracing is off
    uint32_t trace_used
    void* hasher
    # The checks.
    uint32_t check_every        # calls into a core between two checks; 0: no checks
    int64_t forget_ns           # how long nodes must remember members that are gone
    violation_t violation
    bint stop                   # return to Python
    bint failed                 # out of memory


cdef inline bint happens(world_t* w, double probability) noexcept nogil:
    return probability > 0 and rng_unit(&w.rng) < probability


cdef int64_t delay_of(world_t* w, const delay_t* delay) noexcept nogil:
    cdef int64_t span = delay.high_ns - delay.low_ns
    if delay.kind == DELAY_EXPONENTIAL:
        return delay.low_ns + <int64_t>(-log(1.0 - rng_unit(&w.rng)) * <double>delay.high_ns)
    if delay.kind == DELAY_UNIFORM and span > 0:
        return delay.low_ns + <int64_t>(rng_unit(&w.rng) * <double>span)
    return delay.low_ns


# Normally a node's IP address encodes its slot number. If nodes share an IP address, the port
# encodes it instead: the port is SHARED_PORTS plus the slot number.
cdef enum:
    SHARED_PORTS = 60000


cdef inline uint32_t slot_of(const addr_t* address) noexcept nogil:
    """The slot number of an address, or NONE if it is not a simulated address."""
    cdef const uint8_t* tail = &address.ip[1 if address.len == 4 else 13]
    if address.ip[0] != (10 if address.len == 4 else 0xfd) or address.len == 0:
        return NONE
    if address.port >= SHARED_PORTS:
        return address.port - SHARED_PORTS
    return (<uint32_t>tail[0] << 16) | (<uint32_t>tail[1] << 8) | <uint32_t>tail[2]


cdef inline uint32_t node_at(const world_t* w, uint32_t slot) noexcept nogil:
    return w.slots[slot] if slot < w.slot_count else NONE


cdef parcel_t* parcel_new(world_t* w, const uint8_t* data, uint32_t size,
                          const addr_t* source) noexcept nogil:
    """Copy data into a new parcel, to be released with parcel_free or free. Returns NULL if out of
    memory."""
    cdef parcel_t* parcel = w.spare
    cdef uint32_t room = max(size, <uint32_t>PARCEL_CAPACITY)
    if parcel != NULL and size <= PARCEL_CAPACITY:
        w.spare = parcel.spare
    else:
        parcel = <parcel_t*>malloc(sizeof(parcel_t) + room)
        if parcel == NULL:
            w.failed = True
            return NULL
        parcel.room = room
    parcel.source = source[0]
    parcel.len = size
    if size:
        memcpy(parcel_bytes(parcel), data, size)
    return parcel


cdef inline void parcel_free(world_t* w, parcel_t* parcel) noexcept nogil:
    """Releases a parcel. Parcels of the standard size go to the free list; larger ones are
    freed."""
    if parcel != NULL and parcel.room == PARCEL_CAPACITY:
        parcel.spare = w.spare
        w.spare = parcel
    else:
        free(parcel)


cdef inline void plan(world_t* w, int64_t at, uint8_t kind, uint32_t node, uint32_t pipe,
                      uint8_t end, parcel_t* parcel) noexcept nogil:
    cdef sim_event_t item
    item.at = at if at > w.now else w.now
    item.kind = kind
    item.node = node
    item.pipe = pipe
    item.end = end
    item.parcel = parcel
    if pipe != NONE:
        w.pipes[pipe].on_the_way += 1
    if not heap_push(&w.heap, &item):
        parcel_free(w, parcel)
        w.failed = True


# --- the trace ----------------------------------------------------------------------------------

cdef extern from "Python.h":
    object PyMemoryView_FromMemory(char* at, Py_ssize_t size, int flags)
    int PyBUF_READ

cdef void trace_flush(world_t* w) noexcept with gil:
    """Feed the buffered trace into the hash."""
    if w.trace_used:
        (<object>w.hasher).update(
            PyMemoryView_FromMemory(<char*>w.trace, w.trace_used, PyBUF_READ))
        w.trace_used = 0


cdef inline void trace_put(world_t* w, const void* data, uint32_t size) noexcept nogil:
    cdef uint32_t part
    cdef const uint8_t* at = <const uint8_t*>data
    while size:
        if w.trace_used == TRACE_BYTES:
            trace_flush(w)
        part = min(size, TRACE_BYTES - w.trace_used)
        memcpy(&w.trace[w.trace_used], at, part)
        w.trace_used += part
        at = &at[part]
        size -= part


cdef void trace(world_t* w, uint32_t what, uint32_t node, uint32_t other,
                const uint8_t* data, uint32_t size) noexcept nogil:
    cdef uint32_t[6] head
    if w.trace == NULL:
        return
    head[0] = <uint32_t>w.now
    head[1] = <uint32_t>(w.now >> 32)
    head[2] = what
    head[3] = node
    head[4] = other
    head[5] = size
    trace_put(w, head, sizeof(head))
    trace_put(w, data, size)
