# push_pull.pxi: encodes the whole member table for a peer, and merges a peer's table; protocol
# §10.3, §11.2.
#
# Both are incremental, with a work budget per call, so that a large table does not block the node.
# Rows can change between calls: each row is written, and each entry merged, as it is at that
# moment.

cdef enum:
    MERGE_OK = 0
    MERGE_MORE = 1
    MERGE_INCOMPATIBLE = 2

cdef enum:
    SENDER_HEADROOM = 320  # headroom before the body: label, encryption and compress headers
    ROWS_AHEAD = 8               # how many rows ahead identities are prefetched

# An outgoing stream message. It is built incrementally, then passed to the driver in pieces.
cdef struct sender_t:
    uint32_t row                 # the next one to write
    uint32_t entries             # still to be written
    bint table                   # a push/pull: a head and entries come first
    bint head_written
    bint join
    bint packs                   # compress with LZW, unless that makes it longer
    blob_t* tail                 # what follows the entries: user state, or a whole message
    user_state_writer_t state    # used instead of `tail` when an upper layer writes the state
    uint32_t tail_at
    buffer_t plain               # the uncompressed bytes of the current step
    uint64_t plain_bytes         # the uncompressed size so far
    buffer_t out                 # SENDER_HEADROOM, then the body
    uint32_t out_at              # bytes before this offset were passed to the driver
    bint sealing                 # only encryption remains to be done
    crypt_t pass_
    packer_t packer
    lzw_t lzw


# --- writing ------------------------------------------------------------------------------------

cdef sender_t* sender_new(swim_t* s, blob_t* tail) noexcept nogil:
    """Create a sender that takes ownership of `tail`. Returns NULL if out of memory."""
    cdef sender_t* o = <sender_t*>malloc(sizeof(sender_t))
    if o == NULL:
        blob_release(tail)
        return NULL
    memset(o, 0, sizeof(sender_t) - sizeof(lzw_t))
    o.head_written = True
    o.packs = s.envelope.compression
    o.state.done = True
    o.tail = tail
    return o


cdef sender_t* push_pull_sender(swim_t* s, bint join) noexcept nogil:
    """A sender for the whole table and the user state."""
    cdef sender_t* o = sender_new(s, blob_retain(s.local_state) if s.delegate == NULL else NULL)
    if o != NULL:
        o.table = True
        o.head_written = False
        o.state.done = s.delegate == NULL
        o.join = join
    return o


cdef void sender_free(swim_t* s, sender_t* o) noexcept nogil:
    if o != NULL:
        blob_release(o.tail)
        bufpool_discard(s.large, &o.state.head)
        bufpool_discard(s.large, &o.state.body)
        bufpool_discard(s.large, &o.state.scratch)
        crypt_free(&o.pass_)
        buffer_free(&o.plain)
        bufpool_discard(s.large, &o.out)
        free(o)


cdef inline uint32_t tail_bytes(const sender_t* o) noexcept nogil:
    return blob_slice(o.tail).len + <uint32_t>(o.state.head.len + o.state.body.len)


cdef slice_t tail_piece(const sender_t* o) noexcept nogil:
    """The next contiguous bytes after the entries; empty at the end."""
    cdef uint32_t at = o.tail_at
    if o.tail != NULL:
        return slice_from(blob_slice(o.tail), at)
    if at < o.state.head.len:
        return slice_from(buffer_slice(&o.state.head), at)
    return slice_from(buffer_slice(&o.state.body), at - <uint32_t>o.state.head.len)


cdef bint write_head(swim_t* s, sender_t* o) noexcept nogil:
    cdef uint8_t[CLAIM_BYTES_MAX] bytes
    cdef writer_t writer = writer_of(bytes, CLAIM_BYTES_MAX)
    cdef push_pull_header_t header
    o.entries = s.table.order_count
    header.nodes = o.entries
    header.user_state_len = tail_bytes(o)
    header.join = o.join
    encode_push_pull_header(&writer, &header)
    o.head_written = True
    return buffer_append_slice(&o.plain, writer_slice(&writer))


