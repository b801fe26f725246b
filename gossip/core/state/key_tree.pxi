# key_tree.pxi: the records of the change log in the order of their keys, so that a read of a prefix
# skips all other records.
#
# The tree is a treap: a search tree in which no child has a higher rank than its parent. The ranks
# are random and secret, so no choice of keys makes it deep; among a million records, the recursion
# takes about 50 levels. The records of nodes sort before the shared ones, then by key, then by
# index. Each record summarizes its subtree in `latest` and `has_value`.

cdef struct key_range_t:
    slice_t prefix
    bint shared                     # the shared records, or else those of all nodes


cdef inline int range_compare(const record_t* record, const key_range_t* keys) noexcept nogil:
    """0 if the record is in the range, negative if it sorts before it, else positive."""
    cdef int order = record.shared - keys.shared
    return order or slice_compare(slice_head(record_key(record), keys.prefix.len), keys.prefix)


cdef inline bint sorts_after(const record_t* record, bint shared, slice_t key,
                             uint64_t index) noexcept nogil:
    cdef int order = record.shared - shared
    order = order or slice_compare(record_key(record), key)
    return order > 0 if order else record.index > index


# --- changes ------------------------------------------------------------------------------------

cdef inline int keys_side(const record_t* top, const record_t* record) noexcept nogil:
    """The child of `top` below which `record` belongs."""
    if planted(BUG_INDEX_STUCK) and top.index == record.index and slice_equal(
            record_key(top), record_key(record)) and top.shared == record.shared:
        return <size_t>top < <size_t>record     # the simulator must find that bug, and not crash
    return not sorts_after(top, record.shared, record_key(record), record.index)


cdef inline void keys_prefetch(const record_t* record) noexcept nogil:
    """In a large store, most of a search is the wait for memory."""
    if record != NULL:
        prefetch(&record.latest)
        prefetch(record_key(record).ptr)


cdef inline record_t* keys_summarize(record_t* top) noexcept nogil:
    cdef int side
    top.latest = top.index
    top.has_value = top.kind == RECORD_VALUE
    for side in range(2):
        if top.children[side] != NULL:
            top.latest = max(top.latest, top.children[side].latest)
            top.has_value |= top.children[side].has_value
    return top


cdef void keys_split(record_t* top, const record_t* record, record_t** before,
                     record_t** after) noexcept nogil:
    """Divide a subtree into the records that sort before `record`, and those after it."""
    if top == NULL:
        before[0] = after[0] = NULL
        return
    if keys_side(top, record):
        before[0] = top
        keys_split(top.children[1], record, &top.children[1], after)
    else:
        after[0] = top
        keys_split(top.children[0], record, before, &top.children[0])
    keys_summarize(top)


cdef void keys_insert(record_t** link, record_t* record) noexcept nogil:
    """Add the record with the highest index to the tree at `link`."""
    cdef record_t* top = link[0]
    while top != NULL and top.rank >= record.rank:
        keys_prefetch(top.children[0])
        keys_prefetch(top.children[1])
        top.latest = record.index
        top.has_value |= record.kind == RECORD_VALUE
        link = &top.children[keys_side(top, record)]
        top = link[0]
    keys_split(top, record, &record.children[0], &record.children[1])
    link[0] = keys_summarize(record)


cdef record_t* keys_join(record_t* left, record_t* right) noexcept nogil:
    if left == NULL or right == NULL:
        return right if left == NULL else left
    if left.rank > right.rank:
        left.children[1] = keys_join(left.children[1], right)
        return keys_summarize(left)
    right.children[0] = keys_join(left, right.children[0])
    return keys_summarize(right)


cdef record_t* keys_remove(record_t* top, const record_t* record) noexcept nogil:
    """Remove a record from the subtree that has it, and return the subtree's new top."""
    cdef int side
    if top == record:
        return keys_join(top.children[0], top.children[1])
    side = keys_side(top, record)
    top.children[side] = keys_remove(top.children[side], record)
    # A summary that cannot have changed is not renewed: the other child is rarely in the cache.
    if top.latest == record.index or top.kind != RECORD_VALUE:
        keys_summarize(top)
    return top


# --- searches -----------------------------------------------------------------------------------

cdef const record_t* keys_narrow(const record_t* top, const key_range_t* keys) noexcept nogil:
    """The highest record of a subtree that is in the range, or NULL. All others are below it."""
    cdef int order
    while top != NULL:
        order = range_compare(top, keys)
        if order == 0:
            break
        top = top.children[order < 0]
    return top


cdef bint keys_have_value(const record_t* top, const key_range_t* keys) noexcept nogil:
    top = keys_narrow(top, keys)
    return top != NULL and top.has_value and (
        top.kind == RECORD_VALUE or keys_have_value(top.children[0], keys)
        or keys_have_value(top.children[1], keys))


cdef uint64_t keys_last_change(const record_t* top, const key_range_t* keys,
                               uint64_t found) noexcept nogil:
    """The highest index in the range, or `found` if that is higher."""
    cdef int newer
    if top != NULL and top.latest > found:
        top = keys_narrow(top, keys)
    if top == NULL or top.latest <= found:
        return found
    newer = top.children[1] != NULL and top.children[1].latest == top.latest
    found = keys_last_change(top.children[newer], keys, max(found, top.index))
    return keys_last_change(top.children[not newer], keys, found)


cdef const record_t* keys_first_change(const record_t* top, const key_range_t* keys, uint64_t since,
                                       const record_t* found, int* budget) noexcept nogil:
    """The record in the range that changed first after `since`, or `found` if that changed earlier.
    Each visit lowers `budget`. If it ends below 0, the result is not valid."""
    top = keys_narrow(top, keys)
    if top == NULL or top.latest <= since or budget[0] < 0:
        return found
    budget[0] -= 1
    if top.index > since and (found == NULL or top.index < found.index):
        found = top
    found = keys_first_change(top.children[0], keys, since, found, budget)
    return keys_first_change(top.children[1], keys, since, found, budget)
