# repair.pxi: repairs the member table of a node that gossip has missed, without a push/pull.
#
# A claim is sent a fixed number of times, so it can miss a node. Each heartbeat therefore carries
# the digest of its sender's table (table.pxi). If the listener's digest differs, the listener sends
# a *compare* message with its sum of each bucket. The other node answers with ordinary claims about
# the members in the buckets that differ. Both need the capability `digests`.

cdef enum:
    COMPARE_HEAD_BYTES = 24            # size of a compare message without its name and sums
    REPAIR_PAUSE_NS = 1000000          # pause when an answer has used up its work budget


cdef inline int64_t repair_capacity(swim_t* s) noexcept nogil:
    """The payload capacity of a packet that is small enough for any path MTU."""
    return (min(s.settings.udp_buffer_size, PATH_BYTES) - COMPOUND_HEADER_BYTES
            - packet_overhead(&s.envelope, False))


# --- the node that asks -------------------------------------------------------------------------

cdef void send_compare(swim_t* s, const member_t* row) noexcept nogil:
    """Send a compare message, with the sum of each bucket of the member table. Fewer, larger
    buckets are used if the pool or the packet size is small."""
    cdef uint8_t[4 * DIGEST_BUCKETS] sums
    cdef uint8_t[CLAIM_BYTES_MAX] bytes
    cdef writer_t writer = writer_of(bytes, CLAIM_BYTES_MAX)
    cdef int64_t room = repair_capacity(s) - COMPARE_HEAD_BYTES - s.identity.name_len
    cdef uint32_t buckets = 1, i
    cdef compare_t compare
    cdef addr_t to
    while buckets < min(members_up(s), <uint32_t>DIGEST_BUCKETS) and 8 * buckets <= room:
        buckets *= 2
    for i in range(buckets):
        store_u32(&sums[4 * i], table_bucket_sum(&s.table, i, buckets))
    compare.from_ = identity_name(s.identity)
    compare.sums = slice_of(sums, 4 * buckets)
    message_encode(&COMPARE, &writer, &compare)
    identity_addr_t(row.identity, &to)
    send_directed(s, &to, &writer, False)
    s.repair.asked_ns = s.now_ns
    s.stats[STAT_REPAIRS_REQUESTED] += 1


cdef bint is_lasting(const swim_t* s, uint32_t difference) noexcept nogil:
    """Whether the last heartbeat of any watched member showed this same difference of digests. That
    indicates a missed claim: digests are sums, so the difference stays the same while both tables
    apply other claims."""
    cdef int at
    for at in range(WATCHED_MAX):
        if s.silence.sources[at].row != NONE and s.silence.sources[at].difference == difference:
            return True
    return False


cdef inline bint awaits_answer(const swim_t* s) noexcept nogil:
    return s.repair.asked_ns != 0 and s.now_ns - s.repair.asked_ns < s.settings.probe_timeout_ns


cdef void handle_digest(swim_t* s, source_t* source, uint32_t digest) noexcept nogil:
    """Compare tables if a heartbeat's digest differs from this node's.

    A new difference usually means that a claim is still on its way, so it starts a comparison only
    while gossip is backlogged. A lasting difference starts one too, but with exponential backoff,
    because it may be impossible to repair, as when `accept_member` refuses a name. The backoff is
    reset when the tables agree, or when an answer changes this node's table.
    """
    cdef uint32_t difference = digest - s.table.digest
    cdef bint due
    if difference == 0:
        source.repeats = 0
        due = False
    elif is_lasting(s, difference):
        source.repeats += 1
        due = source.repeats & (source.repeats - 1) == 0 or source.repeats % REPAIR_BACKOFF_MAX == 0
    else:
        due = (is_backlogged(s, QUEUE_MEMBERSHIP)
               and s.now_ns - s.repair.asked_ns >= s.settings.probe_interval_ns)
    source.difference = difference
    if due and member_can(row_at(s, source.row), CAN.digests):
        send_compare(s, row_at(s, source.row))


cdef inline bint is_repair_suspicion(swim_t* s, const claim_t* claim) noexcept nogil:
    return awaits_answer(s) and is_self(s, claim.from_)


cdef void handle_repair_suspicion(swim_t* s, const claim_t* claim) noexcept nogil:
    """Handle an answer's claim that a member has failed. It is no new evidence, so it confirms no
    suspicion. The claim is forwarded to the member: a live one refutes it, and the host of a
    crashed one refuses it, which starts a probe. A probe of each silent member would instead delay
    the regular probes."""
    cdef uint8_t[CLAIM_BYTES_MAX] bytes
    cdef writer_t writer = writer_of(bytes, CLAIM_BYTES_MAX)
    cdef uint32_t index = accused_row(s, claim)
    cdef addr_t to
    if index == NONE:
        return
    if row_at(s, index).state != STATE_SUSPECT:
        handle_suspect(s, claim)
    if row_at(s, index).state == STATE_SUSPECT:
        identity_addr_t(row_at(s, index).identity, &to)
        encode_suspect(&writer, claim)
        send_directed(s, &to, &writer, False)


