# scheduler.pxi: the simulator's scheduler. It delivers each event to a core, and passes the core's
# output to the network.


cdef inline int64_t clock_of(const world_t* w, const node_t* node) noexcept nogil:
    return w.now + node.offset_ns


cdef void arm(world_t* w, uint32_t number) noexcept nogil:
    """Schedules a wakeup at the node's next deadline, unless an earlier wakeup is already
    scheduled. In that case, the deadline is scheduled after the earlier wakeup has fired."""
    cdef node_t* node = &w.nodes[number]
    cdef int64_t at = swim_next_deadline(node.swim)
    if at == NEVER:
        return
    at = max(at - node.offset_ns, w.now)
    if at < node.armed:
        node.armed = at
        plan(w, at, SIM_WAKE, number, NONE, 0, NULL)


cdef void note(world_t* w, uint32_t node, uint32_t about, const event_view_t* told) noexcept nogil:
    """Append an event to the log, if its kind was selected with `Engine.log`."""
    if not w.log_kinds & (<uint32_t>1 << told.kind):
        return
    if w.log_count == w.log_capacity and not array_grow(
            <void**>&w.log, &w.log_capacity, sizeof(record_t), 256):
        w.failed = True
        return
    w.log[w.log_count].at = w.now
    w.log[w.log_count].node = node
    w.log[w.log_count].about = about
    w.log[w.log_count].incarnation = told.incarnation
    w.log[w.log_count].kind = told.kind
    w.log_count += 1


cdef void record_core_event(world_t* w, uint32_t number, const event_view_t* told) noexcept nogil:
    cdef uint32_t about = node_at(w, slot_of(&told.member)) if told.member.len else NONE
    w.told[told.kind] += 1
    if told.serf:
        trace(w, TRACE_SERF + told.serf, number, about, <const uint8_t*>&told.fingerprint,
              sizeof(told.fingerprint))
        check_serf_event(w, number, about, told)
    if about == NONE or (told.serf and told.kind == VIEW_OTHER):
        return
    trace(w, TRACE_CORE_EVENT + told.kind, number, about, NULL, 0)
    if told.kind == VIEW_FAILED:
        count_false_positive(w, about, told)
    if about != number:
        check_member_event(w, number, about, told.kind)
    note(w, number, about, told)


cdef void hear(world_t* w, uint32_t number) noexcept nogil:
    """Record a node's events, and stop for Python if the node is watched."""
    cdef node_t* node = &w.nodes[number]
    cdef uint64_t all_ = swim_event_total(node.swim)
    cdef event_view_t told
    node.heard = max(node.heard, all_ - swim_events(node.swim))
    while node.heard < all_:
        swim_peek_event(node.swim, node.heard, &told)
        node.heard += 1
        record_core_event(w, number, &told)
    if node.watched:
        w.stop = True
    else:
        swim_drop_events(node.swim)


cdef void run_commands(world_t* w, uint32_t number) noexcept nogil:
    cdef command_t command
    while swim_pop_command(w.nodes[number].swim, &command):
        if command.kind == COMMAND_OPEN:
            dial(w, number, &command)
        elif command.kind == COMMAND_WRITE:
            write_stream(w, number, &command)
        else:
            close_stream(w, number, command.stream)
        command_free(&command)


cdef void after(world_t* w, uint32_t number) noexcept nogil:
    """Process a core's packets, commands and events. Runs after every call into a core."""
    cdef node_t* node = &w.nodes[number]
    cdef uint32_t i
    for i in range(w.out.count):
        node.largest = max(node.largest, w.out.slots[i].len)
        send_datagram(w, number, &w.out.slots[i])
    w.out.count = 0
    w.out.used = 0
    run_commands(w, number)
    if swim_events(node.swim):
        hear(w, number)
    w.counts[COUNT_ENTRIES] += 1
    node.entries += 1
    if w.check_every and node.entries % w.check_every == 0:
        check_node(w, number)
    if node.slow_ns:
        node.busy_until = max(node.busy_until, w.now) + node.slow_ns
    arm(w, number)


cdef void wake(world_t* w, uint32_t number) noexcept nogil:
    cdef node_t* node = &w.nodes[number]
    if not node.up or node.armed > w.now:
        return
    node.armed = NEVER
    if node.pause == PAUSE_FROZEN:
        return                              # the end of the pause rearms the timer
    if node.busy_until > w.now:
        node.armed = node.busy_until
        plan(w, node.busy_until, SIM_WAKE, number, NONE, 0, NULL)
        return
    w.counts[COUNT_TICKS] += 1
    swim_tick(node.swim, clock_of(w, node), w.out)
    after(w, number)


cdef void thaw(world_t* w, uint32_t number) noexcept nogil:
    """End a pause. Due timers fire first, then queued inputs are handled."""
    cdef node_t* node = &w.nodes[number]
    if not node.up or node.pause == PAUSE_NONE or node.paused_until > w.now:
        return
    node.pause = PAUSE_NONE
    w.counts[COUNT_TICKS] += 1
    swim_unblock(node.swim, clock_of(w, node), w.out)
    after(w, number)
    schedule_serve(w, number)