cdef member_t* next_row(swim_t* s, sender_t* o) noexcept nogil:
    """Return the next member to write. The header has already announced the number of entries, so
    if rows were removed since then, this node's own entry is repeated to fill the gap. The
    duplicate does no harm."""
    cdef member_t* row
    while o.row < s.table.used:
        row = row_at(s, o.row)
        o.row += 1
        if row.identity != NULL and is_member(row):
            return row
    return row_at(s, s.self_row)


cdef void encode_member(swim_t* s, const member_t* row, writer_t* writer) noexcept nogil:
    """Write one member as a push/pull entry. An unverified member (see isolation.pxi) is written as
    suspect at incarnation 0. That is older than any real incarnation, so every reader ignores the
    entry."""
    cdef push_node_t node
    node.name = identity_name(row.identity)
    node.addr = identity_addr(row.identity)
    node.port = row.identity.port
    node.meta = identity_meta(row.identity)
    node.incarnation = row.incarnation
    node.state = row.state
    node.vsn = slice_of(row.identity.vsn, VSN_BYTES)
    node.run = known_generation(row)
    node.can = known_capabilities(row)
    if is_unverified(s, row):
        node.state = STATE_SUSPECT
        node.incarnation = 0
    encode_push_node(writer, &node)


cdef bint write_entry(swim_t* s, sender_t* o) noexcept nogil:
    cdef writer_t writer
    if not buffer_reserve(&o.plain, CLAIM_BYTES_MAX):
        return False
    writer = writer_of(buffer_end(&o.plain), CLAIM_BYTES_MAX)
    encode_member(s, next_row(s, o), &writer)
    o.plain.len += writer_len(&writer)
    o.entries -= 1
    s.work -= WORK_ENTRY
    return True


cdef inline int64_t packing_work(const sender_t* o) noexcept nogil:
    """The work of compressing the bytes of this step; 0 if they are not compressed."""
    return <int64_t>o.plain.len // PLAIN_PER_WORK if o.packs else 0


cdef bint write_some(swim_t* s, sender_t* o) noexcept nogil:
    """Write the next bytes of the message into `plain`, as many as the work budget can compress."""
    cdef slice_t piece
    buffer_clear(&o.plain)
    if not o.state.done:
        return s.delegate.make_state(s, &o.state)
    if not o.head_written and not write_head(s, o):
        return False
    while o.entries and s.work > packing_work(o):
        if not write_entry(s, o):
            return False
    if o.entries == 0:
        piece = slice_head(tail_piece(o), STREAM_PIECE_BYTES)
        if not buffer_append_slice(&o.plain, piece):
            return False
        o.tail_at += piece.len
        s.work -= <int64_t>piece.len // COPIED_PER_WORK
    s.work -= packing_work(o)
    return True


cdef inline bint sender_done(const sender_t* o) noexcept nogil:
    return o.head_written and o.entries == 0 and o.tail_at == tail_bytes(o)


cdef bint sender_begin(swim_t* s, sender_t* o) noexcept nogil:
    cdef writer_t w
    if not buffer_reserve(&o.out, SENDER_HEADROOM + STREAM_PIECE_BYTES):
        return False
    o.out.len = SENDER_HEADROOM
    if o.packs:
        w = writer_of(buffer_end(&o.out), o.out.cap - o.out.len)
        lzw_begin(&o.packer, &w, &o.lzw, UINT32_MAX)
        o.out.len += writer_len(&w)
    return True


cdef void sender_unpack(sender_t* o) noexcept nogil:
    """Restart the message without compression, because LZW made it longer. Random bytes grow by 40
    %, which could exceed the size limit of an encrypted stream. Readers accept both forms."""
    o.packs = False
    o.head_written = not o.table
    o.row = 0
    o.tail_at = 0
    o.plain_bytes = 0
    buffer_clear(&o.out)


