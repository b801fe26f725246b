# state.pxi: the data structures of crash detection.

cdef enum:
    WATCHES = WATCHED_MAX + WATCHERS_MAX

# A watch connection; see watch_connections.pxi.
cdef struct watch_t:
    identity_t* member         # a reference to the member at the other end; NULL: free slot
    uint32_t stream            # 0: not connected
    bint held                  # the watch was acknowledged, and the connection is idle
    bint proxied               # the connection passes a sidecar
    uint32_t run               # generation at the last dial; a change triggers a redial
    int64_t again_ns           # no new connection before then

cdef enum WatchEnd:
    WATCH_GOODBYE              # bytes have arrived
    WATCH_CLOSED               # the other side has closed the connection
    WATCH_BROKEN               # a reset or a timeout

# A member that has closed a watch connection without a goodbye; see closed_watches.pxi.
cdef struct closed_watch_t:
    addr_t address
    uint32_t row
    uint32_t probes            # connection probes so far
    int64_t closed_ns
    int64_t due_ns             # no connection probe before then
    int64_t until_ns           # when the entry expires

cdef struct refusing_machine_t:
    addr_t address             # its port is ignored
    int64_t until_ns

cdef struct crashes_t:
    uint32_t[REFUSED_WAIT_MAX] refused_rows    # members that wait for an extra probe; refusals.pxi
    uint32_t refused_count
    uint32_t in_vain           # inconclusive extra probes since the last regular one
    uint32_t searches          # the number of the neighbor search that chose the watched members
    watch_t[WATCHES] watches   # first the outgoing watches, then the incoming ones
    int64_t unwatched_ns       # no watch connections until then
    bint has_sidecar           # connections between machines pass sidecars; sidecars.pxi
    int32_t timer              # of the next connection probe, or -1
    bint tells_neighbor        # a crash is still to be gossiped to the next member on the ring
    int64_t replace_ns         # from then on, the running connection probe gives way to the next
    int64_t closed_until_ns    # when the last entry of `closed` expires
    closed_watch_t[WATCHES] closed
    refusing_machine_t[REFUSING_MACHINES_MAX] machines
