# sidecars.pxi: notices sidecar proxies between the machines. A sidecar that restarts closes and
# refuses connections, although the process behind it runs.

cdef bint came_through_sidecar(swim_t* s, const addr_t* source,
                               const member_t* sender) noexcept nogil:
    """Whether a connection from a member on another machine has a local source address."""
    cdef addr_t address
    identity_addr_t(sender.identity, &address)
    if addr_is_loopback(&address) or addr_is_loopback(&s.address) or is_on_this_machine(s, sender):
        return False
    return addr_is_loopback(source) or addr_same_ip(source, &s.address)


cdef inline void set_proxied(swim_t* s, watch_t* watch, bint proxied) noexcept nogil:
    watch.proxied = proxied
    if proxied:
        s.crashes.has_sidecar = True


cdef const member_t* remote_end_of(swim_t* s, const watch_t* watch) noexcept nogil:
    """The member at the other end; NULL unless the connection is open and leaves this machine."""
    cdef uint32_t index = find_row(s, identity_name(watch.member)) if watch.held else NONE
    if index == NONE or is_on_this_machine(s, row_at(s, index)):
        return NULL
    return row_at(s, index)


cdef bint watches_are_direct(swim_t* s) noexcept nogil:
    """Whether watch connections with other machines are open, and none passes a sidecar."""
    cdef bint found = False
    cdef int i
    for i in range(WATCHES):
        if remote_end_of(s, &s.crashes.watches[i]) == NULL:
            continue
        if s.crashes.watches[i].proxied:
            return False
        found = True
    return found


cdef bint sidecar_may_refuse(const swim_t* s, const member_t* row) noexcept nogil:
    """Whether packets to this member pass through sidecars. A sidecar that restarts then refuses
    everything, as after a crash, so only the delayed connection probe counts."""
    return (s.crashes.has_sidecar and s.can & CAN.sends_tcp_packets != 0
            and member_can(row, CAN.accepts_tcp_packets) and not is_on_this_machine(s, row))
