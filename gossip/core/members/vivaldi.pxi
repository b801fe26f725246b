# vivaldi.pxi: network coordinates, as Serf computes and encodes them (Serf §14). Units are seconds.
#
# A node's coordinate moves with each round trip that it measures. So the distance between two
# coordinates estimates the round-trip time of nodes that have never pinged each other.

from libc.math cimport fabs, isfinite, sqrt, trunc

cdef enum:
    DIMENSIONS = 8
    ADJUSTMENT_SAMPLES = 20
    LATENCY_SAMPLES = 3
    PING_VERSION = 1                # the first byte of an ack's payload
    PING_PAYLOAD_BYTES = 160        # enough for an encoded coordinate

cdef double ERROR_WORST = 1.5, HEIGHT_MIN = 1e-5, ZERO_THRESHOLD = 1e-6
cdef double VIVALDI_CE = 0.25, VIVALDI_CC = 0.25, GRAVITY_RHO = 150.0
cdef const char* COORDINATE_KEYS[4]
COORDINATE_KEYS[:] = [b"Vec", b"Error", b"Adjustment", b"Height"]  # in the order of Serf's struct

cdef struct coordinate_t:
    double[DIMENSIONS] vec          # 0 beyond `dimensions`
    double error, adjustment, height
    uint64_t dimensions

cdef struct measured_t:             # what this node knows of a peer
    coordinate_t coordinate
    double[LATENCY_SAMPLES] rtts
    uint64_t count                  # of all round trips so far

cdef struct vivaldi_t:
    coordinate_t here
    double[ADJUSTMENT_SAMPLES] adjustments
    uint64_t updates, rejected, resets


cdef coordinate_t coordinate_origin(uint64_t dimensions) noexcept nogil:
    cdef coordinate_t origin
    memset(&origin, 0, sizeof(origin))
    origin.error, origin.height, origin.dimensions = ERROR_WORST, HEIGHT_MIN, dimensions
    return origin


cdef bint coordinate_is_valid(const coordinate_t* c) noexcept nogil:
    cdef int i
    for i in range(<int>DIMENSIONS):
        if not isfinite(c.vec[i]):
            return False
    return isfinite(c.error) and isfinite(c.adjustment) and isfinite(c.height)


cdef double vec_distance(const double* a, const double* b) noexcept nogil:
    cdef double squares = 0
    cdef int i
    for i in range(<int>DIMENSIONS):
        squares += (a[i] - b[i]) * (a[i] - b[i])
    return sqrt(squares)


cdef double coordinate_distance(const coordinate_t* a, const coordinate_t* b) noexcept nogil:
    """Like `Coordinate.distance`: in whole nanoseconds, as Go's durations are."""
    cdef double raw = vec_distance(a.vec, b.vec) + a.height + b.height
    cdef double adjusted = raw + a.adjustment + b.adjustment
    return trunc((adjusted if adjusted > 0 else raw) * 1e9) / 1e9


cdef void coordinate_push(coordinate_t* c, double force, const coordinate_t* other,
                          rng_t* rng) noexcept nogil:
    """Moves away from `other`; in a random direction if both are in the same place."""
    cdef coordinate_t away = coordinate_origin(c.dimensions), zero = away
    cdef double length = vec_distance(c.vec, other.vec)
    cdef bint apart = length > ZERO_THRESHOLD
    cdef uint64_t i
    if apart:
        c.height = max((c.height + other.height) * force / length + c.height, HEIGHT_MIN)
    for i in range(c.dimensions):
        away.vec[i] = c.vec[i] - other.vec[i] if apart else rng_unit(rng) - 0.5
    length = max(vec_distance(away.vec, zero.vec), ZERO_THRESHOLD)
    for i in range(c.dimensions):
        c.vec[i] += away.vec[i] / length * force


cdef double measured_median(const measured_t* peer, bint upper) noexcept nogil:
    """The median of the latest round trips; of two, the `upper` one or the lower one."""
    cdef double a = peer.rtts[0], b = peer.rtts[1]
    if peer.count < LATENCY_SAMPLES:
        return a if peer.count == 1 else max(a, b) if upper else min(a, b)
    return max(min(a, b), min(max(a, b), peer.rtts[2]))


