# state.pxi: the data structures of silence detection.
#
# A member is *silent* if it currently responds to no other member. This verdict is early and soft:
# the member stays in the pool, and its first response ends the silence. Failure is the late and
# hard verdict. It follows memberlist's rules, and only a sweep makes a silent member suspect.
#
#   a late heartbeat (heartbeats.pxi) -> confirm.pxi, with inquiry_relay.pxi
#   -> verdicts.pxi -> announce.pxi

# A member from which this node expects heartbeats.
cdef struct source_t:
    uint32_t row               # NONE: this slot is free
    uint32_t sequence          # of the ping that requested the heartbeats
    int64_t lag_ns             # recent latency of its responses
    int64_t promised_ns        # when its next heartbeat is due; INT64_MAX: none is announced
    int32_t timer              # starts an inquiry
    uint32_t difference        # of its digest from this node's, at its last heartbeat; repair.pxi
    uint32_t repeats           # heartbeats with a lasting difference since the backoff was reset

# A member that gets heartbeats from this node.
cdef struct listener_t:
    addr_t address
    uint32_t sequence
    uint8_t left
    bint wants_digest          # it has the capability `digests`

# A running check of whether one member is silent; see confirm.pxi.
cdef struct inquiry_t:
    uint32_t sequence          # 0: this slot is free
    uint32_t row
    int64_t sent_ns            # of the first ping
    int64_t span_ns            # from the second ping to the verdict
    int32_t timer
    uint8_t step
    uint8_t delays             # steps that came late
    uint8_t rounds             # extra rounds spent waiting for nacks
    uint8_t asked
    uint8_t nackers
    uint32_t[INQUIRY_ASKED_MAX] helpers
    uint64_t[SILENCE_CONFIRMATIONS] nacked_by

# The recent trouble of a member; see damping.pxi. All zero if it had none.
cdef struct flaps_t:
    identity_t* member         # a reference, because the score outlasts the row of a failed member
    bint unstable
    bint loses_pings           # a node has reported lost pings since the score was last 0
    int64_t score
    int64_t noise              # how much of `silence_t.noise` this member has caused
    # About the most recent point:
    int64_t counted_ns
    uint32_t run               # the member's generation
    uint32_t accuser           # the row of the single accuser; NONE if helpers confirmed it

# Sums over the flaps of several members.
cdef struct flaps_sum_t:
    uint32_t count
    int64_t score, noise

# A member that is silent, or recently was silent or in other trouble.
cdef struct silence_entry_t:
    entry_t entry              # by the hash of its name
    silence_entry_t* next
    uint32_t row               # valid while it is silent
    uint32_t incarnation       # at which it fell silent
    uint32_t turn              # a version that orders the updates: odd while the member is silent
    int64_t turned_ns
    int64_t asked_ns           # when this node last pinged it
    int64_t pause_ns           # between two such pings
    uint8_t strikes            # how many of its silences ended with a response
    int64_t struck_ns
    flaps_t flaps

cdef enum sweep_phase_t:
    SWEEP_IDLE
    SWEEP_PINGING              # pings all members, once in each round
    SWEEP_INQUIRING            # asks the survivors about the members that did not answer

# The search for survivors; see sweep.pxi. All zero if none is running.
cdef struct sweep_t:
    sweep_phase_t phase
    uint32_t count             # number of entries in `rows`
    uint32_t round             # the current round of pings, counted from 1
    uint32_t survivors, answered   # members that answered in the first round, and in this one
    uint32_t next              # position of the next member to inquire about
    uint32_t[SWEEP_MAX] rows   # those that answered come first

cdef struct silence_t:
    source_t[WATCHED_MAX] sources
    listener_t[LISTENERS_MAX] listeners
    uint32_t listener_count
    uint32_t listener_turn
    int32_t pulse_timer
    inquiry_t[INQUIRIES_MAX] inquiries
    uint32_t sequence
    int64_t lag_ns             # recent latency of the acks to probes
    uint8_t alarms             # recent false alarms; see backoff.pxi
    int64_t alarmed_ns
    int64_t recovery_tokens_ns     # token bucket of recoveries that cause no alarm
    int64_t overloaded_until_ns    # that bucket ran out shortly before
    map_t names
    silence_entry_t* cases
    uint32_t count             # of silent members
    int32_t ask_timer
    bint missed                # this node was silent itself, and may have missed updates
    int64_t scores             # the sum of all scores of flap damping, at the last tick
    flaps_sum_t worst          # sums over the members with a high score, at the last tick
    uint32_t scored            # number of members with a flap score, including failed members
    uint32_t unstable          # number of those that are unstable
    int64_t settled_ns         # until then, a returned member may spread its stale suspicions
    uint32_t missed_row        # the member whose heartbeat or ack this node missed last
    int64_t noise              # a point for each change of `missed_row`; decays like a score
    # Updates queued for the next burst.
    uint8_t[PATH_BYTES] news
    uint16_t[SILENCE_NEWS_MAX] lengths
    uint32_t[SILENCE_NEWS_MAX] subjects    # the row that each message is about
    uint32_t news_count
    uint32_t news_bytes
    int32_t news_timer
    int64_t told_ns            # of the last burst
    int64_t rested_ns          # when the budget of bursts is full again
    sweep_t sweep
