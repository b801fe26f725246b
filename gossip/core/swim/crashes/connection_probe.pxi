# connection_probe.pxi: finds crashed processes on a machine that has stopped refusing datagrams.
#
# Linux refuses six datagrams of one IP address in a row, and then one a second. That is too few if
# several processes end together. Refused connections have no such limit, so in a *connection probe*
# the helpers dial the target too, and no datagram needs to be refused. Two facts replace it:
#
# * The member has just closed a watch connection. A stopped process, a full backlog and a firewall
#   leave that connection open, or reset it.
# * The member's machine has just refused some datagram. A proxy that restarts closes connections
#   too, but refuses no datagram.

cdef bint needs_connection_probe(swim_t* s, const closed_watch_t* closed) noexcept nogil:
    cdef const member_t* row
    cdef addr_t address
    if s.now_ns >= closed.until_ns or closed.probes == CONNECTION_PROBES_MAX:
        return False
    row = row_at(s, closed.row)
    if row.identity == NULL or not may_have_crashed(row):
        return False
    if row.flags // MEMBER_UDP_FAILURE:
        return False                       # its datagrams were blocked before
    identity_addr_t(row.identity, &address)
    return addr_equal(&address, &closed.address) and machine_refuses(s, &address)


cdef closed_watch_t* next_closed_watch(swim_t* s) noexcept nogil:
    """The entry whose connection probe is due first; NULL if no entry needs one."""
    cdef closed_watch_t* first = NULL
    cdef closed_watch_t* closed
    cdef int i
    for i in range(WATCHES):
        closed = &s.crashes.closed[i]
        if needs_connection_probe(s, closed) and (first == NULL or closed.due_ns < first.due_ns):
            first = closed
    return first


cdef bint may_replace_probe(swim_t* s) noexcept nogil:
    """Whether a connection probe may start now. A usual probe of a member on a refusing machine
    gives way, because it would wait until its deadline for refusals that do not come."""
    if s.probe.phase == PROBE_IDLE:
        return True
    if s.probe.by_connection:              # a request or a nack may have been lost
        return s.now_ns >= s.crashes.replace_ns
    return machine_refuses(s, &s.probe.address)


cdef bint may_help_by_connection(void* context, const member_t* row, uint32_t index) noexcept nogil:
    """Leaves out the members on refusing machines: they may have crashed without a refusal."""
    cdef swim_t* s = <swim_t*>context
    if not is_alive_peer(s, row, index) or row.flags & MEMBER_SILENT:
        return False
    return member_can(row, CAN.connection_probes) and not is_on_refusing_machine(s, row)


cdef void start_connection_probe(swim_t* s, const closed_watch_t* closed) noexcept nogil:
    cdef probe_t* probe = &s.probe
    cdef uint32_t[INDIRECT_CHECKS_MAX] helpers
    cdef uint32_t count = table_random(&s.table, &s.rng, helpers_wanted(s), may_help_by_connection,
                                       s, helpers)
    cdef uint8_t refusals = 0
    if count == 0 and not sidecar_may_refuse(s, row_at(s, closed.row)):
        return                             # a usual probe can do as much
    if probe.phase != PROBE_IDLE and probe.row == closed.row:
        refusals = probe.refusals & REFUSED_DATAGRAM
    probe_abandon(s)
    probe_member(s, closed.row)
    probe.extra = True
    probe.by_connection = True
    probe.refusals = refusals
    # Each try gets twice as long as the one before, in case the network is slow.
    s.crashes.replace_ns = s.now_ns + (s.settings.probe_timeout_ns << closed.probes) // 4
    schedule_ping_retry(s)
    if count:
        memcpy(probe.helper_rows, helpers, count * sizeof(uint32_t))
        ask_helpers(s, count)


cdef void connection_probe_tick(swim_t* s) noexcept nogil:
    cdef closed_watch_t* closed = next_closed_watch(s)
    s.crashes.timer = -1
    if closed == NULL or s.retires or s.settings.disable_tcp_pings:
        return
    schedule_connection_probe(s)
    if s.now_ns < closed.due_ns or s.blocked or not may_replace_probe(s):
        return
    closed.probes += 1
    closed.due_ns = s.now_ns               # the other entries go before a second try
    start_connection_probe(s, closed)
