# talk.pxi: messages between applications: those with a sender, and questions, which are answered on
# the stream that brought them (docs/protocol/deviations.md).

cdef enum Talk:
    TALK_OVER                  # the stream is finished
    TALK_HELD                  # the stream waits for the answer to a question
    TALK_FULL                  # too many streams wait for that


cdef void tell_message(swim_t* s, slice_t payload, uint32_t sender, session_t* session,
                       uint32_t question) noexcept nogil:
    """sender: a row, or NONE. session: the stream that it came by; NULL: a packet."""
    cdef event_t event = event_of(EVENT_MESSAGE)
    event.fields.message.source = s.source if session == NULL else session.peer
    event.fields.message.reliable = session != NULL
    event.fields.message.question = question
    if sender != NONE:
        event.identity = row_at(s, sender).identity
    events_push(&s.events, &event, payload)


cdef sender_t* user_sender(swim_t* s, slice_t payload, uint32_t wait_ms) noexcept nogil:
    """Writes a user message of ours to a stream; NULL without memory."""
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


cdef inline bint is_layers(swim_t* s, slice_t payload) noexcept nogil:
    """Whether a user message was for the layer above, which has taken it."""
    return s.delegate != NULL and s.delegate.message(s, payload)


cdef void take_packet_message(swim_t* s, slice_t payload) noexcept nogil:
    """A user message of a packet: it names no sender, but comes from a member's address."""
    if not is_layers(s, payload):
        tell_message(s, payload, places_find(&s.places, &s.table, &s.source), NULL, 0)


cdef uint32_t questions_held(swim_t* s) noexcept nogil:
    cdef uint32_t i, count = 0
    for i in range(STREAMS_MAX):
        count += s.sessions[i] != NULL and s.sessions[i].stage == STAGE_ASKED
    return count


cdef void hold_question(swim_t* s, session_t* session, uint32_t wait_ms) noexcept nogil:
    """Keep the stream open until the application answers. Its memory is freed, because the event
    has a copy of the question."""
    cdef int i
    session.stage = STAGE_ASKED
    for i in range(STREAM_LAYERS):
        large_discard(s.large, &session.reader.buffers[i])
    within_budget(s, session, 0)
    wait_ms = min(wait_ms, <uint32_t>QUESTION_MS_MAX)
    give_time(s, session, s.now_ns + wait_ms * MILLISECOND_NS)


cdef int ask_layer(swim_t* s, session_t* session) noexcept nogil:
    """Let the layer above answer a question, if it is for that layer: `Talk`; -1 if it is not."""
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
    return TALK_OVER if session.sender == NULL else TALK_HELD


cdef int take_stream_message(swim_t* s, session_t* session) noexcept nogil:
    """A user message of a stream: `Talk`."""
    cdef stream_reader_t* reader = &session.reader
    cdef user_header_t header
    cdef uint32_t sender = NONE
    cdef int asked
    stream_user_header(reader, &header)
    s.source = session.peer
    if header.wait:
        asked = ask_layer(s, session)
        if asked >= 0:
            return asked
    if header.wait == 0 and reader.user.len == 0:
        return TALK_OVER                     # memberlist delivers no empty ones
    # A question with a name begins with the same byte as a record of replicated state.
    if header.wait == 0 and is_layers(s, reader.user):
        return TALK_OVER
    if header.sender.len:
        sender = find_row(s, header.sender)
        if sender != NONE and not is_member(row_at(s, sender)):
            sender = NONE
    if header.wait == 0:
        tell_message(s, reader.user, sender, session, 0)
        return TALK_OVER
    if questions_held(s) >= QUESTIONS_HELD_MAX:
        return TALK_FULL
    tell_message(s, reader.user, sender, session, session.stream)
    hold_question(s, session, header.wait)
    return TALK_HELD
