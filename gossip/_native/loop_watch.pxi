# loop_watch.pxi: lets the packet thread ask an event loop for a beat only if the loop may be late.
#
# A loop that waits in its own epoll set is not late, and Linux shows that in /proc without waking
# the loop. Where /proc does not, the thread asks for every beat.

cdef extern from "system.h" nogil:
    int CLOCK_REALTIME, CLOCK_PROCESS_CPUTIME_ID, CLOCK_THREAD_CPUTIME_ID
    int64_t gossip_clock_ns(int clock)
    int gossip_open_thread_state(int* clock)
    bint gossip_waits_in_epoll(int state_fd, int epoll_fd)
    int close_fd "close"(int fd)

cdef enum:
    LOOK_LATE_NS = 100_000_000      # a later look means that the whole process has stalled
    WALL_STEP_NS = 1_000_000_000    # a larger step of the wall clock is news for the loop

cdef struct loop_watch_t:
    int64_t interval_ns             # between two looks at most; 0: no loop is watched
    int state_fd, epoll_fd, clock   # of the loop's thread
    # Atomic.
    int64_t due_ns                  # the latest time for the next look, or the time of the request
    int64_t asked                   # the loop has not answered the request for a beat yet
    int64_t noise_ns                # processor time of other threads that does not count as work
    # Only the packet thread uses these.
    int64_t others_ns, wall_ns      # at the last look
    bint was_idle


cdef bint loop_is_idle(loop_watch_t* w, int64_t now) noexcept nogil:
    """Whether the loop waits for events, and no other thread can have taken the GIL since the last
    look: a thread must run for that."""
    cdef int64_t others_before = w.others_ns, wall_before = w.wall_ns
    w.others_ns = -gossip_clock_ns(w.clock) - gossip_clock_ns(CLOCK_THREAD_CPUTIME_ID)
    w.others_ns += gossip_clock_ns(CLOCK_PROCESS_CPUTIME_ID)
    w.wall_ns = gossip_clock_ns(CLOCK_REALTIME) - now
    return (w.others_ns - others_before < gossip_load(&w.noise_ns)
            and -WALL_STEP_NS < w.wall_ns - wall_before < WALL_STEP_NS
            and gossip_waits_in_epoll(w.state_fd, w.epoll_fd))


cdef bint loop_watch_look(loop_watch_t* w, int64_t* loop_seen_ns) noexcept nogil:
    """Returns whether the loop must be woken for a beat. A look may come early, to use a wake-up
    that the thread has anyway."""
    if w.interval_ns == 0 or gossip_load(&w.asked):
        return False
    cdef int64_t now = monotonic_ns(), due = gossip_load(&w.due_ns)
    if now < due - (w.interval_ns * 2 // 3 if w.was_idle else w.interval_ns // 8):
        return False
    w.was_idle = loop_is_idle(w, now) and now < due + LOOK_LATE_NS
    # A stall counts from the previous look. Idleness alone is no sign of life: the loop may have
    # ended, and left its descriptor's number to another loop.
    if not w.was_idle:
        gossip_store(loop_seen_ns, max(gossip_load(loop_seen_ns), due - w.interval_ns))
    gossip_store(&w.due_ns, now + w.interval_ns if w.was_idle else min(now, due))
    gossip_store(&w.asked, not w.was_idle)
    return not w.was_idle


cdef int64_t loop_watch_deadline(loop_watch_t* w) noexcept nogil:
    if w.interval_ns == 0:
        return INT64_MAX
    return monotonic_ns() + w.interval_ns if gossip_load(&w.asked) else gossip_load(&w.due_ns)
