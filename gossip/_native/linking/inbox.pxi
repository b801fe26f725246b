# The delivery of a topic's messages to its listeners.

cdef object new_tuple = tuple.__new__


@cython.final
cdef class Inbox:
    """The unread messages of one listener of a topic.

    From index `first` on, `items` alternates between the data and the sender of each message. A
    message object is created only when it is read, because thousands of queued objects would keep
    the garbage collector busy.
    """

    cdef list items
    cdef object message_type, on_drop
    cdef Py_ssize_t first, largest, limit
    cdef readonly Py_ssize_t size
    cdef public object waiter

    def __init__(self, message_type, Py_ssize_t limit, on_drop):
        self.items, self.message_type, self.limit, self.on_drop = [], message_type, limit, on_drop

    cdef int put(self, bytes data, sender) except -1:
        cdef Py_ssize_t size = len(data) + OVERHEAD_BYTES
        self.items.append(data)
        self.items.append(sender)
        self.size += size
        self.largest = max(self.largest, size)
        while self.size > self.limit + self.largest:
            self.pop()
            self.on_drop()
        if self.waiter is not None:
            self.wake()
        return 0

    cpdef wake(self):
        waiter, self.waiter = self.waiter, None
        if waiter is not None and not waiter.done():
            waiter.set_result(None)

    cpdef pop(self):
        if not self.size:
            self.largest = 0
            return None
        cdef bytes data = self.items[self.first]
        fields = data, self.items[self.first + 1]
        self.items[self.first] = None
        self.first += 2
        self.size -= len(data) + OVERHEAD_BYTES
        if not self.size or self.first > max(len(self.items) // 2, 1024):
            self.items, self.first = self.items[self.first:], 0
        return new_tuple(self.message_type, fields)


cpdef deliver(dict listeners, bytes topic, bytes data, sender):
    cdef dict targets = listeners.get(topic)
    if targets is None:
        return
    for target in list(targets):  # a handler may add or remove listeners
        if type(target) is Inbox:
            (<Inbox>target).put(data, sender)
        else:
            target(data)
