# construct.pxi: construction and destruction of a Swim: settings, arguments, batches. config.py and
# node_config.py declare the public settings.

# Cython converts a struct to a dict, which gives the names of the settings in field order.
cdef settings_t _NO_SETTINGS
cdef tuple _SETTINGS = tuple(<object>_NO_SETTINGS)
assert len(_SETTINGS) * sizeof(int64_t) == sizeof(settings_t)

# Only the simulator changes these, to repeat published experiments:
#
# suspicion_k: confirmations that reduce a suspicion to its minimum; -1: suspicion_mult - 2.
# buddy_system: whether a ping to a suspect carries the suspicion.
# nack_percent: when a helper sends its nack, in percent of the probe timeout.
# scale_probe: whether the health score also stretches that timeout, and the pause between probes.
# notice_stalls: whether a node detects that its process has stalled, or that acks come late.
# watches: whether members detect crashes through idle connections.
# ask_claimed: whether a node checks both addresses of an address conflict.
# last_call: whether a suspect gets reminders, and a final ping before it is marked as failed.
cdef dict _TUNABLES = {
    "suspicion_k": -1, "buddy_system": 1, "nack_percent": 100, "scale_probe": 0,
    "notice_stalls": 1, "watches": 1, "ask_claimed": 1, "last_call": 1,
}


cdef void read_numbers(int64_t* fields, tuple names, object values) except *:
    """Fills a struct of numbers by name; a missing or unknown name is an error."""
    cdef int i
    unknown = set(values) - set(names)
    missing = set(names) - set(values)
    if unknown or missing:
        raise ValueError(f"settings: unknown {sorted(unknown)}, missing {sorted(missing)}")
    for i in range(len(names)):
        fields[i] = values[names[i]]


cdef void read_settings(settings_t* settings, object values) except *:
    read_numbers(<int64_t*>settings, _SETTINGS, {**_TUNABLES, **values})
    settings.flap_damping &= settings.silence_timeout_ns != 0
    if settings.max_members > MEMBERS_MAX:
        raise ValueError(f"max_members: {settings.max_members}, at most {MEMBERS_MAX} fit")
    if not 256 <= settings.udp_buffer_size <= BROADCAST_BYTES_MAX:
        raise ValueError(f"udp_buffer_size: {settings.udp_buffer_size}, not within 256 to "
                         f"{BROADCAST_BYTES_MAX}")
    if not PROTOCOL_VERSION_MIN <= settings.protocol_version <= PROTOCOL_VERSION_MAX:
        raise ValueError(f"protocol_version: {settings.protocol_version}, not within "
                         f"{PROTOCOL_VERSION_MIN} to {PROTOCOL_VERSION_MAX}")
    if settings.probe_interval_ns <= 0 or settings.probe_timeout_ns <= 0:
        raise ValueError("probe_interval_ns and probe_timeout_ns: must be above 0")
    if not 1 <= settings.nack_percent <= 100:
        raise ValueError(f"nack_percent: {settings.nack_percent}, not within 1 to 100")
    if not -1 <= settings.suspicion_k <= SUSPICION_CONFIRMATIONS_MAX:
        raise ValueError(f"suspicion_k: {settings.suspicion_k}, not within -1 to "
                         f"{SUSPICION_CONFIRMATIONS_MAX}")


cdef int fill_ring(aead_t* keys, list ciphers) except -1:
    """Fills `keys`, an array of KEYS_MAX, from the keyring's ciphers. Returns their number."""
    cdef int count = 0
    if len(ciphers) > KEYS_MAX:
        raise ValueError(f"keys: {len(ciphers)}, at most {KEYS_MAX} fit")
    for cipher in ciphers:
        keys[count] = aead_of(cipher)
        count += 1
    return count


cdef addr_t address_of(bytes ip, port) except *:
    cdef addr_t addr
    if not addr_from(view_of(ip), port, &addr):
        raise ValueError(f"an IP address has 4 or 16 bytes, not {len(ip)}")
    return addr


cdef int fill_slot(slot_t* slot, uint8_t* arena, bytes data) except -1:
    """Copies a datagram into a slot. A sanitizer build poisons the bytes after it."""
    cdef slice_t packet = view_of(data)
    if packet.len > DATAGRAM_BYTES_MAX:
        raise ValueError(f"a datagram has at most {DATAGRAM_BYTES_MAX} bytes, not {packet.len}")
    slot.data = arena
    slot.cap = DATAGRAM_BYTES_MAX
    memcpy(arena, packet.ptr, packet.len)
    slot.len = packet.len
    slot_poison(slot)
    return 0


