# What a call by key changes in its dict. The errors are in _app/entries/lost_changes.py.

cdef extern from "Python.h":
    enum: PYGEN_NEXT
    int PyIter_Send(object coroutine, object value, PyObject** outcome) except -1
    void Py_DecRef(PyObject* value)


@cython.final
@cython.internal
cdef class Changes:
    """Also runs the coroutine of an async function, and notes the other keys that each step adds.
    No other code of the loop runs during a step, so the call is not blamed for another's entry."""

    cdef object checks, values, argument, coroutine
    cdef object view            # the steady one when the call began, or None
    cdef bint had_entry
    cdef Py_ssize_t others      # how many other entries the dict had when the call began
    cdef list added
    cdef readonly object result     # a StopIteration with a value would cost a microsecond

    cdef int begin(self, checks, values, argument) except -1:
        self.checks, self.values, self.argument = checks, values, argument
        self.had_entry = argument in values
        self.others = len(values) - self.had_entry
        return 0

    cdef Py_ssize_t count_others(self) except? -1:
        return len(self.values) - (self.argument in self.values)

    cdef int note_added(self, Py_ssize_t before) except -1:
        cdef Py_ssize_t count = self.count_others() - before
        if count > 0:
            self.added = (self.added or []) + self.checks.unaccounted_keys(count, self.argument)
        return 0

    def __await__(self):
        return self

    def __iter__(self):
        return self

    def __next__(self):
        cdef Py_ssize_t before = self.count_others()
        cdef PyObject* outcome = NULL
        cdef int state = PyIter_Send(self.coroutine, None, &outcome)
        value = <object>outcome
        Py_DecRef(outcome)
        self.note_added(before)
        if state == PYGEN_NEXT:
            return value
        self.result = value
        raise StopIteration

    def send(self, value):          # asyncio sends only None
        return next(self)

    def throw(self, *error):
        cdef Py_ssize_t before = self.count_others()
        try:
            return self.coroutine.throw(*error)
        except StopIteration as end:
            self.result = end.value
            raise
        finally:
            self.note_added(before)

    def close(self):
        self.coroutine.close()

    @property
    def cr_frame(self):             # these two show where a call waits
        return self.coroutine.cr_frame

    @property
    def cr_await(self):
        return self.coroutine.cr_await
