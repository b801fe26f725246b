# queries.pxi: handles incoming queries, including this node's own: rebroadcasts each once, checks
# its filters, sends acks and responses, and relays responses for other members (Serf §11).
#
# Responses go only to addresses of members, and are rate-limited, so that a forged query or relay
# cannot use this node to flood others. The exception is the query with which a node resolves a
# conflict over its own name. Part of the pool knows that name at the other node's address, so this
# query is answered at any address, but only a few times a second.

cdef enum ReplyError:
    REPLY_OK
    REPLY_TOO_LARGE
    REPLY_SENT_BEFORE
    REPLY_LATE
    REPLY_RELAY_TOO_LARGE


# -- queries that wait for Python

cdef inline slice_t pending_query_body(const pending_query_t* held) noexcept nogil:
    return slice_of(<const uint8_t*>held + sizeof(pending_query_t), held.len)


cdef pending_query_t* pending_query_new(swim_t* s, slice_t body,
                                        int64_t deadline_ns) noexcept nogil:
    """Store a query until it is answered. If there are too many, the oldest is evicted."""
    cdef serf_t* serf = serf_of(s)
    cdef pending_query_t* held = <pending_query_t*>malloc(sizeof(pending_query_t) + body.len)
    cdef uint32_t slot
    if held == NULL:
        count_drop(s, DROP_NO_MEMORY)
        return NULL
    serf.next_handle += 1
    if serf.next_handle == 0:
        serf.next_handle = 1
    memset(held, 0, sizeof(pending_query_t))
    held.handle = serf.next_handle
    held.deadline_ns = deadline_ns
    held.len = body.len
    memcpy(<uint8_t*>held + sizeof(pending_query_t), body.ptr, body.len)
    slot = held.handle % QUERIES_HELD_MAX
    free(serf.held[slot])
    serf.held[slot] = held
    return held


cdef pending_query_t* pending_query_find(serf_t* serf, uint32_t handle) noexcept nogil:
    cdef pending_query_t* held = serf.held[handle % QUERIES_HELD_MAX]
    return held if held != NULL and held.handle == handle else NULL


cdef void pending_query_free(serf_t* serf, pending_query_t* held) noexcept nogil:
    serf.held[held.handle % QUERIES_HELD_MAX] = NULL
    free(held)


# -- replies

cdef inline bint query_is_own(swim_t* s, const query_t* query) noexcept nogil:
    """Whether this node sent the query, so that the response need not go over the network."""
    return is_self(s, query.source_node) and local_query_find(serf_of(s), query.ltime) != NULL


cdef inline bint asks_for_own_name(const query_t* query) noexcept nogil:
    return (slice_equal(query.name, slice_of(b"_serf_conflict", 14))
            and slice_equal(query.payload, query.source_node))


cdef int reply_refused(swim_t* s, const query_t* query, addr_t* to,
                       bint* member) noexcept nogil:
    """Return the reason to drop a response to the query's address, or DROP_NONE."""
    cdef serf_t* serf = serf_of(s)
    cdef addr_t named
    if not addr_from(query.addr, query.port, &named):
        return DROP_REPLY_FOREIGN
    to[0] = addr_unmapped(&named)
    member[0] = serf_has_address(&serf.table, to)
    if member[0]:
        return DROP_NONE if tokens_take(&serf.reply_tokens_ns, s.now_ns,
                                      REPLIES_PER_SECOND) else DROP_REPLY_RATE
    if not asks_for_own_name(query) or named.port == 0:
        return DROP_REPLY_FOREIGN
    return DROP_NONE if tokens_take(&serf.conflict_tokens_ns, s.now_ns,
                                  CONFLICT_REPLIES_PER_SECOND) else DROP_REPLY_RATE


cdef bint may_relay(void* context, const member_t* row, uint32_t index) noexcept nogil:
    return is_alive_peer(context, row, index) and protocol_max(row) >= PROTOCOL_CRC


