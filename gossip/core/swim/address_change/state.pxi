# state.pxi: the data structures for address changes and conflicts.

cdef struct conflict_check_t            # conflict.pxi
cdef struct announcements_t    # stale_peers.pxi

# A claim to a member's name from another address, which was checked recently.
cdef struct conflict_t:
    uint64_t key               # of the name and that address; 0: free
    int64_t until_ns           # until then the claim is ignored

cdef struct leave_t:
    uint64_t name_hash
    uint32_t incarnation
    int64_t at_ns              # when it arrived

cdef struct moves_t:
    addr_t[FORMER_PLACES] former    # addresses that this process advertised, newest first
    bint was_first             # after a name conflict: this node had the name before the other one
    conflict_check_t* doubts            # DOUBTS_MAX entries; allocated on first use
    announcements_t* announcing  # allocated on first use
    conflict_t* conflicts      # CONFLICTS_REMEMBERED entries; allocated on first use
    leave_t last_leave         # about any member, even if the merge rules ignored it
    int64_t correction_tokens_ns  # token bucket for corrections
    int64_t meeting_tokens_ns  # token bucket for the push/pulls of handle_moved_pinger