cdef bint sender_close(swim_t* s, sender_t* o) noexcept nogil:
    """Write the compression and encryption headers in front of the body, and set `out_at` to the
    start of the outermost one."""
    cdef uint8_t[64] bytes
    cdef writer_t w
    cdef slice_t head
    cdef uint32_t start = SENDER_HEADROOM
    if o.packs:
        w = writer_of(bytes, 64)
        encode_compress_head(&w, <uint32_t>o.out.len - SENDER_HEADROOM)
        head = writer_slice(&w)
        start -= head.len
        memcpy(&o.out.data[start], head.ptr, head.len)
    if envelope_seals(&s.envelope):
        start -= STREAM_SEAL_HEAD + SEAL_HEAD
        if not stream_seal_begin(&s.envelope, &o.out, start):
            return False
        o.sealing = True
    o.out_at = start
    return True


cdef bint sender_seal(swim_t* s, sender_t* o, bint label, bint* made) noexcept nogil:
    """Encrypt the next part, if there is a key. At the end, prepend the label."""
    cdef uint32_t start = o.out_at
    cdef int result = PASS_DONE
    if o.sealing:
        result = stream_seal_on(&s.envelope, &o.out, start, &o.pass_, &s.work)
    made[0] = result == PASS_DONE
    if made[0] and label and s.envelope.label_len:
        start -= label_overhead(&s.envelope)
        o.out.data[start] = MSG_LABEL
        o.out.data[start + 1] = s.envelope.label_len
        memcpy(&o.out.data[start + 2], s.envelope.label, s.envelope.label_len)
        o.out_at = start
    return result != PASS_FAILED


cdef bint sender_make(swim_t* s, sender_t* o, bint label, bint* made) noexcept nogil:
    """Build the next part of the message. Returns False if memory or nonces ran out, or if the
    message is too long for any receiver."""
    cdef writer_t w
    made[0] = False
    if o.sealing:
        return sender_seal(s, o, label, made)
    if o.out.len == 0 and not sender_begin(s, o):
        return False
    if not write_some(s, o):
        return False
    bufpool_prepare(s.large, &o.out, o.plain.len)
    o.plain_bytes += o.plain.len
    if not o.packs:
        if not buffer_append_slice(&o.out, buffer_slice(&o.plain)):
            return False
    else:
        if not buffer_reserve(&o.out, lzw_bound(o.plain.len)):
            return False
        w = writer_of(buffer_end(&o.out), o.out.cap - o.out.len)
        lzw_more(&o.packer, buffer_slice(&o.plain), &w)
        if sender_done(o):
            lzw_finish(&o.packer, &w)
        o.out.len += writer_len(&w)
        if sender_done(o) and o.out.len - SENDER_HEADROOM >= o.plain_bytes:
            sender_unpack(o)
            return True
    return not sender_done(o) or (sender_close(s, o) and sender_seal(s, o, label, made))


# --- versions -----------------------------------------------------------------------------------

# The state of merging a received table: first the versions are checked, then the entries are
# merged.
cdef struct receiver_t:
    versions_t versions          # of both tables; the stream reader collects the peer's
    uint32_t row
    bint join                    # the push/pull's join flag
    bint newcomer                # this node knew no members when the stream began
    bint ours_seen
    void* reading                # the upper layer's parser for the user state


cdef void collect_local_versions(swim_t* s, receiver_t* i, const versions_t* theirs) noexcept nogil:
    """Add the versions of the local members to the summary of the peer's members, within the work
    budget. Entries of the peer that lack six valid version bytes are left out of that summary, and
    are not merged. In memberlist, one such member would make every push/pull of its pool fail."""
    cdef member_t* row
    if i.row == 0:
        i.versions = theirs[0]
    while s.work > 0:
        if i.row >= s.table.used:
            i.ours_seen = True
            return
        row = row_at(s, i.row)           # in memory order, because the probe order is random
        prefetch(row_at(s, min(i.row + ROWS_AHEAD, s.table.used - 1)).identity)
        i.row += 1
        if row.identity != NULL and is_member(row):
            versions_add(&i.versions, row.identity.vsn, row.state == STATE_ALIVE)
        s.work -= WORK_ROW


# --- skipping known entries ---------------------------------------------------------------------

