# streams.pxi: a model of Linux's TCP: ordered delivery, retransmission, and eventual timeout. The
# bytes of one write travel as one segment, or are split at random. scheduler.pxi delivers stream
# events to the cores.
#
# Each direction of a stream is a *flow*. Its segments leave at once as long as nothing is lost. A
# segment that is lost, blocked or unacknowledged is retransmitted after 200 ms, with exponential
# backoff; later writes wait behind it. The engine knows whether an acknowledgment would arrive, so
# none is sent. The loss of a single acknowledgment is ignored, because the next one covers it. A
# reset is sent once and not repeated.

cdef enum:
    RETRY_NS = 200000000            # Linux's minimum retransmission timeout
    RETRY_DIAL_NS = 1000000000      # before there is a connection
    TRIES_DATA = 15                 # tcp_retries2: given up after 924.6 s
    TRIES_CLOSED = 8                # tcp_orphan_retries: for data of a closed end, 102.2 s
    TRIES_DIAL = 6                  # tcp_syn_retries: 127 s
    TRIES_ANSWER = 5                # tcp_synack_retries: 63 s

cdef int64_t RETRY_MAX_NS = 120000000000


# --- pipes --------------------------------------------------------------------------------------

cdef uint32_t* pipe_slot(world_t* w, uint32_t node, uint32_t stream) noexcept nogil:
    """Return the slot that maps a node's stream to its pipe; NULL if out of memory."""
    cdef uint32_t* pipes = w.nodes[node].pipes
    cdef uint32_t at
    if pipes == NULL:
        pipes = <uint32_t*>malloc(PIPES_OF_A_NODE * sizeof(uint32_t))
        if pipes == NULL:
            return NULL
        for at in range(<uint32_t>PIPES_OF_A_NODE):
            pipes[at] = NONE
        w.nodes[node].pipes = pipes
    return &pipes[stream % PIPES_OF_A_NODE]


cdef uint32_t pipe_new(world_t* w) noexcept nogil:
    """Allocate an empty pipe. Returns NONE if out of memory."""
    cdef uint32_t number = w.free_pipe
    if number != NONE:
        w.free_pipe = w.pipes[number].nodes[0]
    else:
        if w.pipe_count == w.pipe_capacity and not array_grow(
                <void**>&w.pipes, &w.pipe_capacity, sizeof(pipe_t), 64):
            w.failed = True
            return NONE
        number = w.pipe_count
        w.pipe_count += 1
    memset(&w.pipes[number], 0, sizeof(pipe_t))
    w.pipes[number].used = True
    return number


cdef void flow_clear(flow_t* flow) noexcept nogil:
    """Discard the flow's unsent segments."""
    cdef segment_t* segment
    while flow.first != NULL:
        segment = flow.first
        flow.first = segment.next
        free(segment.parcel)
        free(segment)
    flow.unacked = False


cdef void pipe_release(world_t* w, uint32_t number) noexcept nogil:
    """Free a pipe if both ends are closed and nothing is in flight. Segments that wait for
    retransmission count as in flight, through their retry event."""
    cdef pipe_t* pipe = &w.pipes[number]
    if pipe.used and not (pipe.open[0] or pipe.open[1] or pipe.on_the_way):
        pipe.used = False
        pipe.nodes[0] = w.free_pipe
        w.free_pipe = number


cdef uint8_t end_of(const world_t* w, uint32_t number, uint32_t node,
                    uint32_t stream) noexcept nogil:
    cdef const pipe_t* pipe = &w.pipes[number]
    return 0 if pipe.nodes[0] == node and pipe.streams[0] == stream else 1


# --- flows: the direction towards an end ---------------------------------------------------------

cdef inline bint is_off(const node_t* node) noexcept nogil:
    """Whether the node's host is down, not only its process."""
    return not node.up and node.refuses_from == NEVER


cdef bint gets_through(world_t* w, const pipe_t* pipe, uint8_t end) noexcept nogil:
    """Whether a segment sent now arrives. It does not if the node has moved to another address."""
    cdef uint32_t source = pipe.nodes[1 - end], target = pipe.nodes[end]
    return (w.nodes[target].slot == pipe.slots[end] and passes(w, source, target, CUT_STREAMS)
            and not is_off(&w.nodes[source]) and not is_off(&w.nodes[target])
            and not is_lost(w, source, target, w.stream_loss))


cdef void send_on(world_t* w, uint32_t number, uint8_t end, uint8_t kind, int64_t leaves,
                  parcel_t* parcel) noexcept nogil:
    """Schedule the arrival of a segment, in order after the earlier ones."""
    cdef pipe_t* pipe = &w.pipes[number]
    cdef int64_t at = travel(w, pipe.nodes[1 - end], pipe.nodes[end], max(leaves, w.now))
    pipe.flows[end].arrives = max(pipe.flows[end].arrives, at)
    plan(w, pipe.flows[end].arrives, kind, pipe.nodes[end], number, end, parcel)