# --- the node that answers ----------------------------------------------------------------------

cdef bint may_compare(swim_t* s, uint32_t index) noexcept nogil:
    """Whether this member takes part in repair, and the current packet came from its host. An
    answer is far larger than the request, so a stranger must not be able to cause one."""
    cdef addr_t address
    if index == NONE or index == s.self_row or not is_up(row_at(s, index)):
        return False
    identity_addr_t(row_at(s, index).identity, &address)
    return member_can(row_at(s, index), CAN.digests) and addr_same_ip(&address, &s.source)


cdef void handle_compare(swim_t* s, const compare_t* compare) noexcept nogil:
    """Begin to answer a compare message, unless an answer is in progress. The answer goes to the
    sender's address in the member table, so a forged request cannot direct it elsewhere."""
    cdef repair_t* repair = &s.repair
    cdef uint32_t index = find_row(s, compare.from_)
    cdef uint32_t buckets = compare.sums.len // 4, i
    cdef cursor_t sums = cursor_of(compare.sums)
    cdef uint64_t sum_ = 0
    if not 0 < buckets <= DIGEST_BUCKETS or compare.sums.len & (compare.sums.len - 1):
        count_drop(s, DROP_DECODE)
        return
    if (not may_compare(s, index) or repair.rows_left or just_woke(s)
            or not tokens_take(&repair.tokens_ns, s.now_ns, REPAIRS_PER_SECOND)):
        return
    for i in range(buckets):
        cursor_uint(&sums, 4, &sum_)
        repair.differs[i] = sum_ != table_bucket_sum(&s.table, i, buckets)
    repair.asker = index
    repair.buckets = buckets
    repair.rows_left = s.table.used
    repair.bytes_left = REPAIR_BYTES_MAX
    # An answer may be cut off at the byte limit, so start at a random row to cover all in time.
    repair.row = rng_below(&s.rng, s.table.used)
    s.stats[STAT_REPAIRS_ANSWERED] += 1
    continue_repair(s)


cdef bint write_repair_claim(swim_t* s, const member_t* row, writer_t* writer) noexcept nogil:
    """Write the claim that describes a member's state. Returns False if there is none to send.

    As in a push/pull, a failed member is reported only as suspect, with the receiver as the
    accuser, because this node may have been cut off from the member. A recent crash is the
    exception: it is reported as dead, as gossip would have done.
    """
    cdef alive_t alive
    cdef claim_t claim
    if row.state == STATE_ALIVE and not is_unverified(s, row):
        alive_of(row, &alive)
        encode_alive(writer, &alive)
    elif row.state == STATE_LEFT:
        write_gone(writer, identity_name(row.identity), row.incarnation)
    elif row.state == STATE_DEAD:
        claim = accusation_of(s, identity_name(row.identity), row.incarnation)
        if row.flags & MEMBER_ACCUSED and (s.now_ns - row.state_change_ns
                                           < REPAIR_CRASH_PROBES * s.settings.probe_interval_ns):
            claim.cause = CAUSE_CRASHED
            encode_dead(writer, &claim)
        else:
            claim.from_ = identity_name(row_at(s, s.repair.asker).identity)
            encode_suspect(writer, &claim)
    return writer_len(writer) > 0


cdef void flush_repair(swim_t* s) noexcept nogil:
    cdef addr_t to
    identity_addr_t(row_at(s, s.repair.asker).identity, &to)
    flush_pack(s, &to, False)
    pack_clear(s.pack)


cdef void continue_repair(swim_t* s) noexcept nogil:
    """Send the next claims of the answer, until the work budget is used up."""
    cdef repair_t* repair = &s.repair
    cdef uint8_t[CLAIM_BYTES_MAX] bytes
    cdef writer_t writer
    cdef const member_t* row
    if row_at(s, repair.asker).identity == NULL:
        repair.rows_left = 0
        return
    pack_clear(s.pack)
    while repair.rows_left and repair.bytes_left > 0 and s.work > 0:
        repair.rows_left -= 1
        repair.row = (repair.row + 1) % s.table.used
        s.work -= WORK_ROW
        row = row_at(s, repair.row)
        if row.identity == NULL or not repair.differs[row.identity.position % repair.buckets]:
            continue
        writer = writer_of(bytes, <uint32_t>max(repair_capacity(s) - COMPOUND_PART_BYTES, 0))
        if not write_repair_claim(s, row, &writer) or writer.full:
            continue
        if (<int64_t>(s.pack.bytes.len + writer_len(&writer))
                + COMPOUND_PART_BYTES * (s.pack.count + 1) > repair_capacity(s)):
            flush_repair(s)
        pack_message(s.pack, -1, writer_slice(&writer))
        repair.bytes_left -= writer_len(&writer)
    flush_repair(s)
    if not (repair.rows_left and repair.bytes_left > 0
            and timers_arm(&s.timers, TIMER_REPAIR, 0, s.now_ns + REPAIR_PAUSE_NS) >= 0):
        repair.rows_left = 0
