# Messages, requests and replies between two members: their order, window and timeouts.

# If the timeout timer fires more than LATE_SECONDS late, the loop has stalled, and replies may be
# waiting unread. Overdue requests then get GRACE_SECONDS more, as in gossip/_io/timeouts.py.
cdef double LATE_SECONDS = 0.05
cdef double GRACE_SECONDS = 0.5
# `_expire` scans all pending requests. To limit its CPU use, it then pauses this long per request.
cdef double SCAN_SECONDS = 2e-6


@cython.final
@cython.internal
@cython.no_gc
cdef class Call:
    """A request that still waits for its reply. `data` is None once it has been queued for
    sending."""

    cdef object future, data
    cdef bint takes_view
    cdef uint64_t id
    cdef Py_ssize_t cost
    cdef double timeout, deadline


cdef class Session:
    """The messages, requests and replies between two members, which all share one order."""

    cdef Writer writer
    cdef bytes address
    cdef object loop, context, create_future, clock, timer, unsent
    cdef object on_message
    cdef public object on_request
    cdef public bint takes_views
    cdef dict calls
    cdef double timer_due
    cdef Py_ssize_t in_flight, window
    cdef readonly str name
    cdef readonly uint64_t last_id
    cdef readonly bint closed

    def __init__(self, str name, Writer writer not None, bytes address not None, loop, context,
                 on_request, on_message=None):
        self.name, self.writer, self.address = name, writer, address
        self.loop, self.context = loop, context
        self.create_future, self.clock = loop.create_future, loop.time
        self.on_request, self.on_message = on_request, on_message
        self.calls, self.unsent = {}, deque()
        self.timer_due, self.window = INFINITY, -1

    @property
    def pending(self):
        return len(self.calls)

    @property
    def congested(self):
        return self.writer.size >= self.writer.congested_at

    def set_window(self, Py_ssize_t size):
        self.window = size
        self.send_unsent()

    def send(self, bytes data not None):
        if not self.closed:
            self.writer.append(session_frame(DATA, self.address, data))

    def reply(self, uint64_t id, data not None, bint alone=False):
        if not self.closed:
            self.writer.append(session_frame(REPLY, self.address, data, ID_BYTES, id), alone)

    def request(self, data not None, timeout=None, future=None, bint takes_view=False):
        cdef Py_ssize_t size = payload_size(data)
        check_payload(size)
        cdef Call call = Call.__new__(Call)
        call.timeout = INFINITY if timeout is None else timeout
        call.future = self.create_future() if future is None else future
        if self.closed:
            fail(call, RequestError(f"the connection to {self.name} has ended"))
            return call.future
        self.last_id += 1
        call.id, call.data, call.cost = self.last_id, data, size + CALL_BYTES
        call.takes_view = takes_view
        call.deadline = <double>self.clock() + call.timeout
        self.calls[call.id] = call
        if call.deadline < self.timer_due:
            self.arm(call.deadline)
        if self.has_room():
            self.transmit(call)
        else:
            self.unsent.append(call)
        return call.future

    cdef inline bint has_room(self) noexcept:
        return self.window < 0 or self.in_flight < self.window

    cdef int transmit(self, Call call) except -1:
        data, call.data = call.data, None
        self.in_flight += call.cost
        frame = session_frame(REQUEST, self.address, data, ID_BYTES, call.id)
        self.writer.append(frame, len(self.calls) == 1)
        return 0

    cdef int send_unsent(self) except -1:
        cdef Call call
        while self.has_room() and self.unsent:
            call = self.unsent.popleft()
            if call.data is not None and not call.future.done():
                self.transmit(call)
        return 0

    cdef Call remove(self, uint64_t id, bint tell):
        """Removes a pending request and returns it, or None. With `tell`, a session that has a
        window also sends CANCEL for a request that was already sent."""
        cdef Call call = self.calls.pop(id, None)
        if call is not None and call.data is not None:
            call.data = None
        elif call is not None:
            self.in_flight -= call.cost
            if tell and self.window >= 0:
                self.writer.append(new_frame(CANCEL, self.address, b"", ID_BYTES, id))
            self.send_unsent()
        return call

    cdef int resolve(self, uint64_t id, data) except -1:
        cdef Call call = self.remove(id, False)
        if call is not None and not call.future.done():
            call.future.set_result(data if call.takes_view else as_bytes(data))
        return 0

    def cancel(self, uint64_t id):
        self.remove(id, True)

    def reject(self, uint64_t id, error):
        cdef Call call = self.remove(id, False)
        if call is not None:
            fail(call, error)

    def end(self, make_error):
        cdef Call call
        calls, self.calls, self.closed = self.calls, {}, True
        self.unsent.clear()
        self.arm(INFINITY)
        for call in calls.values():
            fail(call, make_error(call.data is None))

    cdef int arm(self, double due) except -1:
        """Sets the one timer that serves all requests. The timer is not reset when a request is
        answered."""
        if self.timer is not None:
            self.timer.cancel()
        self.timer, self.timer_due = None, due
        if due < INFINITY:
            self.timer = self.loop.call_at(due, self._expire, context=self.context)
        return 0

    def _expire(self):
        cdef double now = max(<double>self.clock(), self.timer_due), due = INFINITY
        cdef Call call
        if self.calls and now - self.timer_due > LATE_SECONDS:
            for call in self.calls.values():
                if now - call.deadline > LATE_SECONDS and call.timeout >= 0:
                    # A negative timeout marks the request, so that it gets the grace period only
                    # once.
                    call.deadline, call.timeout = now + GRACE_SECONDS, -call.timeout
        expired = []
        for call in self.calls.values():
            if call.deadline > now:
                due = min(due, call.deadline)
            else:
                text = f"the request to {self.name} was not done within {abs(call.timeout):g} s"
                fail(call, TimeoutExpired(text))
                expired.append(call)
        # Remove them only after all have failed. Each removal frees room in the window, which could
        # otherwise be used to send a request that has expired too.
        for call in expired:
            self.remove(call.id, True)
        self.arm(max(due, now + len(self.calls) * SCAN_SECONDS))


cdef int fail(Call call, error) except -1:
    if not call.future.done():
        call.future.set_exception(error)
        call.future.exception()  # retrieved, so that asyncio does not log it if the caller is gone
    return 0
