# sending.pxi: the outbound packet connections of a node with transport="tcp".
#
# To the core they behave like a datagram socket: a packet that cannot be sent is dropped, and a
# refused connection is reported like a refused datagram.

cdef int send_packet(void* table, const slot_t* packet, bint is_reply) noexcept nogil:
    """Implements `send_tcp_fn` (udp.pxd) for the node's endpoints. Any thread may call it."""
    cdef table_t* t = <table_t*>table
    cdef addr_t sender
    cdef bint is_accepted, is_up
    cdef int error = 0
    if t.forked or t.packets == NULL:
        return BY_UDP
    sender = swim_address(enter(t))
    is_accepted = is_reply or swim_accepts_tcp_packets(t.swim, &packet.peer)
    is_up = is_reply or swim_knows(t.swim, &packet.peer)
    lock_release(t.lock)
    if not is_accepted:
        return BY_UDP
    if packet.len > PACKET_BYTES_MAX:
        return EMSGSIZE
    pthread_mutex_lock(&t.packets.mutex)
    if not t.packets.closed:
        error = send_frame(t, &sender, packet, is_up, is_reply)
    pthread_mutex_unlock(&t.packets.mutex)
    return error


cdef int send_frame(table_t* t, const addr_t* sender, const slot_t* packet, bint is_up,
                    bint is_reply) noexcept nogil:
    cdef packet_connection_t* c = find_outbound(t, &packet.peer)
    cdef size_t size = HEADER_BYTES + packet.len
    cdef uint8_t* frame
    cdef bint seems_alive
    cdef int error = 0
    if c == NULL:
        seems_alive = is_reply or (is_up and find_failed_peer(t, &packet.peer) == NULL)
        c = dial_outbound(t, &packet.peer, seems_alive, &error)
    if c == NULL:
        return error
    if c.size + size > <size_t>t.limits.packets.unsent_bytes:
        return ENOBUFS
    frame = buffer_extend(c, size)
    if frame == NULL:
        return ENOMEM
    write_frame(frame, sender, packet)
    c.size += size
    c.used_ns = monotonic_ns()
    return flush_outbound(t, c)


cdef packet_connection_t* find_outbound(table_t* t, const addr_t* peer) noexcept nogil:
    cdef group_t* group = &t.packets.outbound
    cdef int i
    for i in range(group.used):
        if group.slots[i].peer.port == peer.port and address_equal(&group.slots[i].peer, peer):
            return &group.slots[i]
    return NULL


cdef addr_t* find_failed_peer(table_t* t, const addr_t* peer) noexcept nogil:
    cdef int i
    for i in range(FAILED_PEERS_MAX):
        if address_equal(&t.packets.failed_peers[i], peer):
            return &t.packets.failed_peers[i]
    return NULL


cdef void record_failed_peer(table_t* t, const addr_t* peer) noexcept nogil:
    if find_failed_peer(t, peer) == NULL:
        t.packets.failed_peers[t.packets.failures % FAILED_PEERS_MAX] = peer[0]
        t.packets.failures += 1


cdef void forget_failed_peer(table_t* t, const addr_t* peer) noexcept nogil:
    cdef addr_t* entry = find_failed_peer(t, peer)
    if entry != NULL:
        memset(entry, 0, sizeof(addr_t))


cdef packet_connection_t* dial_outbound(table_t* t, const addr_t* peer, bint seems_alive,
                                        int* error) noexcept nogil:
    """Returns a connection that the poller watches, or returns NULL and sets `error`.

    Without a free descriptor, it gives up a working connection only for a peer that `seems_alive`.
    After a failed dial, the application may take the descriptor for good.
    """
    cdef group_t* group = &t.packets.outbound
    cdef sockaddr_in6 name
    cdef socklen_t size = address_out(peer, False, &name)
    cdef packet_connection_t* c
    if group.counts[<int>OUTBOUND] >= t.limits.packets.connections_max:
        group_close(t, group, least_recent(group, OUTBOUND))
    c = open_outbound(t, name.sin6_family, error)
    if c == NULL and error[0] in (EMFILE, ENFILE) and seems_alive and close_idle_outbound(t):
        c = open_outbound(t, name.sin6_family, error)
    if c == NULL:
        return NULL
    c.peer = peer[0]
    if connect(c.fd, <void*>&name, size) != 0 and errno != EINPROGRESS and errno != EINTR:
        c.error = errno
    # Keep a refused connection for now: `check_outbound` detects the refusal later, when it is safe
    # to report it to the core.
    error[0] = group_watch(t, group, c, POLLIN) if c.error in (0, ECONNREFUSED) else c.error
    if error[0]:
        record_failed_peer(t, peer)
        group_close(t, group, c)
        return NULL
    return c