cdef int serf_relay_reply(swim_t* s, const query_t* query, slice_t reply) noexcept nogil:
    """Also send the response through `relay_factor` other members."""
    cdef serf_t* serf = serf_of(s)
    cdef uint8_t[QUERY_BYTES_MAX + 3 * SERF_HEAD_BYTES] bytes
    cdef uint8_t[SERF_HEAD_BYTES] dest_bytes
    cdef writer_t writer = writer_of(bytes, QUERY_BYTES_MAX + 3 * SERF_HEAD_BYTES)
    cdef writer_t dest_writer = writer_of(dest_bytes, SERF_HEAD_BYTES)
    cdef uint32_t[RELAY_FACTOR_MAX] chosen
    cdef relay_t relay
    cdef dest_t dest
    cdef addr_t to
    cdef uint32_t count, i
    if query.relay_factor == 0 or serf.table.count < <uint32_t>query.relay_factor + 1:
        return REPLY_OK
    dest.ip = query.addr
    dest.port = query.port
    dest.zone = slice_nil()
    message_encode(&RELAY_DEST, &dest_writer, &dest)
    relay.dest = writer_slice(&dest_writer)
    relay.dest_name = query.source_node
    message_encode(&RELAY, &writer, &relay)
    writer_slice_in(&writer, reply)
    if writer.full or writer_len(&writer) > serf.settings.query_response_size_limit:
        return REPLY_RELAY_TOO_LARGE
    count = table_random(&s.table, &s.rng, query.relay_factor, may_relay, s, chosen)
    for i in range(count):
        if not tokens_take(&serf.relay_tokens_ns, s.now_ns, RELAYS_PER_SECOND):
            count_drop(s, DROP_RELAY_RATE)
            continue
        identity_addr_t(row_at(s, chosen[i]).identity, &to)
        serf_send_bare(s, &to, writer_slice(&writer))
        serf.stats[SERF_RELAYS_SENT] += 1
    return REPLY_OK


cdef void serf_encode_reply(swim_t* s, const query_t* query, uint32_t flags, slice_t payload,
                            writer_t* writer) noexcept nogil:
    cdef response_t response
    response.ltime = query.ltime
    response.id = query.id
    response.from_ = identity_name(s.identity)
    response.flags = flags
    response.payload = payload
    message_encode(&RESPONSE, writer, &response)


cdef int serf_send_reply(swim_t* s, const query_t* query, slice_t reply) noexcept nogil:
    """Send an encoded ack or response to the query's source, directly and through relays."""
    cdef response_t response
    cdef slice_t body = slice_from(reply, 1)
    cdef addr_t to
    cdef bint member = False
    cdef int reason
    if query_is_own(s, query):
        if decode_body(&RESPONSE, body, &response) == DROP_NONE:
            local_query_handle_response(s, &response, body)
        return REPLY_OK
    reason = reply_refused(s, query, &to, &member)
    if reason != DROP_NONE:
        count_drop(s, reason)
        return REPLY_OK
    serf_send_bare(s, &to, reply)
    return serf_relay_reply(s, query, reply) if member else <int>REPLY_OK


cdef void serf_ack(swim_t* s, const query_t* query) noexcept nogil:
    cdef uint8_t[SERF_HEAD_BYTES + NAME_BYTES_MAX] bytes
    cdef writer_t writer = writer_of(bytes, SERF_HEAD_BYTES + NAME_BYTES_MAX)
    serf_encode_reply(s, query, RESPONSE_ACK, slice_nil(), &writer)
    serf_of(s).stats[SERF_ACKS_SENT] += 1
    serf_send_reply(s, query, writer_slice(&writer))


cdef int serf_respond(swim_t* s, uint32_t handle, slice_t payload) noexcept nogil:
    """Send the application's response to a query; Serf §11.4."""
    cdef serf_t* serf = serf_of(s)
    cdef pending_query_t* held = pending_query_find(serf, handle)
    cdef uint8_t[QUERY_BYTES_MAX + 2 * SERF_HEAD_BYTES] bytes
    cdef writer_t writer = writer_of(bytes, QUERY_BYTES_MAX + 2 * SERF_HEAD_BYTES)
    cdef query_t query
    cdef int result
    if held == NULL:
        return REPLY_LATE
    if decode_body(&QUERY, pending_query_body(held), &query) != DROP_NONE:
        return REPLY_LATE
    serf_encode_reply(s, &query, 0, payload, &writer)
    if writer.full or writer_len(&writer) > serf.settings.query_response_size_limit:
        return REPLY_TOO_LARGE
    if held.answered:
        return REPLY_SENT_BEFORE
    if s.now_ns >= held.deadline_ns:
        return REPLY_LATE
    result = serf_send_reply(s, &query, writer_slice(&writer))
    serf.stats[SERF_RESPONSES_SENT] += 1
    held.answered = result == REPLY_OK
    return result


