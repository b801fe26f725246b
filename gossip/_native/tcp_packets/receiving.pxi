# receiving.pxi: the inbound packet connections. Every node accepts them, whatever its transport.
#
# A new connection has the role FROM_STRANGER. It becomes FROM_MEMBER when it delivers a valid
# packet whose sender is a member. Each role has its own limit, and a connection over the limit
# replaces only a connection of the same role. A member's connection that is replaced becomes
# DRAINING, because packets may be on their way.

cdef enum:
    READ_AHEAD_BYTES = 4096     # how much is read beyond the end of the current frame


cdef void adopt_stream(table_t* t, connection_t* stream) noexcept nogil:
    """Turns a stream whose first byte is FRAME_MARK into a packet connection, or closes it if its
    port takes no packets. The core forgets the stream."""
    swim_stream_given_away(enter(t), stream.stream, monotonic_ns(), t.out)
    leave(t)
    if stream.takes_packets and allocate_packets(t):
        adopt(t, stream)
    else:
        slot_free(t, stream)


cdef void adopt(table_t* t, connection_t* stream) noexcept nogil:
    """Moves an accepted socket from the stream table to the inbound group, as FROM_STRANGER."""
    cdef group_t* group = &t.packets.inbound
    cdef packet_connection_t* c
    if group.counts[<int>FROM_STRANGER] >= t.limits.packets.strangers_max:
        group_close(t, group, least_recent(group, FROM_STRANGER))
    lock_forks()
    c = group_add(group, stream.fd, FROM_STRANGER)
    unlock_forks()
    slot_free(t, stream, False)
    if group_watch(t, group, c, POLLIN) != 0 or not receive_frames(t, c):
        group_close(t, group, c)


cdef void serve_inbound(table_t* t) noexcept nogil:
    cdef group_t* group = &t.packets.inbound
    cdef packet_connection_t* c
    cdef int at = 0
    while (c := next_ready(t, group, &at)) != NULL:
        if not receive_frames(t, c):
            group_close(t, group, c)


cdef bint receive_frames(table_t* t, packet_connection_t* c) noexcept nogil:
    """Reads once, and delivers the complete frames. Returns False if the connection must end."""
    cdef slot_t packet
    cdef size_t wanted = parse_frame(c.buffer, c.size, &packet) - c.size + READ_AHEAD_BYTES
    cdef uint8_t* end = buffer_extend(c, wanted)
    cdef ssize_t count = 0 if end == NULL else 1
    if count == 1 and not c.greeted:
        count = recv(c.fd, end, 1, MSG_PEEK)
        # A refused stream must stay unread, so that the close resets it. Otherwise its sender would
        # take the close as the confirmation of a message.
        if count == 1 and end[0] != FRAME_MARK:
            return False
    if count == 1:
        count = recv(c.fd, end, wanted, 0)
    if count == 0 or (count < 0 and errno != EAGAIN and errno != EINTR):
        return False
    c.size += max(count, 0)
    if c.size and c.buffer[0] == FRAME_MARK and not c.greeted:
        c.greeted = True
        send(c.fd, c.buffer, 1, MSG_NOSIGNAL)
    return deliver_frames(t, c)


cdef bint deliver_frames(table_t* t, packet_connection_t* c) noexcept nogil:
    """Passes the buffer's complete frames to the core. Returns False if a frame is malformed."""
    cdef slot_t packet
    cdef size_t done = 0
    cdef ssize_t length = parse_frame(c.buffer, c.size, &packet)
    while length != MALFORMED and done + length <= c.size:
        if (<Endpoint>t.endpoint).deliver(&packet):
            on_valid_packet(t, c, &packet.peer)
        done += length
        length = parse_frame(c.buffer + done, c.size - done, &packet)
    buffer_consume(c, done)
    return length != MALFORMED


cdef void change_role(group_t* group, packet_connection_t* c, uint8_t role) noexcept nogil:
    group.counts[c.role] -= 1
    group.counts[role] += 1
    c.role = role
    c.used_ns = monotonic_ns()


cdef void drain_inbound(table_t* t, packet_connection_t* c) noexcept nogil:
    """Tells the sender to close a connection, and goes on reading it until then."""
    cdef group_t* group = &t.packets.inbound
    cdef packet_connection_t* oldest
    if group.counts[<int>DRAINING] == DRAINING_MAX:
        oldest = least_recent(group, DRAINING)
        receive_frames(t, oldest)
        group_close(t, group, oldest)
    shutdown(c.fd, SHUT_WR)
    change_role(group, c, DRAINING)


cdef void on_valid_packet(table_t* t, packet_connection_t* c, const addr_t* sender) noexcept nogil:
    cdef group_t* group = &t.packets.inbound
    cdef bint is_member
    if c.role == FROM_STRANGER:
        is_member = swim_knows(enter(t), sender)
        lock_release(t.lock)
        if not is_member:
            return
        if group.counts[<int>FROM_MEMBER] >= t.limits.packets.connections_max:
            drain_inbound(t, least_recent(group, FROM_MEMBER))
        change_role(group, c, FROM_MEMBER)
    elif c.role == FROM_MEMBER:
        c.used_ns = monotonic_ns()


cdef int64_t expire_inbound(table_t* t, uint8_t role, int64_t now) noexcept nogil:
    """Closes the connections that have had this role for `stranger_ns`. Returns the time at which
    the next one expires."""
    cdef group_t* group = &t.packets.inbound
    cdef packet_connection_t* oldest
    cdef int64_t deadline
    while group.counts[role]:
        oldest = least_recent(group, role)
        deadline = oldest.used_ns + t.limits.packets.stranger_ns
        if deadline > now:
            return deadline
        group_close(t, group, oldest)
    return INT64_MAX