cdef void arrive(world_t* w, uint32_t number, const sim_event_t* item) noexcept nogil:
    cdef node_t* node = &w.nodes[number]
    cdef slot_t slot
    cdef batch_t batch
    slot.data = parcel_bytes(item.parcel)
    slot.len = item.parcel.len
    slot.cap = item.parcel.len
    slot.peer = item.parcel.source
    memset(&batch, 0, sizeof(batch))
    batch.slots = &slot
    batch.count = 1
    batch.capacity = 1
    w.counts[COUNT_DELIVERED] += 1
    trace(w, SIM_ARRIVAL, number, slot_of(&slot.peer), slot.data, slot.len)
    swim_receive(node.swim, &batch, clock_of(w, node), w.out)
    after(w, number)


cdef void deliver_refusal(world_t* w, uint32_t number, const sim_event_t* item) noexcept nogil:
    """Report to a node that one of its datagrams was refused, with the destination address."""
    cdef node_t* node = &w.nodes[number]
    trace(w, SIM_UNREACHABLE, number, slot_of(&item.parcel.source), NULL, 0)
    swim_refused(node.swim, &item.parcel.source, clock_of(w, node), w.out)
    after(w, number)


cdef void miss(world_t* w, const sim_event_t* item) noexcept nogil:
    """Drop a datagram for an address without a process. The host there may refuse it."""
    cdef uint32_t number = node_at(w, item.node)
    cdef uint32_t source = node_at(w, slot_of(&item.parcel.source))
    w.counts[COUNT_LOST] += 1
    if (number != NONE and w.nodes[number].slot == item.node and source != NONE
            and w.nodes[number].refuses_from <= w.now):
        refuse_datagram(w, source, &w.nodes[number].address, w.now)


# --- streams ------------------------------------------------------------------------------------

cdef void answer_dial(world_t* w, uint32_t number, uint32_t pipe_) noexcept nogil:
    """A peer connects to this node."""
    cdef node_t* node = &w.nodes[number]
    cdef uint32_t stream = 0
    cdef uint32_t* place
    cdef pipe_t* pipe = &w.pipes[pipe_]
    if not node.up:
        forward_reset(w, pipe_, 0, SIM_REFUSED)
        return
    if not swim_accept(node.swim, &w.nodes[pipe.nodes[0]].address, clock_of(w, node), w.out,
                       &stream):
        forward_reset(w, pipe_, 0, SIM_RESET)
        return
    place = pipe_slot(w, number, stream)
    if place == NULL:
        w.failed = True
        return
    place[0] = pipe_
    pipe.streams[1] = stream
    pipe.open[1] = True
    pipe.known[1] = True
    forward(w, pipe_, 0, SIM_ACCEPTED, NULL)
    after(w, number)


cdef void deliver_stream_event(world_t* w, const sim_event_t* item) noexcept nogil:
    """Deliver a stream event to one end of the stream."""
    cdef pipe_t* pipe = &w.pipes[item.pipe]
    cdef uint32_t number = pipe.nodes[item.end]
    cdef uint32_t stream = pipe.streams[item.end]
    cdef node_t* node = &w.nodes[number]
    cdef int64_t now = clock_of(w, node)
    if node.slot != pipe.slots[item.end]:
        return                              # the node has moved to another address
    if item.kind == SIM_DIAL:
        answer_dial(w, number, item.pipe)
        return
    if item.kind == SIM_RESET or item.kind == SIM_REFUSED:
        flow_clear(&pipe.flows[1 - item.end])
        pipe.mute[item.end] = True
    if not pipe.open[item.end] or not node.up:
        if item.kind == SIM_ACCEPTED or item.kind == SIM_BYTES:
            forward_reset(w, item.pipe, 1 - item.end, SIM_RESET)
        return
    if item.kind == SIM_ACCEPTED:
        pipe.opened = True
        swim_stream_opened(node.swim, stream, now, w.out)
    elif item.kind == SIM_BYTES:
        trace(w, SIM_BYTES, number, slot_of(&item.parcel.source), parcel_bytes(item.parcel),
              item.parcel.len)
        swim_stream_received(node.swim, stream, parcel_bytes(item.parcel), item.parcel.len, now,
                             w.out)
    elif item.kind == SIM_END:
        swim_stream_ended(node.swim, stream, now, w.out)
    elif item.kind == SIM_REFUSED:
        swim_stream_failed(node.swim, stream, b"connection refused", True, now, w.out)
    elif item.kind == SIM_TIMED_OUT:
        swim_stream_failed(node.swim, stream, b"connection timed out", False, now, w.out)
    else:
        swim_stream_failed(node.swim, stream, b"connection reset by peer", False, now, w.out)
    after(w, number)


# --- one step -----------------------------------------------------------------------------------

cdef inline bint has_queued_input(const node_t* node) noexcept nogil:
    return node.datagrams.first != NULL or node.streams.first != NULL


