# The methods of `gossip.Entries` that use one entry. They admit the usual uses by themselves, and
# leave all others to _app/entries/guard.py.

cdef object NO_DEFAULT = object()


cdef class GuardedDict:
    """The subclass has `_require_read`, `_require_write` and `_require_removal`, which take a key.
    The first and the last return False if the current code must find no entry.

    Each method ends in one operation of the dict, so that it is as safe beside threads.
    """

    cdef readonly object _local
    cdef bint adds_missing      # as a defaultdict does
    cdef bint counts            # a Counter raises no KeyError

    def __init__(self, local, bint adds_missing):
        self._local, self.adds_missing = local, adds_missing
        self.counts = not adds_missing and hasattr(local, "__missing__")

    cdef inline bint is_own(self, Run run, key) except -1:
        """Whether this is the entry of a call by key."""
        if run is None or run.key is None or run.served.mapping is not self:
            return False
        return run.argument is key or (type(key) is str and run.argument == key)

    cdef inline bint require_read(self, key) except -1:
        cdef Run run = executing_call()
        if self.is_own(run, key) or (run is not None and run.opened == <void*>self):
            return True
        return self._require_read(key)

    cdef inline int require_write(self, key) except -1:
        cdef Run run = executing_call()
        if self.is_own(run, key):
            item = run.served.taken.get(run.key) if run.served.taken else None
            if item is None or run in <tuple>item[2]:
                return 0
        elif run is not None and run.opened == <void*>self and run.served.mapping is self:
            if key in self._local:
                return 0
        self._require_write(key)
        return 0

    cdef inline bint require_removal(self, key) except -1:
        cdef Run run = executing_call()
        if not self.is_own(run, key):
            return self._require_removal(key)
        if (value := self._local.get(key, NO_DEFAULT)) is not NO_DEFAULT:
            run.served.taken[run.key] = key, value, (run,)
        return True

    def __getitem__(self, key):
        if self.adds_missing and key not in self._local:
            self.require_write(key)
        elif not self.require_read(key):
            return self.missing(key)
        return self._local[key]

    cdef missing(self, key):
        """For a key whose entry is hidden, which the current code cannot add either."""
        if self.counts:
            return 0
        if self.adds_missing:
            self.require_write(key)
        raise KeyError(key)

    def __setitem__(self, key, value):
        self.require_write(key)
        self._local[key] = value

    def __delitem__(self, key):
        if self.require_removal(key):
            del self._local[key]
        elif not self.counts:
            raise KeyError(key)

    def __contains__(self, key):
        return self.require_read(key) and key in self._local

    def get(self, key, default=None, /):
        return self._local.get(key, default) if self.require_read(key) else default

    def setdefault(self, key, default=None, /):
        self.require_write(key)
        return self._local.setdefault(key, default)

    def pop(self, key, default=NO_DEFAULT, /):
        entries = self._local if self.require_removal(key) else {}
        return entries.pop(key) if default is NO_DEFAULT else entries.pop(key, default)


cdef inline Run executing_call():
    """The call whose function the current code belongs to, or None."""
    run = get_caller()
    return <Run>run if type(run) is Run and (<Run>run).step == RUNS else None