cdef void send_first(world_t* w, uint32_t number, uint8_t end) noexcept nogil:
    """Sends the oldest queued segment. If the way back is blocked, marks the flow as
    unacknowledged."""
    cdef pipe_t* pipe = &w.pipes[number]
    cdef flow_t* flow = &pipe.flows[end]
    cdef segment_t* segment = flow.first
    flow.first = segment.next
    send_on(w, number, end, segment.kind, segment.leaves, segment.parcel)
    free(segment)
    if is_silent(w, pipe.nodes[end], pipe.nodes[1 - end]):
        flow.unacked = True


cdef void schedule_retry(world_t* w, uint32_t number, uint8_t end) noexcept nogil:
    cdef pipe_t* pipe = &w.pipes[number]
    cdef flow_t* flow = &pipe.flows[end]
    cdef int64_t wait = RETRY_NS if pipe.opened else RETRY_DIAL_NS
    if not flow.planned:
        flow.planned = True
        plan(w, w.now + min(wait << flow.tries, RETRY_MAX_NS), SIM_RETRY, pipe.nodes[1 - end],
             number, end, NULL)


cdef void reject_flow(world_t* w, uint32_t number, uint8_t end) noexcept nogil:
    """Handle a firewall's refusal of data to that end: the sender's stream fails."""
    cdef pipe_t* pipe = &w.pipes[number]
    cdef uint32_t source = pipe.nodes[1 - end], target = pipe.nodes[end]
    cdef uint8_t kind = SIM_RESET
    if pipe.flows[end].first.kind == SIM_DIAL:
        kind = SIM_REFUSED
    flow_clear(&pipe.flows[end])
    pipe.mute[1 - end] = True
    if pipe.open[1 - end]:
        plan(w, travel(w, target, source, travel(w, source, target, w.now)), kind, source, number,
             1 - end, NULL)


cdef void flow_on(world_t* w, uint32_t number, uint8_t end) noexcept nogil:
    """Send queued segments until one is lost."""
    cdef pipe_t* pipe = &w.pipes[number]
    cdef flow_t* flow = &pipe.flows[end]
    while flow.first != NULL and not flow.held:
        if gets_through(w, pipe, end):
            send_first(w, number, end)
        elif is_rejected(w, pipe.nodes[1 - end], pipe.nodes[end], CUT_STREAMS):
            reject_flow(w, number, end)
        else:
            flow.held = True
    if flow.held or flow.unacked:
        schedule_retry(w, number, end)


cdef uint8_t most_tries(const pipe_t* pipe, uint8_t end) noexcept nogil:
    if not pipe.opened:
        return TRIES_DIAL if end == 1 else TRIES_ANSWER
    return TRIES_DATA if pipe.open[1 - end] else TRIES_CLOSED


cdef void give_up(world_t* w, uint32_t number, uint8_t end) noexcept nogil:
    """Stop retransmitting to that end, and report a timeout to the sender."""
    cdef pipe_t* pipe = &w.pipes[number]
    flow_clear(&pipe.flows[end])
    pipe.mute[1 - end] = True
    if pipe.open[1 - end]:
        plan(w, w.now, SIM_TIMED_OUT, pipe.nodes[1 - end], number, 1 - end, NULL)


cdef void retry(world_t* w, uint32_t number, uint8_t end) noexcept nogil:
    """Handle the retransmission timeout: resend the oldest unacknowledged segment."""
    cdef pipe_t* pipe = &w.pipes[number]
    cdef flow_t* flow = &pipe.flows[end]
    flow.planned = False
    flow.held = flow.first != NULL or flow.unacked
    if flow.held and flow.tries >= most_tries(pipe, end):
        give_up(w, number, end)
    elif flow.first != NULL and is_rejected(w, pipe.nodes[1 - end], pipe.nodes[end], CUT_STREAMS):
        reject_flow(w, number, end)
    elif flow.held:
        w.counts[COUNT_RETRIES] += 1
        flow.tries += 1
        if gets_through(w, pipe, end):
            if not flow.unacked:
                send_first(w, number, end)
            if not is_silent(w, pipe.nodes[end], pipe.nodes[1 - end]):
                flow.unacked = False
                flow.held = False
                flow.tries = 0
        flow_on(w, number, end)


cdef void forward(world_t* w, uint32_t number, uint8_t end, uint8_t kind,
                  parcel_t* parcel) noexcept nogil:
    """Queue a segment for one end of a stream, and try to send it."""
    cdef pipe_t* pipe = &w.pipes[number]
    cdef flow_t* flow = &pipe.flows[end]
    cdef segment_t* segment
    if pipe.mute[1 - end]:
        parcel_free(w, parcel)
        return
    segment = <segment_t*>malloc(sizeof(segment_t))
    if segment == NULL:
        parcel_free(w, parcel)
        w.failed = True
        return
    segment.next = NULL
    segment.parcel = parcel
    segment.kind = kind
    segment.leaves = departs(w, &w.nodes[pipe.nodes[1 - end]])
    if flow.first == NULL:
        flow.first = segment
    else:
        flow.last.next = segment
    flow.last = segment
    flow_on(w, number, end)


