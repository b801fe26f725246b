# member_objects.pxi: makes `Member` objects of rows, without running Python code for each.

cdef extern from "Python.h":
    """
    /* Without the GIL, only the collector frees an object that `uncount` has seen. */
    #ifdef Py_GIL_DISABLED
    #define gossip_untrack(made) ((void)(made))
    #else
    #define gossip_untrack(made) (PyObject_GC_IsTracked(made) ? PyObject_GC_UnTrack(made) : (void)0)
    #endif
    """
    ctypedef struct PyTypeObject
    int Py_tp_descr_set
    void* PyTuple_GetItem(object items, Py_ssize_t at) except NULL
    void* PyType_GetSlot(PyTypeObject* kind, int slot)
    object PyType_GenericAlloc(PyTypeObject* kind, Py_ssize_t items)
    void gossip_untrack(object made)

ctypedef int (*set_slot_fn)(object descriptor, object owner, object value) except -1

cdef object Address, EncodedTags, Member, MEMBER_SLOTS, STATUS_OF_STATE
cdef Py_ssize_t member_fields = 0
cdef dict _NO_TAGS = {}
cdef object new_tuple = getattr(tuple, "__new__")
cdef set_slot_fn set_slot = NULL


cdef int import_members() except -1:
    """At the first use, because `import gossip` must not pay for dataclasses. Threads that get here
    together store the same objects."""
    global Address, EncodedTags, Member, MEMBER_SLOTS, STATUS_OF_STATE, member_fields, set_slot
    from gossip.members import MEMBER_SLOTS, STATUS_OF_STATE, Address, EncodedTags, Member
    slot_type = type(MEMBER_SLOTS[0])
    set_slot = <set_slot_fn>PyType_GetSlot(<PyTypeObject*>slot_type, Py_tp_descr_set)
    member_fields = len(MEMBER_SLOTS)
    return 0


def _meta_and_tags(meta):
    encoded = EncodedTags(meta)
    gossip_untrack(encoded)
    return encoded, decode_tags(meta)


# Members with the same tags or versions share these objects.
cdef object shared_tags = lru_cache(maxsize=256)(_meta_and_tags)
cdef object shared_tuple = lru_cache(maxsize=16)(tuple)


cdef inline object item_at(items, Py_ssize_t at):
    """Of a tuple. With the limited API, Cython's `items[at]` takes five times as long."""
    return <object>PyTuple_GetItem(items, at)


cdef object address_object(ip, port):
    """Like `Address.from_bytes`, and faster for IPv4."""
    cdef slice_t octets = view_of(<bytes?>ip)
    cdef uint8_t[16] text
    cdef uint32_t i, octet, size = 0
    if octets.len != 4:
        return Address.from_bytes(ip, port)
    for i in range(4):
        octet = slice_at(octets, i)
        text[size] = c'0' + octet // 100
        size += octet >= 100
        text[size] = c'0' + octet // 10 % 10
        size += octet >= 10
        text[size], text[size + 1] = c'0' + octet % 10, c'.'
        size += 2
    return new_tuple(Address, (name_text(slice_of(text, size - 1)), port))


cpdef object member_of(row, bint tagged=False):
    """The collector does not track the result, which is immutable and so in no cycle."""
    cdef Py_ssize_t i
    if member_fields == 0:
        import_members()
    name, meta = item_at(row, 0), item_at(row, 3)
    address = address_object(item_at(row, 1), item_at(row, 2))
    tags = _NO_TAGS
    if tagged:
        both = shared_tags(meta)
        meta, tags = item_at(both, 0), item_at(both, 1)
    values = (name_text(view_of(<bytes?>name)), address, meta,
              item_at(STATUS_OF_STATE, item_at(row, 5)), item_at(row, 6),
              shared_tuple(item_at(row, 4)), item_at(row, 7) / 1e9, tags)
    member = PyType_GenericAlloc(<PyTypeObject*>Member, 0)
    for i in range(member_fields):      # from `silent` on, the fields are the row's own items
        set_slot(item_at(MEMBER_SLOTS, i), member, item_at(values if i < 8 else row, i))
    gossip_untrack(address)
    gossip_untrack(member)
    return member