# -- incoming queries

cdef void serf_emit_query(swim_t* s, uint8_t kind, const pending_query_t* held,
                          slice_t body) noexcept nogil:
    cdef event_t event = event_of(kind)
    event.fields.query.handle = held.handle
    event.fields.query.deadline_ns = held.deadline_ns
    events_push(&s.events, &event, body)


cdef void serf_deliver_query(swim_t* s, pending_query_t* held, const query_t* query) noexcept nogil:
    """Handle a query that is for this node: send the ack, if one is wanted, then pass the query to
    Python. Serf's internal ping query is only acked."""
    held.judged = True
    if query.flags & QUERY_ACK:
        serf_ack(s, query)
    if slice_equal(query.name, slice_of(b"_serf_ping", 10)):
        pending_query_free(serf_of(s), held)
    else:
        serf_emit_query(s, EVENT_QUERY, held, pending_query_body(held))


cdef void serf_filter_query(swim_t* s, const query_t* query, slice_t body) noexcept nogil:
    """Apply the node name filters. Tag filters are passed to Python."""
    cdef filters_t filters
    cdef tag_filter_t by_tag
    cdef uint8_t kind
    cdef slice_t filter_
    cdef bint matches = filters_begin(&filters, query.filters)
    cdef bint asks = False
    cdef pending_query_t* held
    while matches and filters.left:
        matches = filters_next(&filters, &kind, &filter_)
        if matches and kind == FILTER_NODES:
            matches = filter_names(filter_, identity_name(s.identity))
        elif matches and kind == FILTER_TAG:
            asks = True
            matches = decode_body(&FILTER_BY_TAG, filter_, &by_tag) == DROP_NONE
        else:
            matches = False
    if not matches:
        serf_of(s).stats[SERF_QUERIES_FILTERED] += 1
        return
    held = pending_query_new(s, body, serf_deadline(s, query.timeout_ns))
    if held == NULL:
        return
    if asks:
        serf_emit_query(s, EVENT_FILTER, held, body)
    else:
        serf_deliver_query(s, held, query)


cdef inline int64_t serf_deadline(swim_t* s, int64_t timeout_ns) noexcept nogil:
    """The deadline of a query that begins now."""
    if timeout_ns < 0:
        return s.now_ns
    return s.now_ns + min(timeout_ns, INT64_MAX - s.now_ns - 1)


cdef void serf_filter_result(swim_t* s, uint32_t handle, bint matches) noexcept nogil:
    """Continue with a query after Python has evaluated its tag filters."""
    cdef serf_t* serf = serf_of(s)
    cdef pending_query_t* held = pending_query_find(serf, handle)
    cdef query_t query
    if held == NULL or held.judged:
        return
    if matches and decode_body(&QUERY, pending_query_body(held), &query) == DROP_NONE:
        serf_deliver_query(s, held, &query)
        return
    serf.stats[SERF_QUERIES_FILTERED] += 1
    pending_query_free(serf, held)


cdef void serf_ignore(swim_t* s, uint32_t handle) noexcept nogil:
    """Discard a query without responding. If it is this node's own query, stop waiting for this
    node's response."""
    cdef serf_t* serf = serf_of(s)
    cdef pending_query_t* held = pending_query_find(serf, handle)
    cdef query_t query
    if held == NULL:
        return
    if (decode_body(&QUERY, pending_query_body(held), &query) == DROP_NONE
            and query_is_own(s, &query)):
        local_query_skip_self(s, query.ltime)
    pending_query_free(serf, held)


cdef bint serf_accept_query(swim_t* s, const query_t* query, slice_t body) noexcept nogil:
    """Return whether the query is new. A new query is recorded, and advances the query clock."""
    cdef serf_t* serf = serf_of(s)
    cdef moment_t* moment = NULL
    cdef int verdict
    if not lamport_witness(&serf.query_clock, query.ltime):
        count_drop(s, DROP_LAMPORT_JUMP)
        return False
    if body.len > QUERY_BYTES_MAX:
        count_drop(s, DROP_QUERY_TOO_LARGE)
        return False
    verdict = dedup_check(&serf.queries, serf.query_clock, query.ltime, query.id, &moment)
    if verdict == DEDUP_NEW:
        serf.stats[SERF_QUERIES] += 1
    elif verdict == DEDUP_OLD:
        serf.stats[SERF_QUERIES_OLD] += 1
    elif verdict == DEDUP_SEEN:
        serf.stats[SERF_QUERIES_SEEN] += 1
    else:
        count_drop(s, DROP_MOMENT_FULL)
    return verdict == DEDUP_NEW


