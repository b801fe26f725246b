# user_messages.pxi: user messages between applications: one-way messages with a sender, and
# requests, whose response is sent on the same stream (docs/internals/protocol/deviations.md).

cdef enum UserStream:
    USER_STREAM_DONE                  # the stream is finished
    USER_STREAM_PENDING                  # the stream waits for the response to a request
    USER_STREAM_FULL                  # too many streams are waiting for responses
    USER_STREAM_UNREAD                # the event queue has no room for the message


cdef bint emit_message(swim_t* s, slice_t payload, uint32_t sender, session_t* session,
                       uint32_t question) noexcept nogil:
    """Emit a message event, unless the queue is full. `sender` is a row or NONE. `session` is NULL
    for a datagram."""
    cdef event_t event = event_of(EVENT_MESSAGE)
    event.fields.message.source = s.source if session == NULL else session.peer
    event.fields.message.reliable = session != NULL
    event.fields.message.question = question
    if sender != NONE:
        event.identity = row_at(s, sender).identity
    return events_push(&s.events, &event, payload)


cdef sender_t* user_sender(swim_t* s, slice_t payload, uint32_t wait_ms) noexcept nogil:
    """Create a sender that writes a user message to a stream. Returns NULL if out of memory."""
    cdef uint8_t[CLAIM_BYTES_MAX] bytes
    cdef writer_t writer = writer_of(bytes, CLAIM_BYTES_MAX)
    cdef user_header_t header
    cdef blob_t* message
    header.user_msg_len = payload.len
    header.sender = identity_name(s.identity)
    header.wait = wait_ms
    encode_user_header(&writer, &header)
    message = blob_new(writer_slice(&writer), payload)
    return NULL if message == NULL else sender_new(s, message)


cdef inline bint offer_message_to_layer(swim_t* s, slice_t payload) noexcept nogil:
    """Offer a user message to the upper layer, and return whether it was consumed."""
    return s.delegate != NULL and s.delegate.message(s, payload)


cdef void handle_packet_message(swim_t* s, slice_t payload) noexcept nogil:
    """Handle a user message from a datagram. It names no sender, so look up the source address."""
    if not offer_message_to_layer(s, payload):
        emit_message(s, payload, addrs_find(&s.places, &s.table, &s.source), NULL, 0)


cdef uint32_t count_pending_requests(swim_t* s) noexcept nogil:
    cdef uint32_t i, count = 0
    for i in range(<uint32_t>STREAMS_MAX):
        count += s.sessions[i] != NULL and s.sessions[i].stage == STAGE_AWAIT_RESPONSE
    return count


cdef void hold_request(swim_t* s, session_t* session, uint32_t wait_ms) noexcept nogil:
    """Keep the stream open until the application responds. Its buffers are freed, because the event
    has a copy of the request."""
    cdef int i
    session.stage = STAGE_AWAIT_RESPONSE
    for i in range(STREAM_LAYERS):
        bufpool_discard(s.large, &session.reader.buffers[i])
    within_budget(s, session, 0)
    wait_ms = min(wait_ms, <uint32_t>QUESTION_MS_MAX)
    set_peer_deadline(s, session, s.now_ns + wait_ms * MILLISECOND_NS)


cdef int offer_request_to_layer(swim_t* s, session_t* session) noexcept nogil:
    """Offer a request to the upper layer. Returns a `UserStream`, or -1 if it is not for that
    layer."""
    cdef buffer_t answer
    if s.delegate == NULL or s.delegate.asked == NULL:
        return -1
    buffer_init(&answer)
    if not s.delegate.asked(s, session.reader.user, &answer):
        return -1
    if answer.len:
        session.sender = user_sender(s, buffer_slice(&answer), 0)
        session.stage = STAGE_MAKE
    buffer_free(&answer)
    return USER_STREAM_DONE if session.sender == NULL else USER_STREAM_PENDING


cdef int handle_stream_message(swim_t* s, session_t* session) noexcept nogil:
    """Handle a user message from a stream. Returns a `UserStream`."""
    cdef stream_reader_t* reader = &session.reader
    cdef user_header_t header
    cdef uint32_t sender = NONE
    cdef int asked
    stream_user_header(reader, &header)
    s.source = session.peer
    if header.wait:
        asked = offer_request_to_layer(s, session)
        if asked >= 0:
            return asked
    if header.wait == 0 and reader.user.len == 0:
        return USER_STREAM_DONE                     # memberlist delivers no empty ones
    # Offer only one-way messages to the layer here. A request that names its handler begins with
    # the same byte as a record of replicated state, and would be mistaken for one.
    if header.wait == 0 and offer_message_to_layer(s, reader.user):
        return USER_STREAM_DONE
    if header.sender.len:
        sender = find_row(s, header.sender)
        if sender != NONE and not is_member(row_at(s, sender)):
            sender = NONE
    if header.wait and count_pending_requests(s) >= QUESTIONS_HELD_MAX:
        return USER_STREAM_FULL
    if not emit_message(s, reader.user, sender, session, session.stream if header.wait else 0):
        return USER_STREAM_UNREAD
    if header.wait == 0:
        return USER_STREAM_DONE
    hold_request(s, session, header.wait)
    return USER_STREAM_PENDING
