# streams.pxi: streams as Python dictionaries.
#
# For tests, benchmarks, and decoding captured streams. It uses the node's own parser.

RESULT_NAMES = {STREAM_MORE: "more", STREAM_READY: "ready", STREAM_FAILED: "failed"}


cdef list nodes_of(stream_reader_t* r):
    """All nodes of a completely parsed push/pull."""
    cdef push_node_t node
    cdef list out = []
    r.kept_next = 0
    while stream_next_node(r, &node) == 1:
        out.append(body_of(&PUSH_NODE, &node))
    r.kept_next = 0
    return out


cdef dict stream_dict(stream_reader_t* r):
    """The parsed message, in the format of the golden vectors."""
    cdef user_header_t user
    cdef dict out = {
        "label": text_of(envelope_label(r.envelope)) if r.labelled else None,
        "encryption": None,
        "compressed": r.compressed,
    }
    if r.seal.present:
        out["encryption"] = seal_dict(&r.seal) | {"length": r.seal.length}
    if r.compressed:
        out["compressed_len"] = r.compressed_len
    if r.phase == PHASE_FAILED:
        out["error"] = (<const char*>r.error).decode()
    if r.phase != PHASE_READY:
        return out
    out["type"] = r.type
    out["type_name"] = TYPE_NAMES[r.type]
    if r.type == MSG_PUSH_PULL:
        out["header"] = body_of(&PUSH_PULL_HEADER, &r.header)
        out["nodes"] = nodes_of(r)
        out["user_state"] = {"$hex": slice_bytes(r.user).hex()}
    elif r.type == MSG_USER:
        stream_user_header(r, &user)
        out["header"] = body_of(&USER_HEADER, &user)
        out["user_msg"] = {"$hex": slice_bytes(r.user).hex()}
    else:
        map_message(out, message_of(r.type), r.body)
    return out


@cython.final
cdef class StreamReader:
    """Reads one request, or with `reply` one reply, of at most `limit` bytes (0: 40 MiB)."""
    cdef stream_reader_t* reader
    cdef Envelope envelope

    def __cinit__(self, Envelope envelope not None, *, bint reply=False, uint32_t limit=0):
        self.envelope = envelope
        self.reader = <stream_reader_t*>malloc(sizeof(stream_reader_t))
        if self.reader == NULL:
            raise MemoryError
        stream_reader_init(self.reader, &envelope.envelope, not reply, limit)

    def __dealloc__(self):
        if self.reader != NULL:
            stream_reader_free(self.reader)
            free(self.reader)

    def feed(self, bytes data not None):
        """Parses received bytes. Returns "more", "ready" or "failed"."""
        return RESULT_NAMES[stream_feed(
            self.reader, <const uint8_t*>PyBytes_AsString(data), <size_t>len(data))]

    def end(self):
        """Signals EOF. Returns "ready" or "failed"."""
        return RESULT_NAMES[stream_end(self.reader)]

    def decoded(self):
        """The message parsed so far, in the format of the golden vectors' `decoded`."""
        return stream_dict(self.reader)

    @property
    def reply_error(self):
        """After a failure: the text to answer with, or None to close without a reply."""
        if self.reader.phase == PHASE_FAILED and self.reader.reply_error:
            return (<const char*>self.reader.error).decode()
        return None


def encode_stream(Envelope envelope not None, bytes message not None, *, bint reply=False):
    """Encodes a message for a stream. Only a request starts with the label header.

    Raises ValueError if the message is empty, too long, or cannot be encrypted.
    """
    cdef buffer_t out
    cdef slice_t plain = view_of(message)
    buffer_init(&out)
    try:
        if not (reply or stream_label(&envelope.envelope, &out)):
            raise MemoryError
        if not stream_seal(&envelope.envelope, envelope.opened, plain, &out):
            raise ValueError("the message is empty, too long, or cannot be sealed")
        return slice_bytes(buffer_slice(&out))
    finally:
        buffer_free(&out)
