# state.pxi: what a node remembers to find silent members.
#
# A silent member answers nobody just now. This verdict comes early and is soft: the member stays in
# the pool, and its first answer ends the silence. Failure is the late and hard verdict. It follows
# memberlist's rules, and neither verdict changes the other.
#
#   a pulse is late (pulses.pxi) -> inquiry.pxi, with helping.pxi -> verdicts.pxi -> news.pxi

# A member from which this node expects pulses.
cdef struct source_t:
    uint32_t row               # NONE: this place is free
    uint32_t sequence          # of the ping that asked for them
    int64_t lag_ns             # how late its answers were lately
    int64_t promised_ns        # when its next pulse is due; INT64_MAX: it has promised none
    int32_t timer              # starts an inquiry

# A member that gets pulses from this node.
cdef struct listener_t:
    addr_t address
    uint32_t sequence
    uint8_t left

# The search for an answer of one member.
cdef struct inquiry_t:
    uint32_t sequence          # 0: this place is free
    uint32_t row
    int64_t sent_ns            # of the first ping
    int64_t span_ns            # from the second ping to the verdict
    int32_t timer
    uint8_t step
    uint8_t delays             # steps that came late
    uint8_t rounds             # spent waiting for nacks
    uint8_t asked
    uint8_t nackers
    uint32_t[INQUIRY_ASKED_MAX] helpers
    uint64_t[SILENCE_CONFIRMATIONS] nacked_by

# A member that is silent, or was lately.
cdef struct case_t:
    entry_t entry              # by the hash of its name
    case_t* next
    uint32_t row               # valid while it is silent
    uint32_t incarnation       # at which it fell silent
    uint32_t turn              # orders the news: odd while it is silent
    int64_t turned_ns
    int64_t asked_ns           # when this node last pinged it
    int64_t pause_ns           # between two such pings
    uint8_t strikes            # silences that it ended with an answer
    int64_t struck_ns

cdef struct silence_t:
    source_t[WATCHED_MAX] sources
    listener_t[LISTENERS_MAX] listeners
    uint32_t listener_count
    uint32_t listener_turn
    int32_t pulse_timer
    inquiry_t[INQUIRIES_MAX] inquiries
    uint32_t sequence
    int64_t lag_ns             # of the acks to probes
    uint8_t alarms             # inquiries for which this node troubled others in vain
    int64_t alarmed_ns
    int64_t ended_tokens_ns    # budget of silences that may end without an alarm, as time
    map_t names
    case_t* cases
    uint32_t count             # of silent members
    int32_t ask_timer
    bint missed                # this node was silent itself, and may have missed news
    # News that waits for the next burst.
    uint8_t[PATH_BYTES] news
    uint16_t[SILENCE_NEWS_MAX] lengths
    uint32_t[SILENCE_NEWS_MAX] subjects    # the row that each message is about
    uint32_t news_count
    uint32_t news_bytes
    int32_t news_timer
    int64_t told_ns            # of the last burst
    int64_t rested_ns          # when the reserve of bursts is full again