cdef packet_connection_t* open_outbound(table_t* t, int family, int* error) noexcept nogil:
    cdef packet_connection_t* c = NULL
    cdef int fd
    lock_forks()
    fd = gossip_stream_socket(family)
    error[0] = errno
    if fd >= 0:
        c = group_add(&t.packets.outbound, fd, OUTBOUND)
    unlock_forks()
    if c != NULL:
        set_options(t, fd)
        setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &t.limits.packets.unsent_bytes, sizeof(int))
        # Close the connection if TCP's acks stop: after an outage, a new connection works sooner
        # than an old one whose retransmissions have backed off.
        gossip_set_ack_timeout(fd, t.limits.packets.ack_timeout_ms)
    return c


cdef bint close_idle_outbound(table_t* t) noexcept nogil:
    """Closes the least recently used connection that has nothing to send, if there is one."""
    cdef packet_connection_t* c = least_recent(&t.packets.outbound, OUTBOUND, only_idle=True)
    if c != NULL:
        group_close(t, &t.packets.outbound, c)
    return c != NULL


cdef int flush_outbound(table_t* t, packet_connection_t* c) noexcept nogil:
    """Sends as much of the buffer as the kernel accepts. Returns 0, or an errno if it had to close
    the connection."""
    cdef ssize_t sent = send(c.fd, c.buffer, c.size, MSG_NOSIGNAL) if c.size else 0
    cdef int error
    if sent >= 0:
        buffer_consume(c, sent)
    elif errno != EAGAIN and errno != EINTR and not c.error:
        c.error = errno     # the poller reports the socket, and `check_outbound` closes it
    error = group_watch(t, &t.packets.outbound, c, POLLIN | (POLLOUT if c.size else 0))
    if error:
        group_close(t, &t.packets.outbound, c)
    return error


cdef bint is_refusal(table_t* t, const packet_connection_t* c, int error) noexcept nogil:
    """Whether `error` means that no process listens at the peer's port.

    A sidecar proxy accepts every connection, and closes it if the port behind it refuses. So a
    close before the greeting byte also counts, unless it comes so late that it may be a timeout.
    """
    if error == ECONNRESET or error == EPIPE:
        return not c.greeted and monotonic_ns() - c.opened_ns < t.limits.packets.refusal_ns
    return error == ECONNREFUSED


cdef bint check_outbound(table_t* t, packet_connection_t* c) noexcept nogil:
    """Serves a connection that the poller has reported. Returns whether it was refused."""
    cdef uint8_t[2] received
    cdef ssize_t count = recv(c.fd, received, sizeof(received), 0)
    cdef int error = c.error
    cdef bint refused
    if count == 1 and received[0] == FRAME_MARK and not c.greeted:
        c.greeted = True
        forget_failed_peer(t, &c.peer)
    elif count > 0:         # no greeting: the peer is alive, but does not accept TCP packets
        group_close(t, &t.packets.outbound, c)
        return False
    elif not error and (count == 0 or (errno != EAGAIN and errno != EINTR)):
        error = ECONNRESET if count == 0 else errno
    if not error:
        flush_outbound(t, c)
        return False
    refused = is_refusal(t, c, error)
    record_failed_peer(t, &c.peer)
    group_close(t, &t.packets.outbound, c)
    return refused


cdef void serve_outbound(table_t* t) noexcept nogil:
    cdef group_t* group = &t.packets.outbound
    cdef packet_connection_t* c
    cdef addr_t peer
    cdef int at = 0
    pthread_mutex_lock(&t.packets.mutex)
    while (c := next_ready(t, group, &at)) != NULL:
        peer = c.peer
        if check_outbound(t, c):
            pthread_mutex_unlock(&t.packets.mutex)
            swim_refused(enter(t), &peer, monotonic_ns(), t.out)
            leave(t)
            pthread_mutex_lock(&t.packets.mutex)
        if group.counts[<int>OUTBOUND] > t.limits.packets.outbound_kept:
            close_idle_outbound(t)
    pthread_mutex_unlock(&t.packets.mutex)


cdef void renew_outbound(table_t* t, const addr_t* peer) noexcept nogil:
    """Closes the packet connection to `peer`, so that the next packet opens a new one.

    Called when the peer has answered a TCP ping, although its ack did not arrive as a packet. The
    old connection may be stuck: a sidecar proxy acknowledges bytes even if it cannot forward them.
    """
    cdef packet_connection_t* c
    pthread_mutex_lock(&t.packets.mutex)
    c = find_outbound(t, peer)
    if c != NULL:
        group_close(t, &t.packets.outbound, c)
    pthread_mutex_unlock(&t.packets.mutex)