cdef void serf_handle_query(swim_t* s, slice_t message, bint own) noexcept nogil:
    """Handle a remote or local query. It is rebroadcast even if its filters exclude this node."""
    cdef slice_t body = slice_from(message, 1)
    cdef query_t query
    if decode_body(&QUERY, body, &query) != DROP_NONE:
        count_drop(s, DROP_DECODE)
    elif serf_accept_query(s, &query, body):
        if own or not query.flags & QUERY_NO_BROADCAST:
            serf_queue(s, QUEUE_QUERIES, message, 0)
        serf_filter_query(s, &query, body)


cdef void serf_handle_response(swim_t* s, slice_t message) noexcept nogil:
    cdef response_t response
    cdef slice_t body = slice_from(message, 1)
    if decode_body(&RESPONSE, body, &response) != DROP_NONE:
        count_drop(s, DROP_DECODE)
    elif response.from_.len > NAME_BYTES_MAX:
        count_drop(s, DROP_NAME)
    else:
        local_query_handle_response(s, &response, body)


cdef void serf_handle_relay(swim_t* s, slice_t message) noexcept nogil:
    """Relay a response to another member, unchanged; Serf §4."""
    cdef serf_t* serf = serf_of(s)
    cdef cursor_t c = cursor_of(slice_from(message, 1))
    cdef relay_t relay
    cdef dest_t dest
    cdef addr_t named, to
    if (message_decode(&RELAY, &c, &relay) != DROP_NONE
            or decode_body(&RELAY_DEST, relay.dest, &dest) != DROP_NONE):
        count_drop(s, DROP_DECODE)
        return
    if not 0 < dest.port <= UINT16_MAX or not addr_from(dest.ip, <uint16_t>dest.port, &named):
        count_drop(s, DROP_RELAY_FOREIGN)
        return
    to = addr_unmapped(&named)
    if not serf_has_address(&serf.table, &to):
        count_drop(s, DROP_RELAY_FOREIGN)
        return
    if cursor_left(&c) > QUERY_BYTES_MAX:
        count_drop(s, DROP_QUERY_TOO_LARGE)
        return
    if not tokens_take(&serf.relay_tokens_ns, s.now_ns, RELAYS_PER_SECOND):
        count_drop(s, DROP_RELAY_RATE)
        return
    serf.stats[SERF_RELAYED] += 1
    serf_send_bare(s, &to, cursor_rest(&c))


# -- outgoing queries

cdef int64_t serf_query_timeout_ns(swim_t* s) noexcept nogil:
    """How long a query waits by default; Serf §11.1."""
    return s.settings.gossip_interval_ns * retransmit_limit(
        serf_of(s).settings.query_timeout_mult, members_up(s))


cdef void serf_fill_query(swim_t* s, query_t* query) noexcept nogil:
    """Fill the fields of a query of this node that do not come from the caller."""
    cdef serf_t* serf = serf_of(s)
    query.ltime = serf.query_clock
    query.id = <uint32_t>(rng_u64(&s.rng) >> 33)
    while query.id == 0 or local_query_with_id(serf, query.id) != NULL:
        query.id = <uint32_t>(rng_u64(&s.rng) >> 33)
    query.addr = identity_addr(s.identity)
    query.port = s.identity.port
    query.source_node = identity_name(s.identity)
    if query.timeout_ns == 0:
        query.timeout_ns = serf_query_timeout_ns(s)


cdef void serf_send_query(swim_t* s, local_query_t* asked, slice_t message, const uint32_t* awaited,
                   uint32_t count, bint everybody, bint acks_answer) noexcept nogil:
    """Send a query of this node. The query can end during this call, which frees `asked`, so do not
    use that pointer afterward."""
    cdef uint32_t i
    cdef uint64_t ltime = asked.ltime
    asked.acks_answer = acks_answer
    if everybody:
        local_query_await_all(s, asked)
    for i in range(count):
        local_query_await(s, asked, awaited[i])
    serf_handle_query(s, message, True)
    asked = local_query_find(serf_of(s), ltime)
    if asked != NULL and asked.awaited == 0:
        local_query_end(s, asked, True)
