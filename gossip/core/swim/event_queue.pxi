# event_queue.pxi: the queue of events for the user, stored in C until the driver fetches them. No
# Python objects here.
#
# Events are stored in linked blocks, up to a limit, so growing copies nothing. An event owns its
# bytes and a reference to an identity, so it stays valid whatever happens to the member's row.

cdef enum EventKind:
    EVENT_JOINED
    EVENT_UPDATED
    EVENT_SUSPECTED
    EVENT_CONFIRMED
    EVENT_REFUTED
    EVENT_FAILED
    EVENT_LEFT
    EVENT_CONFLICT
    EVENT_MESSAGE
    EVENT_STATE
    EVENT_PINGED
    EVENT_ASKED
    EVENT_DONE
    EVENT_HEALED
    EVENT_PUSHED
    EVENT_ISOLATED
    EVENT_REACHED
    EVENT_UDP_FAILS
    EVENT_NARROW
    EVENT_MISFIT
    EVENT_ANSWERED
    EVENT_EXCUSED
    EVENT_UNREACHED
    EVENT_ELSEWHERE
    EVENT_SILENT
    EVENT_ANSWERS
    EVENT_STABILITY             # a member has become unstable, or stable again
    EVENT_LEARNED               # the capabilities of a live member have changed, or became known
    EVENT_REAPED                # from here on: the Serf layer's
    EVENT_FLAPPED
    EVENT_USER_EVENT
    EVENT_QUERY
    EVENT_FILTER
    EVENT_QUERY_ACK
    EVENT_QUERY_RESPONSE
    EVENT_QUERY_DONE
    EVENT_QUEUE_DEEP
    EVENT_MISSED
    EVENT_RECORDS               # records of replicated state have changed
    EVENT_CLOCK_AHEAD           # a node with a wrong clock writes shared records
    EVENT_KINDS

cdef enum:
    EVENT_BLOCK = 64

# The fields of an event besides its member and its bytes. The tuple that Python gets has these
# fields in this order, so a new field needs no change in `event_tuple` (bindings/converters.pxi).

cdef struct event_failed_t:
    uint32_t confirmations
    int64_t suspected_ns
    uint8_t cause

cdef struct event_conflict_t:
    addr_t other

cdef struct event_message_t:
    addr_t source            # of length 0 if it is not known
    bint reliable
    uint32_t question        # the ID to respond to; 0 if the sender expects no response

cdef struct event_state_t:
    bint join

cdef struct event_pinged_t:
    int64_t round_trip_ns

cdef struct event_done_t:
    uint32_t request
    bint failed
    int64_t value

cdef struct event_answered_t:
    uint32_t request

cdef struct event_pushed_t:
    uint32_t claimed
    uint32_t own
    bint refused

cdef struct event_isolation_t:
    int64_t lasted_ns

cdef struct event_udp_fails_t:
    uint32_t error           # an errno or 0
    bint tcp_works

cdef struct event_narrow_t:
    uint32_t bytes

cdef struct event_excused_t:
    uint32_t seconds

cdef struct event_unreached_t:
    uint32_t helpers
    uint32_t health
    bint refused             # by the member's host

cdef struct event_misfit_t:
    addr_t peer
    bint called_us

cdef struct event_user_t:
    uint64_t ltime

cdef struct event_query_t:
    uint32_t handle
    int64_t deadline_ns

cdef struct event_reply_t:
    uint32_t query

cdef struct event_query_done_t:
    uint32_t query
    bint early

cdef struct event_queue_deep_t:
    uint32_t queue
    uint32_t length

cdef struct event_missed_t:
    int64_t count

cdef struct event_clock_ahead_t:
    int64_t ahead_ms

cdef union event_fields_t:
    event_failed_t failed
    event_conflict_t conflict
    event_message_t message
    event_state_t state
    event_pinged_t pinged
    event_done_t done
    event_answered_t answered
    event_pushed_t pushed
    event_isolation_t isolation
    event_udp_fails_t udp_fails
    event_narrow_t narrow
    event_excused_t excused
    event_unreached_t unreached
    event_misfit_t misfit
    event_user_t user
    event_query_t query
    event_reply_t reply
    event_query_done_t query_done
    event_queue_deep_t queue_deep
    event_missed_t missed
    event_clock_ahead_t clock_ahead

cdef struct event_t:
    uint8_t kind
    uint8_t state            # of the member, at the time of the event
    uint8_t status           # Serf's status of the member; 0 without a Serf layer
    uint8_t silent           # whether the member is silent
    uint32_t incarnation     # of the member
    int64_t since_ns
    identity_t* identity     # a reference that the event owns, or NULL
    uint8_t* data            # owned: payload, accuser, metadata, error text or lost names
    uint32_t size
    uint8_t unstable         # whether the member is unstable
    event_fields_t fields

cdef struct event_block_t:
    event_block_t* next
    event_block_t* before    # valid while that block exists
    event_t[EVENT_BLOCK] events

cdef struct events_t:
    event_block_t* first     # events are popped here
    event_block_t* last      # events are appended here
    uint32_t head            # index of the oldest event in the first block
    uint32_t tail            # index after the newest event in the last block
    uint32_t count
    uint32_t messages        # of these, events with data from peers; see is_message
    size_t bytes             # of all payloads in the ring
    size_t message_bytes     # of these, the bytes of messages
    uint64_t lost            # events lost since the driver last checked
    uint64_t told            # events ever added


