# query_tracker.pxi: tracks the queries that this node sent: which members must respond, and which
# have (Serf §11.4). A query ends at its deadline, or as soon as every awaited member has responded,
# is gone or is silent.

cdef enum ResponderFlag:
    RESPONDER_ACKED = 1
    RESPONDER_RESPONDED = 2


cdef inline uint64_t local_query_hash(uint64_t ltime) noexcept nogil:
    return rng_mix(ltime)


cdef local_query_t* local_query_find(serf_t* serf, uint64_t ltime) noexcept nogil:
    cdef entry_t* entry = map_first(&serf.asked, local_query_hash(ltime))
    while entry != NULL:
        if (<local_query_t*>entry).ltime == ltime:
            return <local_query_t*>entry
        entry = entry.next
    return NULL


cdef local_query_t* local_query_with_id(serf_t* serf, uint32_t id_) noexcept nogil:
    cdef local_query_t* asked = serf.running
    while asked != NULL and asked.id != id_:
        asked = asked.next
    return asked


cdef local_query_t* local_query_start(swim_t* s, const query_t* query,
                                  int64_t deadline_ns) noexcept nogil:
    """Start tracking a query. Returns NULL if too many are running, or if out of memory."""
    cdef serf_t* serf = serf_of(s)
    cdef local_query_t* asked = NULL
    if serf.running_count < QUERIES_ASKED_MAX and map_reserve(&serf.asked):
        asked = <local_query_t*>calloc(1, sizeof(local_query_t) + serf.table.used // 8 + 1)
    if asked == NULL:
        return NULL
    asked.timer = timers_arm(&s.timers, TIMER_QUERY, query.ltime, deadline_ns)
    if asked.timer < 0:
        free(asked)
        return NULL
    asked.ltime = query.ltime
    asked.id = query.id
    asked.wants_acks = query.flags & QUERY_ACK != 0
    asked.serial = serf.table.serial
    asked.rows = serf.table.used
    asked.awaited_rows = <uint8_t*>(asked + 1)
    asked.voters_max = serf.table.count + VOTERS_EXTRA_MAX
    map_init(&asked.votes)
    pages_init(&asked.voters, sizeof(responder_t))
    asked.entry.hash = local_query_hash(query.ltime)
    map_put(&serf.asked, &asked.entry)
    asked.next = serf.running
    if asked.next != NULL:
        asked.next.before = asked
    serf.running = asked
    serf.running_count += 1
    return asked


cdef void local_query_free(swim_t* s, local_query_t* asked) noexcept nogil:
    cdef serf_t* serf = serf_of(s)
    timers_cancel(&s.timers, asked.timer)
    map_drop(&serf.asked, &asked.entry)
    if asked.before != NULL:
        asked.before.next = asked.next
    else:
        serf.running = asked.next
    if asked.next != NULL:
        asked.next.before = asked.before
    serf.running_count -= 1
    map_free(&asked.votes)
    pages_free(&asked.voters)
    free(asked)


cdef void local_query_end(swim_t* s, local_query_t* asked, bint early) noexcept nogil:
    cdef event_t event = event_of(EVENT_QUERY_DONE)
    event.fields.query_done.query = asked.id
    event.fields.query_done.early = early
    events_push(&s.events, &event, slice_nil())
    local_query_free(s, asked)


cdef void local_query_timeout(swim_t* s, uint64_t ltime) noexcept nogil:
    cdef local_query_t* asked = local_query_find(serf_of(s), ltime)
    if asked != NULL:
        asked.timer = -1
        local_query_end(s, asked, False)


# -- responders

cdef responder_t* local_query_responder(swim_t* s, local_query_t* asked, slice_t name,
                                      bint make) noexcept nogil:
    """Return this query's entry for a member name. If there is none, create it when `make` is set.
    Returns NULL if there is no entry and none was created."""
    cdef uint64_t hash = hash_bytes(serf_of(s).seed, name.ptr, name.len)
    cdef entry_t* entry = map_first(&asked.votes, hash)
    cdef responder_t* voter
    cdef uint32_t at = asked.voters_used
    while entry != NULL:
        if entry.hash == hash:
            return <responder_t*>entry
        entry = entry.next
    if not make:
        return NULL
    # Members that joined since the start must not crowd out those that the query waits for.
    if at >= asked.voters_max and not local_query_awaits(asked, serf_find(&serf_of(s).table, name)):
        count_drop(s, DROP_VOTERS_FULL)
        return NULL
    if not (map_reserve(&asked.votes)
            and (at < asked.voters.count or pages_grow(&asked.voters))):
        count_drop(s, DROP_NO_MEMORY)
        return NULL
    asked.voters_used += 1
    voter = &(<responder_t*>page_of(&asked.voters, at))[in_page(at)]
    voter.entry.hash = hash
    map_put(&asked.votes, &voter.entry)
    return voter


cdef void local_query_await_all(swim_t* s, local_query_t* asked) noexcept nogil:
    """Await every member that is present now, this node included."""
    cdef serf_table_t* table = &serf_of(s).table
    asked.awaits_all = True
    asked.awaited = table.counts[STATUS_ALIVE] + table.counts[STATUS_LEAVING]


cdef bint local_query_awaits(const local_query_t* asked,
                             const serf_member_t* member) noexcept nogil:
    """Whether the query waits for this member, which has not responded yet and may be NULL."""
    if member == NULL:
        return False
    if asked.awaits_all:
        return serf_is_present(member) and member.serial <= asked.serial
    return (member.number < asked.rows
            and asked.awaited_rows[member.number // 8] & 1 << member.number % 8 != 0)


cdef void local_query_await(swim_t* s, local_query_t* asked, uint32_t row) noexcept nogil:
    """Await the member in this row, if there is one and it is present."""
    if row >= asked.rows:
        return
    cdef const serf_member_t* member = serf_row(&serf_of(s).table, row)
    if serf_is_present(member) and not local_query_awaits(asked, member):
        asked.awaited_rows[row // 8] |= 1 << row % 8
        asked.awaited += 1


cdef inline bint has_responded(const local_query_t* asked, const responder_t* voter) noexcept nogil:
    """Whether all expected packets from this member have arrived. Packets can be reordered, so a
    response may arrive before the ack."""
    cdef uint8_t wanted = RESPONDER_RESPONDED
    if asked.acks_answer:
        wanted = RESPONDER_ACKED
    elif asked.wants_acks:
        wanted |= RESPONDER_ACKED
    return voter.flags & wanted == wanted


cdef bint awaits_only_silent(swim_t* s, local_query_t* asked) noexcept nogil:
    """Whether the query can end early because all members that it still waits for are silent.
    Returns False for a `patient` query, and for a query that has no response yet, since a late
    response is better than none."""
    cdef const silence_entry_t* case = s.silence.cases
    cdef uint32_t silent = 0
    cdef responder_t* voter
    cdef slice_t name
    if asked.patient or not asked.answered or asked.awaited > s.silence.count:
        return False
    while case != NULL:
        if entry_is_silent(case):
            name = identity_name(row_at(s, case.row).identity)
            voter = local_query_responder(s, asked, name, False)
            silent += ((voter == NULL or not has_responded(asked, voter))
                       and local_query_awaits(asked, serf_find(&serf_of(s).table, name)))
            s.work -= WORK_ROW
        case = case.next
    return silent >= asked.awaited


cdef void local_query_skip_silent(swim_t* s) noexcept nogil:
    """A member became silent: end the queries that now wait only for silent members."""
    cdef local_query_t* asked = serf_of(s).running
    cdef local_query_t* next
    while asked != NULL:
        next = asked.next
        if awaits_only_silent(s, asked):
            local_query_end(s, asked, True)
        asked = next


cdef void local_query_stop_awaiting(swim_t* s, local_query_t* asked,
                                    const serf_member_t* member) noexcept nogil:
    """Stop waiting for one member. This may end the query and free it."""
    if not asked.awaits_all:
        asked.awaited_rows[member.number // 8] &= ~(1 << member.number % 8)
    asked.awaited -= 1
    if asked.awaited == 0 or awaits_only_silent(s, asked):
        local_query_end(s, asked, True)


cdef void local_query_member_gone(swim_t* s, local_query_t* asked,
                                const serf_member_t* member) noexcept nogil:
    """Stop waiting for a member that left or failed. May be called before or after the status of
    that member is updated."""
    cdef responder_t* voter = local_query_responder(s, asked, identity_name(member.identity), False)
    cdef bint awaited
    if voter != NULL and has_responded(asked, voter):
        return
    if asked.awaits_all:
        awaited = member.serial <= asked.serial
    else:
        awaited = local_query_awaits(asked, member)
    if awaited:
        local_query_stop_awaiting(s, asked, member)


cdef void local_query_handle_response(swim_t* s, const response_t* response,
                                    slice_t body) noexcept nogil:
    """Handle an ack or a response to a query of this node. Each name counts once."""
    cdef serf_t* serf = serf_of(s)
    cdef local_query_t* asked = local_query_find(serf, response.ltime)
    cdef bint ack = response.flags & RESPONSE_ACK != 0
    cdef uint8_t flag = RESPONDER_ACKED if ack else RESPONDER_RESPONDED
    cdef responder_t* voter
    cdef const serf_member_t* member
    cdef bint complete
    cdef event_t event = event_of(EVENT_QUERY_ACK if ack else EVENT_QUERY_RESPONSE)
    if asked == NULL or asked.id != response.id or (ack and not asked.wants_acks):
        count_drop(s, DROP_RESPONSE_UNKNOWN)
        return
    voter = local_query_responder(s, asked, response.from_, True)
    if voter == NULL:
        return
    if voter.flags & flag:
        serf.stats[SERF_REPLIES_SEEN] += 1
        return
    complete = has_responded(asked, voter)
    voter.flags |= flag
    complete = not complete and has_responded(asked, voter)
    serf.stats[SERF_REPLIES] += 1
    event.fields.reply.query = asked.id
    events_push(&s.events, &event, body)
    member = serf_find(&serf.table, response.from_) if complete else NULL
    if local_query_awaits(asked, member):
        asked.answered = True
        local_query_stop_awaiting(s, asked, member)


cdef void local_query_skip_self(swim_t* s, uint64_t ltime) noexcept nogil:
    """Stop waiting for the local node, which will not respond to its own query."""
    cdef serf_t* serf = serf_of(s)
    cdef slice_t own = identity_name(s.identity)
    cdef local_query_t* asked = local_query_find(serf, ltime)
    cdef const serf_member_t* member = serf_find(&serf.table, own)
    cdef responder_t* voter
    if asked == NULL:
        return
    voter = local_query_responder(s, asked, own, True)
    if voter == NULL or has_responded(asked, voter) or not local_query_awaits(asked, member):
        return
    voter.flags |= RESPONDER_ACKED if asked.acks_answer else RESPONDER_RESPONDED
    if has_responded(asked, voter):
        local_query_stop_awaiting(s, asked, member)
