# state.pxi: what crash detection remembers.

cdef enum:
    WATCHES = WATCHED_MAX + WATCHERS_MAX

# A connection that stays open; held.pxi.
cdef struct watch_t:
    identity_t* member         # the member at the other end: a reference; NULL: this place is free
    uint32_t stream            # 0: there is none at present
    bint held                  # acknowledged, and silent since
    uint32_t run               # of the member when it was called: another one may know more
    int64_t again_ns           # no new connection before then

cdef struct crashes_t:
    uint32_t[REFUSED_WAIT_MAX] refused_rows    # members that wait for an extra probe; refusals.pxi
    uint32_t refused_count
    uint32_t in_vain           # extra probes since the last regular one that decided nothing
    uint32_t searches          # the search for neighbours from which the watched ones come
    watch_t[WATCHES] watches   # first those that this node watches, then those that watch it
    int64_t unwatched_ns       # until then this node makes no such connections