cdef inline event_t event_of(uint8_t kind) noexcept nogil:
    """Return a zeroed event of that kind."""
    cdef event_t event
    memset(&event, 0, sizeof(event))
    event.kind = kind
    return event


cdef bint events_reserve(events_t* events) noexcept nogil:
    """Reserve space for one more event. Returns False if out of memory."""
    cdef event_block_t* block
    if events.last != NULL and events.tail < EVENT_BLOCK:
        return True
    block = <event_block_t*>malloc(sizeof(event_block_t))
    if block == NULL:
        return False
    block.next = NULL
    block.before = events.last
    if events.last == NULL:
        events.first = block
    else:
        events.last.next = block
    events.last = block
    events.tail = 0
    return True


cdef inline bint is_awaited(const event_t* event) noexcept nogil:
    """Whether a pending call waits for this very event. Unlike a lost member event, it could not be
    made up for by reading the member table.

    These events are exempt from the queue limit. Their number is bounded by the user's pending
    calls and by PENDING_MAX.
    """
    return (event.kind == EVENT_DONE or event.kind == EVENT_ASKED
            or event.kind == EVENT_ANSWERED or event.kind == EVENT_QUERY_DONE
            or event.kind == EVENT_RECORDS)


cdef inline bint is_message(const event_t* event) noexcept nogil:
    """Whether the event carries data from peers. Such events have separate limits, so that a flood
    of them does not displace membership events."""
    return (EVENT_MESSAGE <= event.kind <= EVENT_PINGED
            or event.kind == EVENT_MISFIT
            or EVENT_USER_EVENT <= event.kind <= EVENT_QUERY_RESPONSE)


cdef inline bint events_have_capacity(const events_t* events, const event_t* event,
                                  size_t size) noexcept nogil:
    if is_awaited(event):
        return True
    if is_message(event):
        return (events.messages < EVENTS_MAX
                and events.message_bytes + size <= EVENT_BYTES_MAX)
    return (events.count - events.messages < EVENTS_MAX
            and events.bytes - events.message_bytes + size <= EVENT_BYTES_MAX)


cdef void events_order(events_t* events) noexcept nogil:
    """Move the newest event, which must be a user event, back past any directly preceding user
    events that have a higher Lamport time. One packet can bring many user events, in any order."""
    cdef event_block_t* block = events.last
    cdef event_block_t* to = block
    cdef event_t event = block.events[events.tail - 1]
    cdef uint32_t at = events.tail - 1, to_at = at
    cdef uint32_t left = min(events.count - 1, <uint32_t>EVENTS_ORDERED_MAX)
    while left:
        left -= 1
        if at == 0:
            block = block.before
            at = EVENT_BLOCK
        at -= 1
        if (block.events[at].kind != EVENT_USER_EVENT
                or block.events[at].fields.user.ltime <= event.fields.user.ltime):
            break
        to.events[to_at] = block.events[at]
        to = block
        to_at = at
    to.events[to_at] = event


cdef bint events_push(events_t* events, event_t* event, slice_t data) noexcept nogil:
    """Append the event, with a copy of `data` and a new reference to its identity. If the queue is
    full, the event is counted as lost."""
    cdef bint room = events_have_capacity(events, event, data.len)
    event.data = NULL
    event.size = data.len
    if room and data.len:
        event.data = <uint8_t*>malloc(data.len)
        room = event.data != NULL
    if not room or not events_reserve(events):
        free(event.data)
        events.lost += 1
        return False
    if data.len:
        memcpy(event.data, data.ptr, data.len)
        events.bytes += data.len
    if is_message(event):
        events.messages += 1
        events.message_bytes += data.len
    if event.identity != NULL:
        identity_retain(event.identity)
    events.last.events[events.tail] = event[0]
    events.tail += 1
    events.count += 1
    events.told += 1
    if event.kind == EVENT_USER_EVENT:
        events_order(events)
    return True


cdef event_t* events_peek(const events_t* events, uint32_t at) noexcept nogil:
    """Return the queued event at index `at` (0 is the oldest) without removing it."""
    cdef event_block_t* block = events.first
    at += events.head
    while at >= EVENT_BLOCK:
        block = block.next
        at -= EVENT_BLOCK
    return &block.events[at]


cdef bint events_pop(events_t* events, event_t* event) noexcept nogil:
    """Moves the oldest event out; the caller then owns its bytes and its reference."""
    cdef event_block_t* emptied
    if events.count == 0:
        return False
    if events.head == EVENT_BLOCK:
        emptied = events.first
        events.first = emptied.next
        events.head = 0
        free(emptied)
    event[0] = events.first.events[events.head]
    events.head += 1
    events.count -= 1
    if events.count == 0:                # one block is left: it is used again from its start
        events.head = 0
        events.tail = 0
    events.bytes -= event.size if event.data != NULL else 0
    if is_message(event):
        events.messages -= 1
        events.message_bytes -= event.size if event.data != NULL else 0
    return True


cdef void event_release(event_t* event, identities_t* identities) noexcept nogil:
    free(event.data)
    identity_release(identities, event.identity)


cdef void events_free(events_t* events, identities_t* identities) noexcept nogil:
    cdef event_t event
    while events_pop(events, &event):
        event_release(&event, identities)
    free(events.first)
    memset(events, 0, sizeof(events_t))
