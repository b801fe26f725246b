# record_layout.pxi: a record and its owner in memory.
#
# Each node owns records that only it writes. A record with an empty key is a *floor*: it deletes
# all records of its owner that have a lower stamp. A deletion is stored as a tombstone record until
# a floor rises above it. *Shared* records may be written by every node. Their owner has no name and
# no floor, and their tombstones expire after some time.

cdef enum Standing:                 # an owner's status, as this node sees it
    STANDING_UNKNOWN  # not a member yet: its records are stored for a while, but hidden
    STANDING_UP
    STANDING_FAILED

cdef enum RecordKind:
    RECORD_VALUE
    RECORD_DELETED
    RECORD_GONE                     # removed, but still in the change log for watchers

cdef enum:
    RECORD_COST = 128               # per-record overhead counted against the limits

cdef struct record_t:
    entry_t entry                   # in the map; the hash is the record's id
    owner_t* owner
    record_t* next                  # of the same owner; for RECORD_GONE: the next removed one
    record_t* before
    record_t* newer                 # in the change log, if the record is visible
    record_t* older
    stamp_t stamp
    uint64_t index                  # of its last change on this node; 0: hidden
    # A search of the key tree reads only what follows, which is close to the key.
    uint64_t latest                 # the highest index in its subtree
    record_t* children[2]           # in the key tree, which has the records of the change log
    uint32_t rank                   # random; no child has a higher one
    uint32_t value_len
    uint16_t key_len
    uint8_t kind
    uint8_t awaited                 # too long for a packet, and no peer has fetched it yet
    uint8_t unconfirmed             # shared, written here, and no peer is known to have it
    uint8_t quiet                   # a tombstone that peers may have dropped; not in the checksums
    uint8_t has_value               # whether its subtree has a RECORD_VALUE
    uint8_t shared                  # whether its owner has no name
    # Key and value follow.

cdef struct owner_t:
    entry_t entry                   # in the map of owners
    record_t* first
    owner_t* next                   # in the list of unknown owners with records, oldest first
    owner_t* before
    identity_t* identity            # of the member, while it is up: a reference
    stamp_t floor
    uint32_t place                  # index in the list of peers, or NONE
    uint64_t ring                   # position on the hash ring; see next_on_ring
    uint32_t count                  # of its records
    uint32_t deleted                # of these, deletions
    uint32_t refs                   # records that point here, removed ones included
    size_t bytes
    int64_t since_ns                # when its first record arrived while it was unknown
    int64_t wall_ns                 # its wall clock when `now_ns` was 0
    int64_t started_ns              # when its process began; INT64_MAX if its clock is wrong
    uint8_t has_clock               # its last beacon carried `wall_ns` and `started_ns`
    uint8_t step_vote               # a `StepVote`, if `has_clock`; see clock_steps.pxi
    uint8_t standing
    uint8_t sync_rank               # its priority in the initial sync; see initial_sync.pxi
    uint8_t name_len
    # The name follows.


cdef inline slice_t record_key(const record_t* record) noexcept nogil:
    return slice_of(<const uint8_t*>record + sizeof(record_t), record.key_len)


cdef inline slice_t record_value(const record_t* record) noexcept nogil:
    """The value: nil for a deletion, an empty slice for an empty value."""
    cdef slice_t value = slice_of(<const uint8_t*>record + sizeof(record_t) + record.key_len,
                                  record.value_len)
    return value if record.kind == RECORD_VALUE else slice_nil()


cdef inline slice_t owner_name(const owner_t* owner) noexcept nogil:
    return slice_of(<const uint8_t*>owner + sizeof(owner_t), owner.name_len)
