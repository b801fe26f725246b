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
    void* PyType_GetSlot(PyTypeObject* kind, int slot)
    object PyType_GenericAlloc(PyTypeObject* kind, Py_ssize_t items)
    void gossip_untrack(object made)

ctypedef int (*set_slot_fn)(object descriptor, object owner, object value) except -1

cdef object Address, EncodedTags, Member, Status, MEMBER_SLOTS, lru_cache
from functools import lru_cache
from gossip.members import MEMBER_SLOTS, Address, EncodedTags, Member, Status

# The status for each state. A member that `accept_member` has refused, or has not yet decided on,
# counts as alive.
cdef object _STATUSES = (Status.ALIVE, Status.SUSPECT, Status.FAILED, Status.LEFT, Status.ALIVE,
                         Status.ALIVE, Status.LEAVING)
cdef tuple _OCTETS = tuple(map(str, range(256)))
cdef dict _NO_TAGS = {}
cdef object new_tuple = getattr(tuple, "__new__")
cdef object slot_type = type(MEMBER_SLOTS[0])
cdef set_slot_fn set_slot = <set_slot_fn>PyType_GetSlot(<PyTypeObject*>slot_type, Py_tp_descr_set)


def _meta_and_tags(meta):
    encoded = EncodedTags(meta)
    gossip_untrack(encoded)
    return encoded, decode_tags(meta)


# Members with the same tags or versions share these objects.
cdef object shared_tags = lru_cache(maxsize=256)(_meta_and_tags)
cdef object shared_tuple = lru_cache(maxsize=16)(tuple)


cpdef object member_of(tuple row, bint tagged=False):
    """The collector does not track the result, which is immutable and so in no cycle."""
    cdef Py_ssize_t i
    cdef uint8_t each
    name, ip, port, meta, versions, state, incarnation, since_ns = row[:8]
    meta, tags = shared_tags(meta) if tagged else (meta, _NO_TAGS)
    if len(ip) == 4:            # faster than `from_bytes`
        address = new_tuple(Address, (".".join([_OCTETS[each] for each in <bytes?>ip]), port))
    else:
        address = Address.from_bytes(ip, port)
    # The row's further items, from `silent` on, are the further fields of `Member`.
    values = (name_text(view_of(<bytes?>name)), address, meta, _STATUSES[state], incarnation,
              shared_tuple(versions), since_ns / 1e9, tags) + row[8:]
    member = PyType_GenericAlloc(<PyTypeObject*>Member, 0)
    for i in range(len(MEMBER_SLOTS)):
        with cython.boundscheck(True):
            set_slot(MEMBER_SLOTS[i], member, values[i])
    gossip_untrack(address)
    gossip_untrack(member)
    return member


def members_of(list rows, bint tagged=False):
    """Pauses the collector: in a large pool, it would run again and again."""
    cdef bint collects = PyGC_Disable()     # if another thread has paused it, that one resumes it
    try:
        return [member_of(row, tagged) for row in rows]
    finally:
        if collects:
            PyGC_Enable()
