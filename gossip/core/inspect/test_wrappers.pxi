# test_wrappers.pxi: Python wrappers of the core's data structures, for tests and benchmarks. The
# core itself calls the C functions directly. Like those functions, the wrappers do not validate
# handles or row numbers.

STATE_NAMES = {
    "alive": STATE_ALIVE, "suspect": STATE_SUSPECT, "dead": STATE_DEAD, "left": STATE_LEFT,
    "pending": STATE_PENDING, "refused": STATE_REFUSED, "unknown": STATE_UNKNOWN,
}
CLAIM_NAMES = {"alive": CLAIM_ALIVE, "suspect": CLAIM_SUSPECT, "dead": CLAIM_DEAD}


def hash_name(uint64_t seed, bytes name) -> int:
    """The keyed hash the tables use."""
    cdef slice_t data = view_of(name)
    return hash_bytes(seed, data.ptr, data.len)


def verdict(str claim, str facts) -> str:
    """Calls `judge_claim`, with names instead of numbers for the claim, the facts and the verdict.
    `facts` is a space-separated list of words from FACTS."""
    cdef uint32_t bits = 0
    words = [word for line in FACTS for word in line]
    for fact in facts.split():
        bits |= <uint32_t>1 << words.index(fact)
    return VERDICT_NAMES[judge_claim(CLAIM_NAMES[claim], bits)]


@cython.final
cdef class Rng:
    """The seeded random number generator."""

    cdef rng_t rng

    def __cinit__(self, uint64_t seed):
        rng_seed(&self.rng, seed)

    def u64(self) -> int:
        return rng_u64(&self.rng)

    def below(self, uint32_t n) -> int:
        return rng_below(&self.rng, n)


@cython.final
cdef class Vivaldi:
    """A node's coordinate, and the round trips to its peers."""

    cdef vivaldi_t v
    cdef Rng rng
    cdef dict peers

    def __cinit__(self, Rng rng not None, vec, error=ERROR_WORST, adjustment=0, height=HEIGHT_MIN):
        self.rng, self.peers = rng, {}
        self.v.here = coordinate_t([*vec] + [0] * (DIMENSIONS - len(vec)), error, adjustment,
                                   height, len(vec))

    def update(self, peer, bytes payload not None, double rtt) -> bool:
        room = self.peers.setdefault(peer, bytearray(sizeof(measured_t)))
        cdef char* known = room
        return vivaldi_update(&self.v, <measured_t*>known, view_of(payload), rtt, &self.rng.rng)

    def coordinate(self):
        return coordinate_fields(self.v.here), self.v.rejected, self.v.resets

    def payload(self):
        cdef uint8_t[PING_PAYLOAD_BYTES] bytes_
        cdef writer_t writer = writer_of(bytes_, PING_PAYLOAD_BYTES)
        coordinate_write(&writer, &self.v.here)
        return slice_bytes(writer_slice(&writer))


@cython.final
cdef class TimerHeap:
    """A heap of deadlines."""

    cdef timers_t timers

    def __cinit__(self):
        timers_init(&self.timers)

    def __dealloc__(self):
        timers_free(&self.timers)

    def __len__(self) -> int:
        return self.timers.count

    def arm(self, uint8_t kind, uint64_t ref, int64_t deadline) -> int:
        return timers_arm(&self.timers, kind, ref, deadline)

    def rearm(self, int32_t handle, int64_t deadline) -> None:
        timers_rearm(&self.timers, handle, deadline)

    def cancel(self, int32_t handle) -> None:
        timers_cancel(&self.timers, handle)

    def next(self) -> tuple:
        """(deadline, kind); (2^63 - 1, -1) when none is armed"""
        return timers_next(&self.timers), timers_next_kind(&self.timers)

    def pop_due(self, int64_t now) -> tuple | None:
        """(kind, ref, deadline, handle)"""
        cdef timer_t timer
        if not timers_pop_due(&self.timers, now, &timer):
            return None
        return timer.kind, timer.ref, timer.deadline, timer.handle


cdef bint state_in_mask(void* ctx, const member_t* member, uint32_t row) noexcept nogil:
    return (<uint32_t*>ctx)[0] >> member.state & 1