cdef void forward_reset(world_t* w, uint32_t number, uint8_t end, uint8_t kind) noexcept nogil:
    """Send a single reset or refusal: the host at the other end no longer knows the stream."""
    cdef pipe_t* pipe = &w.pipes[number]
    flow_clear(&pipe.flows[end])
    pipe.mute[1 - end] = True
    if gets_through(w, pipe, end):
        send_on(w, number, end, kind, departs(w, &w.nodes[pipe.nodes[1 - end]]), NULL)


cdef void reset_both_ends(world_t* w, uint32_t number) noexcept nogil:
    """The network resets the stream at both ends."""
    cdef pipe_t* pipe = &w.pipes[number]
    cdef int end
    for end in range(2):
        flow_clear(&pipe.flows[end])
        pipe.mute[end] = True
        if pipe.open[end]:
            plan(w, travel(w, pipe.nodes[1 - end], pipe.nodes[end], w.now), SIM_RESET,
                 pipe.nodes[end], number, <uint8_t>end, NULL)


# --- commands of a core -------------------------------------------------------------------------

cdef void dial(world_t* w, uint32_t node, const command_t* command) noexcept nogil:
    cdef uint32_t slot = slot_of(&command.peer)
    cdef uint32_t target = node_at(w, slot)
    cdef uint32_t* place = pipe_slot(w, node, command.stream)
    cdef uint32_t number
    cdef pipe_t* pipe
    if target == NONE or w.nodes[target].slot != slot or place == NULL:
        return                              # no host at that address: the core times out
    number = pipe_new(w)
    if number == NONE:
        return
    w.counts[COUNT_STREAMS] += 1
    place[0] = number
    pipe = &w.pipes[number]
    pipe.nodes[0] = node
    pipe.nodes[1] = target
    pipe.slots[0] = w.nodes[node].slot
    pipe.slots[1] = slot
    pipe.streams[0] = command.stream
    pipe.open[0] = True
    pipe.known[0] = True
    forward(w, number, 1, SIM_DIAL, NULL)


cdef void write_stream(world_t* w, uint32_t node, const command_t* command) noexcept nogil:
    cdef uint32_t* place = pipe_slot(w, node, command.stream)
    cdef parcel_t* parcel
    cdef uint32_t at = 0, size = <uint32_t>command.bytes.len, part
    cdef uint8_t end
    if place == NULL or place[0] == NONE:
        return
    end = end_of(w, place[0], node, command.stream)
    if end == 1:
        w.pipes[place[0]].answered = True
    w.counts[COUNT_STREAM_BYTES] += size
    if happens(w, w.resets):
        reset_both_ends(w, place[0])
        return
    while at < size:
        part = 1 + rng_below(&w.rng, size - at) if w.pieces else size - at
        parcel = parcel_new(w, &command.bytes.data[at], part, &w.nodes[node].address)
        if parcel == NULL:
            return
        at += part
        forward(w, place[0], 1 - end, SIM_BYTES, parcel)


cdef void close_end(world_t* w, uint32_t number, uint8_t end, uint8_t kind) noexcept nogil:
    """Close one end of a stream, and notify the other end."""
    cdef pipe_t* pipe = &w.pipes[number]
    cdef flow_t* flow = &pipe.flows[1 - end]
    cdef uint32_t* place
    if not pipe.open[end]:
        return
    pipe.open[end] = False
    place = pipe_slot(w, pipe.nodes[end], pipe.streams[end])
    if place != NULL and place[0] == number:
        place[0] = NONE
    if flow.first != NULL and flow.first.kind == SIM_DIAL:
        flow_clear(flow)                    # the dial never arrived, so cancel it
    elif kind == SIM_RESET:
        # Linux closes a connection in order if the process has read everything.
        forward_reset(w, number, 1 - end, SIM_END if pipe.answered else SIM_RESET)
    elif pipe.open[1 - end] or not pipe.known[1]:
        forward(w, number, 1 - end, kind, NULL)
    pipe_release(w, number)


cdef void close_stream(world_t* w, uint32_t node, uint32_t stream) noexcept nogil:
    cdef uint32_t* place = pipe_slot(w, node, stream)
    if place != NULL and place[0] != NONE:
        close_end(w, place[0], end_of(w, place[0], node, stream), SIM_END)


cdef void drop_streams(world_t* w, uint32_t node) noexcept nogil:
    """End the open streams of a process that ended, if its host is still up."""
    cdef uint32_t at, number
    if w.nodes[node].pipes == NULL:
        return
    for at in range(<uint32_t>PIPES_OF_A_NODE):
        number = w.nodes[node].pipes[at]
        if number != NONE:
            w.nodes[node].pipes[at] = NONE
            close_end(w, number, 0 if w.pipes[number].nodes[0] == node else 1, SIM_RESET)