cdef void schedule_serve(world_t* w, uint32_t number) noexcept nogil:
    """Schedule the node's next queued input for when the node is free."""
    cdef node_t* node = &w.nodes[number]
    if has_queued_input(node) and not node.serving and node.pause == PAUSE_NONE:
        node.serving = True
        plan(w, node.busy_until, SIM_SERVE, number, NONE, 0, NULL)


cdef bint waits(world_t* w, uint32_t number, const sim_event_t* item) noexcept nogil:
    """If the node is paused or busy, queue the input in its socket, or drop it if the socket is
    full. Returns whether the input was queued or dropped."""
    cdef node_t* node = &w.nodes[number]
    cdef inbox_t* inbox = &node.streams
    cdef inbox_item_t* queued
    cdef uint32_t size
    if not node.up or (node.pause == PAUSE_NONE and not has_queued_input(node)
                       and node.busy_until <= w.now):
        return False
    if by_datagram(item):
        inbox = &node.datagrams
        size = item.parcel.len + SOCKET_OVERHEAD
        if w.socket_bytes and node.inbox_bytes + size > w.socket_bytes:
            w.counts[COUNT_LOST] += 1
            parcel_free(w, item.parcel)
            return True
        node.inbox_bytes += size
    queued = <inbox_item_t*>malloc(sizeof(inbox_item_t))
    if queued == NULL:
        w.failed = True
        return False
    queued.next = NULL
    queued.item = item[0]
    if inbox.first == NULL:
        inbox.first = queued
    else:
        inbox.last.next = queued
    inbox.last = queued
    schedule_serve(w, number)
    return True


cdef bint pop_queued_input(node_t* node, sim_event_t* item) noexcept nogil:
    """Pops the node's next queued input. Datagrams and streams take turns, so neither delays the
    other."""
    cdef inbox_t* inbox = &node.streams if node.streams_next else &node.datagrams
    cdef inbox_item_t* queued
    if inbox.first == NULL:
        inbox = &node.datagrams if node.streams_next else &node.streams
    queued = inbox.first
    if queued == NULL:
        return False
    node.streams_next = inbox == &node.datagrams
    item[0] = queued.item
    inbox.first = queued.next
    if by_datagram(item):
        node.inbox_bytes -= item.parcel.len + SOCKET_OVERHEAD
    free(queued)
    return True


cdef void serve(world_t* w, uint32_t number) noexcept nogil:
    """Handles waiting packets until the node is busy; due timers come first."""
    cdef node_t* node = &w.nodes[number]
    cdef sim_event_t item
    node.serving = False
    wake(w, number)
    while (node.up and node.pause == PAUSE_NONE and node.busy_until <= w.now and not w.stop
            and pop_queued_input(node, &item)):
        take(w, number, &item)
    if node.up:
        schedule_serve(w, number)


cdef void drop_inbox(world_t* w, uint32_t number) noexcept nogil:
    cdef sim_event_t item
    while pop_queued_input(&w.nodes[number], &item):
        if not by_datagram(&item):
            w.pipes[item.pipe].on_the_way -= 1
            pipe_release(w, item.pipe)
        parcel_free(w, item.parcel)


cdef void take(world_t* w, uint32_t number, sim_event_t* item) noexcept nogil:
    """Deliver an input from the network to a node."""
    if item.kind == SIM_ARRIVAL:
        arrive(w, number, item)
    elif item.kind == SIM_UNREACHABLE:
        deliver_refusal(w, number, item)
    else:
        w.pipes[item.pipe].on_the_way -= 1
        deliver_stream_event(w, item)
        pipe_release(w, item.pipe)
    parcel_free(w, item.parcel)


cdef void step(world_t* w) noexcept nogil:
    """Process the next event."""
    cdef sim_event_t item
    cdef uint32_t number
    heap_pop(&w.heap, &item)
    w.now = item.at
    if item.kind == SIM_WAKE:
        wake(w, item.node)
    elif item.kind == SIM_RESUME:
        thaw(w, item.node)
    elif item.kind == SIM_SERVE:
        serve(w, item.node)
    elif by_datagram(&item):
        number = node_at(w, item.node)
        if number == NONE or not w.nodes[number].up or w.nodes[number].slot != item.node:
            if item.kind == SIM_ARRIVAL:
                miss(w, &item)
            parcel_free(w, item.parcel)
        elif not waits(w, number, &item):
            take(w, number, &item)
    elif item.kind == SIM_RETRY:
        w.pipes[item.pipe].on_the_way -= 1
        retry(w, item.pipe, item.end)
        pipe_release(w, item.pipe)
    else:
        number = w.pipes[item.pipe].nodes[item.end]
        if not waits(w, number, &item):
            take(w, number, &item)


cdef void run_until(world_t* w, int64_t until) noexcept nogil:
    """Runs until that time, or until Python must handle something."""
    w.stop = False
    while w.heap.count and w.heap.items[0].at <= until and not (w.stop or w.failed):
        step(w)
    if not (w.stop or w.failed):
        w.now = max(w.now, until)
