# merge_rules.pxi: the merge rules for a received record. A pure decision table: the first matching
# rule gives the verdict.

cdef enum RecordVerdict:
    RECORD_OLD                      # known already, or replaced by a newer one
    RECORD_DEFEND                   # under our name, from a previous generation or a second node
    RECORD_AHEAD                    # its stamp is too far in the future
    RECORD_FULL
    RECORD_TAKE

cdef struct record_facts_t:
    bint shared                     # a shared record, which every node may write
    bint ahead                      # its stamp is too far ahead of this node's clock
    bint late                       # more than a day old: if it was pushed, it is a replay
    bint asked                      # fetched by anti-entropy, not pushed
    bint expired                    # a tombstone past its retention time
    bint own                        # this node is the owner
    bint below                      # its stamp is below the floor of its owner, so it is deleted
    bint newer                      # newer than the version that this node has; True if it has none
    bint room


cdef int judge_record(const record_facts_t* q) noexcept nogil:
    if q.ahead:
        return RECORD_AHEAD
    if q.shared and (q.expired or (q.late and not q.asked)):
        return RECORD_OLD
    if q.below or not q.newer:
        return RECORD_OLD
    if q.own:
        return RECORD_DEFEND
    if not q.room:
        return RECORD_FULL
    return RECORD_TAKE
