# backoff.pxi: tracks members that are or recently were silent, and backs off after false positives.
#
# A lost host cannot be distinguished from a briefly stalled one. So a member that responds again
# after a silence gets a *strike*, which doubles the timeout of the next inquiry about it (see
# confirm.pxi).
#
# An *alarm* doubles the timeout for all members. A node counts an alarm when it had to ask helpers
# about a member that turned out to be fine, because the node itself may be the slow one. It also
# counts one when many members recover at once, because that pool is overloaded, and more verdicts
# would only add to the load. In such a pool, announcements and heartbeats are reduced too.

cdef enum:
    STRIKE_SECONDS = 600               # one strike expires after this time
    ALARM_PROBES = 10                  # one alarm expires after this many probe intervals
    TURN_PROBES = 10                   # probe intervals for which an old update may be in flight

# The pings of inquiries and sweeps, and those to silent members, have their own ranges of sequence
# numbers, so that a late ack can be recognized.
cdef enum:
    SEQUENCE_RETRY = 0x800000          # a flag of an inquiry's later pings; see inquiry_ping
    SEQUENCE_INQUIRY = 0x53000000
    SEQUENCE_SILENT = 0x54000000
    SEQUENCE_SWEEP = 0x55000000


cdef void silence_init(silence_t* silence, uint32_t run) noexcept nogil:
    """Initialize the silence state, which must already be zeroed."""
    cdef int i
    for i in range(WATCHED_MAX):
        silence.sources[i].row = NONE
        silence.sources[i].timer = -1
    silence.pulse_timer = -1
    silence.ask_timer = -1
    silence.news_timer = -1
    silence.sequence = run             # so that heartbeats for an earlier process do not match
    map_init(&silence.names)


cdef void silence_free(silence_t* silence, identities_t* identities) noexcept nogil:
    cdef silence_entry_t* case
    while silence.cases != NULL:
        case = silence.cases
        silence.cases = case.next
        identity_release(identities, case.flaps.member)
        free(case)
    map_free(&silence.names)


cdef inline bint is_silent(const member_t* row) noexcept nogil:
    return row.flags & MEMBER_SILENT != 0


cdef bint others_support_silence(const swim_t* s) noexcept nogil:
    """Whether any other member has the capability `silence`. This avoids a long and futile random
    search in a large pool."""
    return members_up(s) - count_incapable(&s.table, CAN.silence) > 1


cdef inline bint entry_is_silent(const silence_entry_t* case) noexcept nogil:
    return case.turn & 1


cdef silence_entry_t* silence_entry_find(swim_t* s, const member_t* row) noexcept nogil:
    cdef entry_t* entry = map_first(&s.silence.names, row.entry.hash)
    while entry != NULL and entry.hash != row.entry.hash:
        entry = entry.next
    return <silence_entry_t*>entry


cdef silence_entry_t* silence_entry_of(swim_t* s, const member_t* row) noexcept nogil:
    """Find or create the member's silence entry. Returns NULL if there are too many entries. Such a
    member is not marked as silent, but can still fail in the usual way."""
    cdef silence_t* silence = &s.silence
    cdef silence_entry_t* case = silence_entry_find(s, row)
    if case != NULL or silence.names.count == SILENCE_CASES_MAX or not map_reserve(&silence.names):
        return case
    case = <silence_entry_t*>calloc(1, sizeof(silence_entry_t))
    if case != NULL:
        case.entry.hash = row.entry.hash
        map_put(&silence.names, &case.entry)
        case.next = silence.cases
        silence.cases = case
    return case


cdef inline uint8_t unforgiven(uint8_t count, int64_t passed_ns, int64_t each_ns) noexcept nogil:
    return count - <uint8_t>min(<int64_t>count, max(passed_ns, 0) // each_ns)


cdef uint8_t strikes_of(const swim_t* s, const silence_entry_t* case) noexcept nogil:
    if case == NULL:
        return 0
    return unforgiven(case.strikes, s.now_ns - case.struck_ns, STRIKE_SECONDS * SECOND_NS)


cdef uint8_t alarms_of(const swim_t* s) noexcept nogil:
    return unforgiven(s.silence.alarms, s.now_ns - s.silence.alarmed_ns,
                      ALARM_PROBES * s.settings.probe_interval_ns)


cdef void false_alarm(swim_t* s) noexcept nogil:
    """Count an alarm, at most one per probe interval, because simultaneous ones share a cause."""
    if s.now_ns - s.silence.alarmed_ns >= s.settings.probe_interval_ns:
        s.silence.alarms = min(alarms_of(s) + 1, ALARMS_MAX)
        s.silence.alarmed_ns = s.now_ns


cdef void count_recovery(swim_t* s) noexcept nogil:
    """A member has ended its silence, or refuted a suspicion. Suspicions count too, because they go
    on in an overloaded pool when the alarms already prevent all silences."""
    if not tokens_take(&s.silence.recovery_tokens_ns, s.now_ns, RECOVERIES_PER_SECOND):
        s.silence.overloaded_until_ns = s.now_ns + ALARM_PROBES * s.settings.probe_interval_ns
        false_alarm(s)


cdef inline bint is_pool_overloaded(const swim_t* s) noexcept nogil:
    return s.now_ns < s.silence.overloaded_until_ns


cdef void silence_entries_expire(swim_t* s) noexcept nogil:
    """Drop the entries of members that are not silent and have no strikes or score left. Some time
    after a silence ends, its turn counter is reset to 0, the value that a newly joined node starts
    with."""
    cdef silence_entry_t** link = &s.silence.cases
    cdef silence_entry_t* case
    while link[0] != NULL:
        case = link[0]
        s.work -= 1
        if (not entry_is_silent(case)
                and s.now_ns - case.turned_ns > TURN_PROBES * s.settings.probe_interval_ns):
            case.turn = 0
        if case.turn or case.flaps.score or strikes_of(s, case):
            link = &case.next
        else:
            link[0] = case.next
            map_drop(&s.silence.names, &case.entry)
            free(case)
