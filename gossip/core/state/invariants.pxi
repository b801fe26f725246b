# invariants.pxi: consistency checks of the record store, for the simulator and the fuzz driver.

cdef const char* keys_check_invariants(const record_t* top, const record_t** last,
                                       uint32_t* count) noexcept nogil:
    """Visit a subtree in order. `last` is the record that was visited before."""
    cdef const char* fault
    cdef record_t summary
    cdef int side
    if top == NULL:
        return NULL
    fault = keys_check_invariants(top.children[0], last, count)
    if fault != NULL:
        return fault
    if last[0] != NULL and not sorts_after(
            top, last[0].shared, record_key(last[0]), last[0].index):
        return b"the key tree is out of order"
    for side in range(2):
        if top.children[side] != NULL and top.children[side].rank > top.rank:
            return b"a record in the key tree outranks its parent"
    summary = top[0]
    keys_summarize(&summary)
    if summary.latest != top.latest or summary.has_value != top.has_value:
        return b"a summary in the key tree is wrong"
    if top.index == 0:
        return b"the key tree has a hidden record"
    last[0] = top
    count[0] += 1
    return keys_check_invariants(top.children[1], last, count)


cdef const char* records_check_invariants(const records_t* self) noexcept nogil:
    """Describe the first inconsistency, or return NULL. Reads all records."""
    cdef uint64_t[STATE_BUCKETS] sums
    cdef uint64_t root = 0, index = 0, mark
    cdef size_t bytes = 0, unknown = 0, waiting = 0
    cdef uint32_t count = 0, shown = 0, listed = 0, unconfirmed = 0, in_tree = 0, bucket
    cdef const char* fault
    cdef const entry_t* entry
    cdef const record_t* record = self.oldest
    cdef const owner_t* owner = self.unknown
    memset(sums, 0, sizeof(sums))
    for bucket in range(self.map.buckets):
        entry = map_head(&self.map, bucket)[0]
        while entry != NULL:
            record = <const record_t*>entry
            if record.owner.standing == STANDING_UP and not record.quiet:
                mark = record_checksum(entry.hash, record.stamp)
                sums[entry.hash % STATE_BUCKETS] += mark
                root += mark
            elif record.owner.standing == STANDING_UNKNOWN:
                unknown += record_bytes(record)
            if record.owner.name_len and stamp_above(record.owner.floor, record.stamp):
                return b"a record lies below the floor of its owner"
            if record.kind == RECORD_VALUE and record.key_len and (
                    (record.index != 0) == (record.owner.standing == STANDING_UNKNOWN)):
                return b"a record has the wrong visibility"
            bytes += record_bytes(record)
            shown += record.index != 0
            unconfirmed += record.unconfirmed
            count += 1
            entry = entry.next
    record = self.oldest
    while record != NULL:
        if record.index <= index:
            return b"the change log is out of order"
        index = record.index
        listed += 1
        record = record.newer
    while owner != NULL:
        if owner.standing != STANDING_UNKNOWN or owner.count == 0:
            return b"the list of unknown owners has a known or empty owner"
        waiting += owner.bytes
        owner = owner.next
    if waiting != unknown:
        return b"an owner is missing from the list of unknown owners"
    if root != self.root or memcmp(sums, self.sums, sizeof(sums)) != 0:
        return b"the checksums are wrong"
    if count != self.count or bytes != self.bytes or unknown != self.unknown_bytes:
        return b"the counts are wrong"
    if unconfirmed != self.unconfirmed:
        return b"the count of unconfirmed records is wrong"
    if listed != shown + self.gone_count or index > self.index:
        return b"the change log has other records than the map"
    record = NULL
    fault = keys_check_invariants(self.keys, &record, &in_tree)
    if fault == NULL and in_tree != listed:
        return b"the key tree has other records than the change log"
    return fault
