# invariants.pxi: consistency checks of the record store, for the simulator and the fuzz driver.

cdef const char* records_check_invariants(const records_t* self) noexcept nogil:
    """Describe the first inconsistency, or return NULL. Reads all records."""
    cdef uint64_t[STATE_BUCKETS] sums
    cdef uint64_t root = 0, index = 0, mark
    cdef size_t bytes = 0, unknown = 0, waiting = 0
    cdef uint32_t count = 0, shown = 0, listed = 0, unconfirmed = 0, bucket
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
    return NULL