cdef member_t* copy_members(swim_t* s, uint32_t* count) noexcept:
    """The rows of all members, each with a reference to its identity; NULL without memory."""
    cdef uint32_t n = s.table.order_count
    cdef uint32_t i
    cdef member_t* rows = <member_t*>malloc((n + 1) * sizeof(member_t))
    if rows != NULL:
        for i in range(n):
            rows[i] = row_at(s, table_at(&s.table, i))[0]
            identity_retain(rows[i].identity)
    count[0] = n
    return rows


cdef batch_t* new_batch(uint32_t capacity, size_t size) except NULL:
    cdef batch_t* batch = <batch_t*>calloc(1, sizeof(batch_t))
    if batch != NULL:
        batch.slots = <slot_t*>calloc(capacity, sizeof(slot_t))
        batch.arena = <uint8_t*>malloc(size)
    if batch == NULL or batch.slots == NULL or batch.arena == NULL:
        free_batch(batch)
        raise MemoryError()
    batch.capacity = capacity
    batch.size = size
    return batch


cdef void free_batch(batch_t* batch) noexcept:
    if batch != NULL:
        free(batch.slots)
        free(batch.arena)
        free(batch)


@cython.final
cdef class Scratch:
    """Working memory that a core needs only during a call. Several cores may share one scratch if
    their datagrams are drained after each call. They then share one lock, which `with scratch`
    acquires."""

    def __cinit__(self):
        self.out = new_batch(OUT_PACKETS_MAX, OUT_BYTES_MAX)
        self.inbound = new_batch(1, DATAGRAM_BYTES_MAX)
        self.opened = opened_new()
        self.pack = <pack_t*>calloc(1, sizeof(pack_t))
        self.large = bufpool_new()
        self.lock = lock_new(True)
        if self.opened == NULL or self.pack == NULL or self.large == NULL or self.lock == NULL:
            raise MemoryError()

    def __enter__(self):
        lock_acquire_with_gil(self.lock)

    def __exit__(self, kind, error, trace):
        lock_release(self.lock)

    def __dealloc__(self):
        lock_free(self.lock)
        free_batch(self.out)
        free_batch(self.inbound)
        opened_free(self.opened)
        bufpool_release(self.large)           # the cores hold the other references
        if self.pack != NULL:
            buffer_free(&self.pack.bytes)
            buffer_free(&self.pack.message)
            free(self.pack)


cdef void lend_scratch(swim_t* s, Scratch scratch, bint shared) noexcept:
    s.opened = scratch.opened
    s.pack = scratch.pack
    s.large = bufpool_retain(scratch.large, shared)   # released when the core is freed


cdef void free_swim(swim_t* s) noexcept:
    cdef command_t command
    cdef uint32_t i
    if s == NULL:
        return
    identity_release(s.identities, s.probe.target)
    if s.sessions != NULL:
        for i in range(<uint32_t>STREAMS_MAX):
            if s.sessions[i] != NULL:
                session_free(s, s.sessions[i])
        free(s.sessions)
    if s.delegate != NULL:
        s.delegate.free(s)                   # after the sessions, which may refer to its state
    for i in range(<uint32_t>WATCHES):
        identity_release(s.identities, s.crashes.watches[i].member)
    silence_free(&s.silence, s.identities)
    heal_clear(s)
    free(s.heal)
    while swim_pop_command(s, &command):
        buffer_free(&command.bytes)
    free(s.commands.ring)
    events_free(&s.events, s.identities)
    histories_free(s.histories, s.identities)
    for i in range(<uint32_t>QUEUES):
        queue_free(&s.queues[i])
    suspicions_free(&s.suspicions)
    timers_free(&s.timers)
    identity_release(s.identities, s.identity)
    addrs_free(&s.places)
    table_free(&s.table)                     # the table may be the last owner of the identities
    replay_free(&s.replay)
    blob_release(s.local_state)
    bufpool_release(s.large)
    free(s.waiters)
    conflict_checks_free(s)
    free(s.moves.announcing)
    buffer_free(&s.ack_payload)
    free(s.cidrs)
    identities_release(s.identities)
    free(s)
