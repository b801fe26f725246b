# event_queue.pxi: the simulator's event queue, ordered by time and then by the order of scheduling.

cdef enum SimEventKind:
    SIM_ARRIVAL             # a datagram reaches an address
    SIM_WAKE                # a node's next deadline
    SIM_RESUME                # a pause is over
    SIM_SERVE               # a paused or busy node handles its next queued input
    SIM_DIAL                # a connection request reaches the other end
    SIM_ACCEPTED
    SIM_REFUSED
    SIM_BYTES
    SIM_END                 # the other side sends no more
    SIM_RESET
    SIM_TIMED_OUT           # this side's data was never acknowledged
    SIM_RETRY               # the kernel retransmits a segment
    SIM_UNREACHABLE         # the refusal of a datagram reaches its sender

# A datagram or a piece of a stream in flight. Its bytes follow the struct.
cdef struct parcel_t:
    parcel_t* spare             # the next entry of the free list
    addr_t source               # the sender; in a refusal, the refused datagram's destination
    uint32_t len
    uint32_t room

cdef struct sim_event_t:
    int64_t at
    uint64_t serial
    parcel_t* parcel            # owned, or NULL
    uint32_t node
    uint32_t pipe
    uint8_t kind
    uint8_t end                 # the end of the pipe that receives the event

cdef struct inbox_item_t:       # an input queued in a node's socket
    inbox_item_t* next
    sim_event_t item

cdef struct inbox_t:            # oldest first
    inbox_item_t* first
    inbox_item_t* last

cdef struct segment_t:          # stream data that has not been transmitted yet
    segment_t* next
    parcel_t* parcel            # owned, or NULL
    int64_t leaves              # the earliest time to send it
    uint8_t kind

cdef struct heap_t:             # a 4-ary heap: shallower than binary, siblings share cache lines
    sim_event_t* items
    uint32_t count
    uint32_t capacity
    uint64_t serial


cdef inline bint by_datagram(const sim_event_t* item) noexcept nogil:
    """Whether the event is delivered through the UDP socket."""
    return item.kind == SIM_ARRIVAL or item.kind == SIM_UNREACHABLE


cdef inline uint8_t* parcel_bytes(parcel_t* parcel) noexcept nogil:
    return <uint8_t*>parcel + sizeof(parcel_t)


cdef inline bint sooner(const sim_event_t* a, const sim_event_t* b) noexcept nogil:
    """Whether `a` comes before `b`. Branchless, because the result is unpredictable."""
    return (a.at < b.at) | ((a.at == b.at) & (a.serial < b.serial))


cdef bint heap_push(heap_t* heap, sim_event_t* item) noexcept nogil:
    """Add an event and assign its serial. Returns False if out of memory."""
    cdef uint32_t at = heap.count, parent
    if heap.count == heap.capacity and not array_grow(
            <void**>&heap.items, &heap.capacity, sizeof(sim_event_t), 1024):
        return False
    item.serial = heap.serial
    heap.serial += 1
    heap.count += 1
    while at:
        parent = (at - 1) >> 2
        if not sooner(item, &heap.items[parent]):
            break
        heap.items[at] = heap.items[parent]
        at = parent
    heap.items[at] = item[0]
    return True


cdef void heap_pop(heap_t* heap, sim_event_t* out) noexcept nogil:
    """Pop the earliest event. The heap must not be empty."""
    cdef sim_event_t* items = heap.items
    cdef sim_event_t* last
    cdef uint32_t at = 0, child, best, end
    out[0] = items[0]
    heap.count -= 1
    last = &items[heap.count]
    while True:
        child = 4 * at + 1
        if child >= heap.count:
            break
        best = child
        end = min(child + 4, heap.count)
        child += 1
        while child < end:
            if sooner(&items[child], &items[best]):
                best = child
            child += 1
        if not sooner(&items[best], last):
            break
        items[at] = items[best]
        at = best
    items[at] = last[0]


cdef void heap_free(heap_t* heap) noexcept nogil:
    cdef uint32_t at
    for at in range(heap.count):
        free(heap.items[at].parcel)
    free(heap.items)
    memset(heap, 0, sizeof(heap_t))