cdef inline bint is_entry_known(swim_t* s, const push_node_t* node,
                                  const member_t* row) noexcept nogil:
    """Whether the entry adds nothing about a known member: no higher incarnation, and the same
    address. No rule of claim_rules.pxi acts on such an entry, even if the row changes before the
    merge.
    """
    return (row.number != s.self_row and is_member(row) and node.port == row.identity.port
            and is_old_news(relation_of(node.incarnation, row.incarnation),
                            says_more(row, node.run, node.can))
            and node.meta.len <= META_BYTES_MAX and node.vsn.len == VSN_BYTES
            and memcmp(node.vsn.ptr, row.identity.vsn, VSN_BYTES) == 0
            and slice_equal(node.addr, identity_addr(row.identity)))


cdef void filter_push_entries(void* ctx, const push_node_t* nodes, uint32_t count,
                    uint8_t* keep) noexcept nogil:
    """The stream reader's `select_fn`: mark the entries that need to be merged. In a stable pool,
    no entry does.

    The lookup is split into several loops. Each prefetches, for all entries, the memory that the
    next loop reads, so that the cache misses overlap.
    """
    cdef swim_t* s = <swim_t*>ctx
    cdef uint64_t[NODES_AT_ONCE] hashes
    cdef uint32_t i, row
    for i in range(count):
        hashes[i] = table_hash(&s.table, nodes[i].name)
        map_prefetch(&s.table.names, hashes[i])
    for i in range(count):
        map_prefetch_first(&s.table.names, hashes[i])
    for i in range(count):
        table_prefetch(&s.table, hashes[i])
    for i in range(count):
        if nodes[i].state == STATE_ALIVE:
            row = table_find(&s.table, nodes[i].name, hashes[i])
            keep[i] = row == NONE or not is_entry_known(s, &nodes[i], row_at(s, row))
            if not keep[i]:
                mark_verified(s, row_at(s, row))


# --- merge --------------------------------------------------------------------------------------

cdef void merge_node(swim_t* s, const push_node_t* node) noexcept nogil:
    """Merge one entry of a push/pull, by handling it as an alive, suspect or dead claim. An entry
    that marks a member as dead counts only as a suspicion, so that the member can still refute it.
    """
    cdef alive_t alive
    cdef claim_t claim
    memset(&alive, 0, sizeof(alive))
    alive.incarnation = node.incarnation
    alive.node = node.name
    alive.addr = node.addr
    alive.port = node.port if node.port else s.bind_port
    alive.meta = node.meta
    alive.vsn = node.vsn
    alive.run = node.run
    alive.can = node.can
    if is_self(s, node.name) and handle_own_entry(s, &alive, <uint8_t>node.state):
        return
    if node.state == STATE_ALIVE:
        handle_alive(s, &alive)
        return
    if node.state == STATE_LEFT:
        claim = leave_of(node.name, node.incarnation)
        handle_dead(s, &claim, 0)
    elif node.state == STATE_SUSPECT or node.state == STATE_DEAD:
        claim = accusation_of(s, node.name, node.incarnation)
        handle_suspect(s, &claim)


cdef int merge_user_state(swim_t* s, receiver_t* i, stream_reader_t* reader) noexcept nogil:
    """Pass the user state, which follows the entries, to the layer above or to the user."""
    cdef bint join = i.join or reader.header.join
    cdef event_t event = event_of(EVENT_STATE)
    if reader.user.len == 0:
        return MERGE_OK
    if s.delegate == NULL:
        event.fields.state.join = reader.header.join
        events_push(&s.events, &event, reader.user)
        return MERGE_OK
    return MERGE_OK if s.delegate.merge_state(s, reader.user, join, &i.reading) else MERGE_MORE


cdef int merge_some(swim_t* s, receiver_t* i, stream_reader_t* reader) noexcept nogil:
    """Merge the next part of a received table. If the versions do not fit, nothing of it is
    merged."""
    cdef push_node_t node
    if not i.ours_seen:
        collect_local_versions(s, i, &reader.versions)
        if i.ours_seen and not versions_agree(&i.versions):
            s.stats[STAT_PUSH_PULLS_REFUSED] += 1
            return MERGE_INCOMPATIBLE
        return MERGE_MORE
    s.from_packet = False
    while s.work > 0:
        if stream_next_node(reader, &node) != 1:
            return merge_user_state(s, i, reader)
        merge_node(s, &node)
        s.work -= WORK_ROW
    return MERGE_MORE