cdef void vivaldi_move(vivaldi_t* v, const coordinate_t* other, double rtt,
                       rng_t* rng) noexcept nogil:
    cdef coordinate_t* here = &v.here
    cdef coordinate_t origin = coordinate_origin(here.dimensions)
    cdef double distance = coordinate_distance(here, other), positive = max(rtt, ZERO_THRESHOLD)
    cdef double weight = here.error / max(here.error + other.error, ZERO_THRESHOLD)
    cdef double wrong = fabs(distance - positive) / positive, total = 0, pull
    cdef int i
    here.error = min(VIVALDI_CE * weight * wrong + here.error * (1.0 - VIVALDI_CE * weight),
                     ERROR_WORST)
    coordinate_push(here, VIVALDI_CC * weight * (positive - distance), other, rng)
    v.adjustments[v.updates % ADJUSTMENT_SAMPLES] = rtt - (
        vec_distance(here.vec, other.vec) + here.height + other.height)
    v.updates += 1
    for i in range(<int>ADJUSTMENT_SAMPLES):
        total += v.adjustments[i]
    here.adjustment = total / (2.0 * <int>ADJUSTMENT_SAMPLES)
    # Gravity: a light pull to the origin keeps all coordinates of a pool around it.
    pull = coordinate_distance(&origin, here) / GRAVITY_RHO
    coordinate_push(here, -(pull * pull), &origin, rng)
    if not coordinate_is_valid(here):
        v.here = origin
        v.resets += 1


cdef bint coordinate_read(cursor_t* c, coordinate_t* out) noexcept nogil:
    """Reads a struct as Go does: a map or an array, in which any field may be missing."""
    cdef cursor_t start = c[0]
    cdef uint64_t count = 0, at, field, i
    cdef bint is_map = msgpack_map(c, &count), ok = True
    cdef double* reals[4]
    cdef slice_t key
    reals[:] = [NULL, &out.error, &out.adjustment, &out.height]
    memset(out, 0, sizeof(coordinate_t))
    if not is_map:
        c[0] = start
        ok = msgpack_list(c, &count)
    for at in range(count):
        field = at
        if is_map:
            ok, field = msgpack_raw(c, &key), 0
            while ok and field < 4 and not slice_equal(key, slice_of(
                    <const uint8_t*>COORDINATE_KEYS[field], strlen(COORDINATE_KEYS[field]))):
                field += 1
        if ok and field == 0:
            ok = msgpack_list(c, &out.dimensions) and out.dimensions <= DIMENSIONS
            for i in range(out.dimensions if ok else 0):
                ok = ok and msgpack_real(c, &out.vec[i])
        elif ok:
            ok = msgpack_real(c, reals[field]) if field < 4 else msgpack_skip(c)
        if not ok:
            break
    return ok


cdef void coordinate_write(writer_t* w, const coordinate_t* c) noexcept nogil:
    """Writes the payload of this node's acks, with sorted keys."""
    cdef uint64_t i
    writer_bytes(w, <const uint8_t*>b"\x01\x84\xaaAdjustment", 13)
    msgpack_put_real(w, c.adjustment)
    writer_bytes(w, <const uint8_t*>b"\xa5Error", 6)
    msgpack_put_real(w, c.error)
    writer_bytes(w, <const uint8_t*>b"\xa6Height", 7)
    msgpack_put_real(w, c.height)
    writer_bytes(w, <const uint8_t*>b"\xa3Vec", 4)
    msgpack_put_list(w, <uint32_t>c.dimensions)
    for i in range(c.dimensions):
        msgpack_put_real(w, c.vec[i])


cdef bint vivaldi_update(vivaldi_t* v, measured_t* peer, slice_t payload, double rtt,
                         rng_t* rng) noexcept nogil:
    """Handles the payload of a peer's ack. Returns whether it had a usable coordinate."""
    cdef cursor_t c = cursor_of(slice_from(payload, 1))
    cdef coordinate_t other
    if slice_first(payload) != PING_VERSION:
        return False
    if not (coordinate_read(&c, &other) and other.dimensions == v.here.dimensions
            and coordinate_is_valid(&other) and 0 <= rtt <= RTT_SECONDS_MAX):
        v.rejected += 1
        return False
    peer.coordinate = other
    peer.rtts[peer.count % LATENCY_SAMPLES] = rtt
    peer.count += 1
    vivaldi_move(v, &other, measured_median(peer, True), rng)
    return True


cdef tuple coordinate_fields(coordinate_t c):
    return tuple([c.vec[i] for i in range(c.dimensions)]), c.error, c.adjustment, c.height
