# coordinates.pxi: moves this node's coordinate with each answered probe, and puts it into its acks.

cdef void serf_announce_coordinate(swim_t* s) noexcept nogil:
    cdef uint8_t[PING_PAYLOAD_BYTES] bytes_
    cdef writer_t writer = writer_of(bytes_, PING_PAYLOAD_BYTES)
    coordinate_write(&writer, &serf_of(s).vivaldi.here)
    buffer_clear(&s.ack_payload)
    s.has_ack_payload = buffer_append_slice(&s.ack_payload, writer_slice(&writer))


cdef void serf_pinged(swim_t* s, slice_t name, slice_t payload, int64_t rtt_ns) noexcept nogil:
    cdef serf_t* serf = serf_of(s)
    cdef serf_member_t* member = serf_find(&serf.table, name)
    if member == NULL:
        return
    if member.measured == NULL:
        member.measured = <measured_t*>calloc(1, sizeof(measured_t))
    if member.measured != NULL and vivaldi_update(
            &serf.vivaldi, member.measured, payload, rtt_ns / 1e9, &serf.vivaldi_rng):
        serf_announce_coordinate(s)