@cython.final
cdef class MemberTable:
    """A member table with its own random numbers."""

    cdef table_t table
    cdef rng_t rng

    def __cinit__(self, Identities identities not None, uint64_t seed=0):
        table_init(&self.table, identities.set, seed)
        rng_seed(&self.rng, seed)

    def __dealloc__(self):
        table_free(&self.table)

    def __len__(self) -> int:
        return self.table.order_count

    cdef identity_t* intern(self, bytes name, bytes addr, uint16_t port, bytes meta, bytes vsn):
        return identities_intern(
            self.table.identities, view_of(name), view_of(addr), port, view_of(meta),
            view_of(vsn).ptr)

    def add(
        self, bytes name, *, bytes addr=b"\x7f\0\0\1", uint16_t port=7946, bytes meta=b"",
        bytes vsn=b"\1\5\2\0\0\0", uint8_t state=STATE_ALIVE, int64_t now=0, bint own=False,
    ) -> int:
        cdef identity_t* identity = self.intern(name, addr, port, meta, vsn)
        cdef uint32_t row
        if identity == NULL:
            raise MemoryError
        row = table_add(&self.table, identity, &self.rng, state, now)
        if row == NONE:
            raise MemoryError
        if own:
            self.table.own = row
        return row

    def find(self, bytes name) -> int | None:
        cdef slice_t key = view_of(name)
        cdef uint32_t row = table_find(&self.table, key, table_hash(&self.table, key))
        return None if row == NONE else row

    def remove(self, uint32_t row) -> None:
        table_remove(&self.table, row)

    def set_state(self, uint32_t row, uint8_t state, int64_t now) -> None:
        table_set_state(&self.table, row, state, now)

    def set_identity(
        self, uint32_t row, bytes name, bytes addr, uint16_t port, bytes meta, bytes vsn
    ) -> None:
        cdef identity_t* identity = self.intern(name, addr, port, meta, vsn)
        if identity == NULL:
            raise MemoryError
        table_set_identity(&self.table, row, identity)

    def promote(self, uint32_t row, uint8_t state, int64_t now) -> None:
        table_promote(&self.table, row, &self.rng)
        table_set_state(&self.table, row, state, now)

    def turn(self, uint32_t at, int64_t now, int64_t gossip_to_the_dead_ns) -> int | None:
        cdef uint32_t row
        row = table_shuffle_step(&self.table, at, &self.rng, now, gossip_to_the_dead_ns)
        return None if row == NONE else row

    def choose(self, uint32_t k, uint32_t states=1) -> list:
        """Rows of up to k members whose state's bit is set in `states`."""
        cdef uint32_t at, found
        cdef uint32_t* out = <uint32_t*>malloc((k + 1) * sizeof(uint32_t))
        if out == NULL:
            raise MemoryError
        found = table_random(&self.table, &self.rng, k, state_in_mask, &states, out)
        try:
            return [out[at] for at in range(found)]
        finally:
            free(out)

    def order(self) -> list:
        cdef uint32_t at
        return [table_at(&self.table, at) for at in range(self.table.order_count)]

    def counts(self) -> list:
        cdef int state
        return [self.table.counts[state] for state in range(<int>STATES)]

    def row(self, uint32_t row) -> tuple:
        """(name, addr, port, meta, vsn, state, since)"""
        cdef member_t* member = table_row(&self.table, row)
        return (
            slice_bytes(identity_name(member.identity)),
            slice_bytes(identity_addr(member.identity)), member.identity.port,
            slice_bytes(identity_meta(member.identity)),
            (<const char*>member.identity.vsn)[:6], member.state, member.state_change_ns,
        )


cdef struct payload_sink_t:
    uint8_t* to
    uint32_t count


cdef bint take_with_length(void* ctx, slice_t payload) noexcept nogil:
    cdef payload_sink_t* taken = <payload_sink_t*>ctx
    memcpy(taken.to, &payload.len, 4)
    memcpy(taken.to + 4, payload.ptr, payload.len)
    taken.to += 4 + payload.len
    taken.count += 1
    return True


cdef bint append_payload(void* payloads, slice_t payload) noexcept nogil:
    with gil:
        (<list>payloads).append(slice_bytes(payload))
    return True


@cython.final
cdef class BroadcastQueue:
    """A transmit-limited queue. `order`: "length", as memberlist's, "oldest" or "newest"."""

    cdef queue_t queue

    def __cinit__(self, uint32_t max_length=1400, uint64_t seed=0, *, str order="length"):
        queue_init(&self.queue, <uint8_t>("length", "oldest", "newest").index(order), max_length,
                   seed)

    def __dealloc__(self):
        queue_free(&self.queue)

    def __len__(self) -> int:
        return self.queue.count

    def add(self, bytes payload, bytes name=b"", *, uint32_t behind=0,
            uint32_t notify=0) -> bool:
        return bool(queue_add(
            &self.queue, view_of(name), behind, view_of(payload), notify))

    def take(self, uint32_t overhead, uint32_t limit, uint32_t transmit_limit) -> list:
        """Takes the payloads for a packet that has `limit` bytes left. Each payload costs its
        length plus `overhead`."""
        payloads = []
        used = queue_take(
            &self.queue, overhead, limit, transmit_limit, append_payload, <void*>payloads)
        assert used == sum(map(len, payloads)) + overhead * len(payloads)
        return payloads

    def prune(self, uint32_t k) -> None:
        queue_prune(&self.queue, k)

    def bound(self, size_t size) -> None:
        queue_bound(&self.queue, size)

    @property
    def nbytes(self) -> int:
        """The memory used by the queued items."""
        return self.queue.bytes

    @property
    def unsent(self) -> int:
        return queue_unsent(&self.queue)

    def finished(self) -> list:
        """The `notify` of every item that finished since the last call, in order."""
        cdef uint32_t notify
        done = []
        while True:
            notify = queue_next_finished(&self.queue)
            if notify == 0:
                return done
            done.append(notify)

    def fill(
        self, uint32_t overhead, uint32_t limit, uint32_t transmit_limit, uint32_t packets
    ) -> int:
        """For benchmarks: fills and discards `packets` packets. Returns the payload count."""
        cdef uint32_t packet
        cdef uint64_t total = 0
        cdef payload_sink_t taken
        cdef uint8_t* start = <uint8_t*>malloc(5 * <size_t>limit + 4)
        if start == NULL:
            raise MemoryError
        with nogil:
            for packet in range(packets):
                taken.to = start
                taken.count = 0
                queue_take(&self.queue, overhead, limit, transmit_limit, take_with_length, &taken)
                total += taken.count
        free(start)
        return total
