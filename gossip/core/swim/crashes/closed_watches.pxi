# closed_watches.pxi: remembers for a few seconds which members have closed a watch connection
# without a goodbye, and which machines have refused a datagram. connection_probe.pxi acts on both.

cdef inline int64_t evidence_lifetime_ns(const swim_t* s) noexcept nogil:
    return EVIDENCE_PROBES * s.settings.probe_interval_ns


cdef void schedule_connection_probe(swim_t* s) noexcept nogil:
    """The delay leaves time for a usual probe, which is enough after the crash of one process."""
    cdef int64_t delay_ns = s.settings.probe_timeout_ns // CONNECTION_PROBE_PART
    if s.crashes.timer < 0:
        s.crashes.timer = timers_arm(&s.timers, TIMER_CONNECTION_PROBE, 0, s.now_ns + delay_ns)


# --- members ------------------------------------------------------------------------------------

cdef closed_watch_t* closed_watch_of(swim_t* s, const addr_t* address) noexcept nogil:
    """Returns NULL unless the member at this address has lately closed a watch connection."""
    cdef closed_watch_t* closed
    cdef int i
    if s.now_ns >= s.crashes.closed_until_ns:
        return NULL
    for i in range(WATCHES):
        closed = &s.crashes.closed[i]
        if s.now_ns < closed.until_ns and addr_equal(&closed.address, address):
            return closed
    return NULL


cdef closed_watch_t* oldest_closed_watch(swim_t* s) noexcept nogil:
    cdef closed_watch_t* oldest = &s.crashes.closed[0]
    cdef int i
    for i in range(1, WATCHES):
        if s.crashes.closed[i].until_ns < oldest.until_ns:
            oldest = &s.crashes.closed[i]
    return oldest


cdef void record_closed_watch(swim_t* s, const member_t* row) noexcept nogil:
    cdef closed_watch_t* closed
    cdef addr_t address
    identity_addr_t(row.identity, &address)
    closed = closed_watch_of(s, &address)
    if closed == NULL:
        closed = oldest_closed_watch(s)
    closed.address = address
    closed.row = row.number
    closed.probes = 0
    closed.closed_ns = s.now_ns
    closed.due_ns = s.now_ns
    if s.crashes.has_sidecar:
        closed.due_ns += SIDECAR_RESTART_SECONDS * SECOND_NS
    closed.until_ns = closed.due_ns + evidence_lifetime_ns(s)
    s.crashes.closed_until_ns = closed.until_ns
    schedule_connection_probe(s)


cdef void forget_closed_watch(swim_t* s) noexcept nogil:
    """The probe's target has answered, so an earlier close was not the end of its process."""
    cdef closed_watch_t* closed = closed_watch_of(s, &s.probe.address)
    if closed != NULL and closed.closed_ns <= s.probe.sent_ns:
        closed.until_ns = 0


# --- machines -----------------------------------------------------------------------------------

cdef bint machine_refuses(const swim_t* s, const addr_t* address) noexcept nogil:
    cdef const refusing_machine_t* machine
    cdef int i
    for i in range(REFUSING_MACHINES_MAX):
        machine = &s.crashes.machines[i]
        if s.now_ns < machine.until_ns and addr_same_ip(&machine.address, address):
            return True
    return False


cdef bint is_on_refusing_machine(const swim_t* s, const member_t* row) noexcept nogil:
    cdef addr_t address
    identity_addr_t(row.identity, &address)
    return machine_refuses(s, &address)


cdef refusing_machine_t* machine_slot_for(swim_t* s, const addr_t* address) noexcept nogil:
    """Return the machine's previous slot, or else the oldest one."""
    cdef refusing_machine_t* oldest = &s.crashes.machines[0]
    cdef refusing_machine_t* machine
    cdef int i
    for i in range(REFUSING_MACHINES_MAX):
        machine = &s.crashes.machines[i]
        if addr_same_ip(&machine.address, address):
            return machine
        if machine.until_ns < oldest.until_ns:
            oldest = machine
    return oldest


cdef void record_refusing_machine(swim_t* s, const addr_t* address) noexcept nogil:
    cdef refusing_machine_t* machine
    if addr_same_ip(address, &s.address):
        return                             # Linux does not limit refusals within a machine
    machine = machine_slot_for(s, address)
    machine.address = address[0]
    machine.until_ns = s.now_ns + evidence_lifetime_ns(s)
    if s.now_ns < s.crashes.closed_until_ns:
        schedule_connection_probe(s)


cdef void record_crash_report(swim_t* s, const member_t* row) noexcept nogil:
    """The report of a crash shows that the member's machine has refused another node's datagram."""
    cdef addr_t address
    identity_addr_t(row.identity, &address)
    record_refusing_machine(s, &address)
