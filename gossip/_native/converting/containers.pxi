# Collections, tuples of a fixed length, and mappings.

cdef int check_count(Py_ssize_t left) except -1:
    if left:
        raise ValueError("a container has changed while it was encoded")
    return 0


cdef inline bint may_change(Converter item, Py_ssize_t count) noexcept:
    """Whether another thread is likely to run while these items are written. They are then taken
    from a copy, which is made in one step."""
    return count > 16 and (FREE_THREADED or not (type(item) is Scalar or type(item) is Plain))


cdef inline bint is_float(Converter item) noexcept:
    return type(item) is Scalar and (<Scalar>item).kind is float


cdef bint write_floats(Writer w, items, Py_ssize_t count) except -1:
    """A shortcut for long lists. Returns False, and writes nothing, unless all items are floats."""
    if FREE_THREADED:           # another thread could free an item that is only borrowed
        return False
    cdef uint8_t* at = w.extend(9 * count)
    cdef Py_ssize_t index
    cdef PyObject* each
    for index in range(count):
        each = PyList_GetItem(items, index)
        if not is_exact_float(each):
            w.size -= 9 * count
            return False
        store_real(at + 9 * index, float_value(each))
    return True


cdef list read_floats(Reader r, Py_ssize_t count):
    """Returns None, and reads nothing, unless `count` floats follow."""
    cdef Py_ssize_t index
    for index in range(count):
        if r.peek_at(9 * index) != FLOAT64:
            r.charge(index)
            return None
    r.need(9 * count)
    items = PyList_New(count)
    for index in range(count):
        set_new_item(items, index, new_float(r.real()))
    return items


cdef int write_items(Writer w, Converter item, items) except -1:
    cdef Py_ssize_t left = len(items)
    if may_change(item, left):
        items = list(items)
        left = len(items)
    w.enter()
    w.array(left)
    if type(items) is list and left > 16 and is_float(item) and write_floats(w, items, left):
        left = 0
    else:
        for each in items:
            write_value(w, item, each)
            left -= 1
    w.depth -= 1
    return check_count(left)


cdef list read_items(Reader r, Converter item):
    if not is_array(r.peek()):
        raise unexpected(r, "list")
    cdef Py_ssize_t index, count = r.count()
    cdef list items
    if count > 16 and is_float(item):
        items = read_floats(r, count)
        if items is not None:
            return items
    r.enter()
    if count > PRESIZED_MAX:
        items = [read_value(r, item) for index in range(count)]
    else:
        items = PyList_New(count)
        for index in range(count):
            value = read_value(r, item)
            Py_INCREF(value)
            set_new_item(items, index, <PyObject*>value)
    r.depth -= 1
    return items


cdef int write_map(Writer w, Converter key, Converter item, dict items, bint as_pairs) except -1:
    cdef Py_ssize_t left = len(items)
    if may_change(key, left) or may_change(item, left):
        items = items.copy()
        left = len(items)
    w.enter()
    if as_pairs:
        w.array(left)
    else:
        w.map(left)
    for name, each in items.items():
        if as_pairs:
            w.array(2)
        write_value(w, key, name)
        write_value(w, item, each)
        left -= 1
    w.depth -= 1
    return check_count(left)


cdef dict read_map(Reader r, Converter key, Converter item):
    """Reads what is known to be a map, or an array that should hold pairs."""
    cdef bint as_pairs = is_array(r.peek())
    cdef Py_ssize_t _, count = r.count()
    cdef dict items = {}
    r.enter()
    for _ in range(count):
        if as_pairs and (r.peek() != FIXARRAY | 2 or r.count() != 2):
            raise TypeError("expected dict, not list")
        name = read_value(r, key)
        items[name] = read_value(r, item)
    r.depth -= 1
    return items


@cython.final
cdef class Collection(Converter):
    """A list, tuple, set or frozenset.

    Args:
        kind: the class that arrives.
        origin: the annotated class, which may be abstract.
        accepted: a value must also be an instance of one of these classes.
    """

    cdef object kind, origin, accepted
    cdef Converter item

    def __init__(self, kind, origin, accepted, Converter item not None):
        self.kind, self.origin, self.accepted, self.item = kind, origin, accepted, item

    cdef int write(self, Writer w, value) except -1:
        if type(value) is not self.kind:
            if not (isinstance(value, self.origin) and isinstance(value, self.accepted)):
                raise mismatch(self.origin.__name__, value)
            w.lose_class(value, self.kind.__name__)
        return write_items(w, self.item, value)

    cdef object read(self, Reader r):
        if self.kind is list:
            return read_items(r, self.item)
        if self.kind is tuple and r.extension_code() == EXT_TUPLE:
            return tuple(read_plain_tuple(r, self.item))
        return self.kind(read_items(r, self.item))


@cython.final
cdef class FixedTuple(Converter):
    cdef tuple items

    def __init__(self, items):
        self.items = tuple([<Converter?>each for each in items])

    cdef int check_length(self, Py_ssize_t length) except -1:
        if length != len(self.items):
            raise TypeError(f"expected a tuple of {len(self.items)} items, not of {length}")
        return 0

    cdef int write(self, Writer w, value) except -1:
        cdef Py_ssize_t i
        if type(value) is not tuple:
            if not isinstance(value, tuple):
                raise mismatch("tuple", value)
            w.lose_class(value, "tuple")
            value = tuple(value)
        self.check_length(len(<tuple>value))
        w.enter()
        w.array(len(self.items))
        for i in range(len(self.items)):
            write_value(w, <Converter>self.items[i], (<tuple>value)[i])
        w.depth -= 1
        return 0

    cdef object read(self, Reader r):
        cdef Py_ssize_t end = -1
        if r.extension_code() == EXT_TUPLE:     # the sender has no annotation
            end = r.extension()
            end += r.at
        if not is_array(r.peek()):
            raise unexpected(r, "tuple")
        self.check_length(r.count())
        r.enter()
        values = [read_value(r, <Converter>item) for item in self.items]
        r.depth -= 1
        if end >= 0:
            r.expect_position(end)
        return tuple(values)


@cython.final
cdef class Dict(Converter):
    """Any mapping; a dict arrives. With `as_pairs` it is sent as an array of pairs, because its
    keys may be encoded as arrays or maps. Both forms are read."""

    cdef Converter key, item
    cdef bint as_pairs

    def __init__(self, Converter key not None, Converter item not None, bint as_pairs):
        self.key, self.item, self.as_pairs = key, item, as_pairs

    cdef int write(self, Writer w, value) except -1:
        if type(value) is not dict:
            if not isinstance(value, Mapping):
                raise mismatch("Mapping", value)
            w.lose_class(value, "dict")
            value = dict(value.items())
        return write_map(w, self.key, self.item, value, self.as_pairs)

    cdef object read(self, Reader r):
        cdef int kind = r.peek()
        if not (is_array(kind) or is_map(kind)):
            raise unexpected(r, "dict")
        if is_array(kind) != self.as_pairs:
            r.convert()
        return read_map(r, self.key, self.item)
