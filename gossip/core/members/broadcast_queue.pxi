# broadcast_queue.pxi: the transmit-limited queue (protocol §14). It stores payloads and their names
# without interpreting them.
#
# The order is: fewest transmits first, then longest, then newest. A tier holds the items with the
# same transmit count. A packet is filled tier by tier, always with the first item that still fits.
# With 100,000 items queued this must not be a search, so the queue has three parts:
#
#   - A tier has one bucket per length, and a bitmap of the lengths that are present, so "the
#     longest that fits" is one find-last-set. Buckets are in pages of 64 lengths, which exist only
#     while they hold an item.
#   - A bucket is a list, newest first. New items go to its front. Items promoted from the tier
#     below nearly always belong at the end, at the front, or next to the previous insertion, which
#     the bucket remembers (`finger`).
#   - Names are in a keyed hash map, so a newer claim finds the one it supersedes.
#
# queue_add allocates each item with one malloc. Filling a packet rarely allocates, and then only a
# page or a tier. If that fails, the item stays in its tier.
#
# This is memberlist's order. It suits claims, which are about different members. User events must
# arrive in order, so their queue is ordered only by age, whatever the transmit count: it is one
# list, and its items stay in it while they are sent.

cdef extern from *:
    int highest_bit_zeros "__builtin_clzll"(unsigned long long word) noexcept nogil
    int lowest_bit_zeros "__builtin_ctzll"(unsigned long long word) noexcept nogil

cdef enum QueueOrder:
    ORDER_LENGTH                # memberlist's, above
    ORDER_OLDEST                # the oldest goes first
    ORDER_NEWEST

cdef struct broadcast_t:
    entry_t entry               # in the map of names, if it has one
    broadcast_t* newer          # in the bucket
    broadcast_t* older          # in the bucket; or the next in the in-flight or finished list
    uint64_t id                 # higher is newer
    uint32_t length             # of the payload
    uint32_t notify             # ID reported when the item finishes; 0: no report
    uint16_t transmits          # its tier: the transmit count plus `behind`
    uint16_t behind             # number of tiers that are sent before this item
    uint8_t name_len            # 0: unnamed; supersedes nothing and is not superseded
    # The payload follows, then the name.

cdef struct bucket_t:
    broadcast_t* newest
    broadcast_t* oldest
    broadcast_t* finger         # the last item inserted anywhere but at the end

cdef struct page_t:
    page_t* next_spare
    uint64_t lengths            # which of the 64 buckets hold items
    bucket_t[64] buckets

cdef struct tier_t:
    uint32_t count
    uint64_t* summary           # bitmap of allocated pages; NULL: the tier was never used
    page_t** pages              # NULL for an empty page; in the same allocation as `summary`

cdef struct queue_t:
    uint8_t order
    uint32_t count
    uint32_t count_behind       # how many of the items were queued behind others
    size_t bytes                # memory used by all items
    uint64_t dropped            # items evicted by a limit before their last transmit
    bucket_t line               # all items, if the queue is ordered by age
    uint32_t line_unsent        # how many of them were never sent
    uint32_t max_length
    uint32_t pages_per_tier
    uint32_t lowest             # all items are in tiers [lowest, highest]; the ends may be empty
    uint32_t highest
    uint32_t tier_capacity
    tier_t* tiers
    page_t* spare_pages
    uint64_t next_id
    map_t names
    uint64_t seed
    broadcast_t* finished       # oldest first
    broadcast_t* finished_last

# The items that were already packed for one destination and are not yet requeued. In a queue
# ordered by age, items are not taken out of their list; instead, `next` marks the item at which the
# destination's next packet starts.
cdef struct inflight_t:
    broadcast_t* first
    broadcast_t* last
    broadcast_t* next
    bint begun
    uint32_t count
    size_t bytes

# Copies a payload into the packet, and returns whether another may follow. Must not modify the
# queue.
ctypedef bint (*take_fn)(void* ctx, slice_t payload) noexcept nogil

# Whether an item is still worth sending. Must not touch the queue.
ctypedef bint (*keep_fn)(void* ctx, slice_t name, slice_t payload) noexcept nogil


cdef void queue_init(queue_t* self, uint8_t order, uint32_t max_length,
                     uint64_t seed) noexcept nogil:
    """An empty queue for payloads of up to `max_length` bytes; `seed` keys the map of names."""
    memset(self, 0, sizeof(queue_t))
    self.order = order
    self.max_length = min(max_length, <uint32_t>BROADCAST_BYTES_MAX)
    self.pages_per_tier = (self.max_length >> 6) + 1
    map_init(&self.names)
    self.seed = seed


cdef void queue_free(queue_t* self) noexcept nogil:
    cdef uint32_t at
    cdef page_t* page
    queue_clear(self)
    while queue_next_finished(self):
        pass
    while self.spare_pages != NULL:
        page = self.spare_pages
        self.spare_pages = page.next_spare
        free(page)
    for at in range(self.tier_capacity):
        free(self.tiers[at].summary)
    free(self.tiers)
    map_free(&self.names)
    queue_init(self, self.order, self.max_length, self.seed)


# ---- items

cdef inline size_t broadcast_size(const broadcast_t* item) noexcept nogil:
    return sizeof(broadcast_t) + item.length + item.name_len


cdef inline slice_t broadcast_payload(const broadcast_t* item) noexcept nogil:
    return slice_of(<const uint8_t*>item + sizeof(broadcast_t), item.length)


cdef slice_t broadcast_name(const broadcast_t* item) noexcept nogil:
    return slice_of(<const uint8_t*>item + sizeof(broadcast_t) + item.length, item.name_len)


cdef broadcast_t* broadcast_new(
    queue_t* self, slice_t name, slice_t payload, uint32_t notify
) noexcept nogil:
    cdef uint8_t* to
    cdef broadcast_t* item
    item = <broadcast_t*>malloc(sizeof(broadcast_t) + payload.len + name.len)
    if item == NULL:
        return NULL
    memset(item, 0, sizeof(broadcast_t))
    item.length = payload.len
    item.notify = notify
    item.name_len = <uint8_t>name.len
    to = <uint8_t*>item + sizeof(broadcast_t)
    if payload.len:
        memcpy(to, payload.ptr, payload.len)
    if name.len:
        memcpy(to + payload.len, name.ptr, name.len)
        item.entry.hash = hash_bytes(self.seed, name.ptr, name.len)
    return item


# ---- names

cdef broadcast_t* names_find(const queue_t* self, slice_t name, uint64_t hash) noexcept nogil:
    cdef entry_t* entry = map_first(&self.names, hash)
    cdef broadcast_t* item
    while entry != NULL:
        item = <broadcast_t*>entry
        if entry.hash == hash and slice_equal(broadcast_name(item), name):
            return item
        entry = entry.next
    return NULL


# ---- buckets: one tier, one length

cdef broadcast_t* bucket_search(const bucket_t* bucket, uint64_t id) noexcept nogil:
    """Returns the item after which an item with this `id` must be inserted. `id` must lie between
    those of the bucket's newest and oldest item. The search advances from both ends and from the
    finger in turn, so it costs only the distance from the nearest of the three."""
    cdef broadcast_t* down = bucket.newest
    cdef broadcast_t* up = bucket.oldest
    cdef broadcast_t* near = bucket.finger if bucket.finger != NULL else down
    while True:
        if down.older.id < id:
            return down
        down = down.older
        up = up.newer
        if up.id > id:
            return up
        if near.id < id:
            near = near.newer
            if near.id > id:
                return near
        elif near.older.id < id:
            return near
        else:
            near = near.older


cdef inline void bucket_put(bucket_t* bucket, broadcast_t* item) noexcept nogil:
    item.newer = NULL
    item.older = NULL
    if bucket.newest == NULL:
        pass
    elif item.id > bucket.newest.id:
        item.older = bucket.newest
    elif item.id < bucket.oldest.id:
        item.newer = bucket.oldest
    else:
        item.newer = bucket_search(bucket, item.id)
        item.older = item.newer.older
    if item.newer != NULL:
        item.newer.older = item
    else:
        bucket.newest = item
    if item.older != NULL:
        item.older.newer = item
        bucket.finger = item
    else:
        bucket.oldest = item


cdef inline void bucket_drop(bucket_t* bucket, broadcast_t* item) noexcept nogil:
    if bucket.finger == item:
        bucket.finger = item.older if item.older != NULL else item.newer
    if item.newer != NULL:
        item.newer.older = item.older
    else:
        bucket.newest = item.older
    if item.older != NULL:
        item.older.newer = item.newer
    else:
        bucket.oldest = item.newer


# ---- tiers

cdef tier_t* queue_allocate_tier(queue_t* self, uint32_t transmits) noexcept nogil:
    """NULL if out of memory or beyond BROADCAST_TIERS_MAX."""
    cdef uint32_t capacity
    cdef tier_t* tiers
    cdef tier_t* tier
    cdef uint32_t words = (self.pages_per_tier + 63) >> 6
    if transmits >= BROADCAST_TIERS_MAX:
        return NULL
    if transmits >= self.tier_capacity:
        capacity = max(transmits + 1, self.tier_capacity + 8)
        tiers = <tier_t*>realloc(self.tiers, capacity * sizeof(tier_t))
        if tiers == NULL:
            return NULL
        memset(&tiers[self.tier_capacity], 0, (capacity - self.tier_capacity) * sizeof(tier_t))
        self.tiers = tiers
        self.tier_capacity = capacity
    tier = &self.tiers[transmits]
    if tier.summary == NULL:
        tier.summary = <uint64_t*>calloc(self.pages_per_tier + words, 8)
        if tier.summary == NULL:
            return NULL
        tier.pages = <page_t**>(tier.summary + words)
    return tier


cdef inline tier_t* queue_tier(queue_t* self, uint32_t transmits) noexcept nogil:
    """The tier for this transmit count, allocated on demand; NULL if that fails."""
    if transmits < self.tier_capacity and self.tiers[transmits].summary != NULL:
        return &self.tiers[transmits]
    return queue_allocate_tier(self, transmits)


cdef inline page_t* tier_page(queue_t* self, tier_t* tier, uint32_t number) noexcept nogil:
    """The page, allocated on demand; NULL if out of memory."""
    cdef page_t* page = tier.pages[number]
    if page != NULL:
        return page
    page = self.spare_pages
    if page != NULL:
        self.spare_pages = page.next_spare
    else:
        page = <page_t*>calloc(1, sizeof(page_t))
        if page == NULL:
            return NULL
    tier.pages[number] = page
    tier.summary[number >> 6] |= <uint64_t>1 << (number & 63)
    return page


cdef inline int32_t tier_longest(const tier_t* tier, uint32_t limit) noexcept nogil:
    """The greatest length <= limit that is present, -1 if there is none."""
    cdef uint32_t number = limit >> 6
    cdef int32_t word = number >> 6
    cdef uint64_t pages = tier.summary[word] & (~<uint64_t>0 >> (63 - (number & 63)))
    cdef uint64_t lengths
    cdef uint32_t at
    while True:
        while pages == 0:
            word -= 1
            if word < 0:
                return -1
            pages = tier.summary[word]
        at = (word << 6) + 63 - highest_bit_zeros(pages)
        lengths = tier.pages[at].lengths
        if at == number:
            lengths &= ~<uint64_t>0 >> (63 - (limit & 63))
        if lengths:
            return (at << 6) + 63 - highest_bit_zeros(lengths)
        pages &= ~(<uint64_t>1 << (at & 63))    # all items of that page are too long


cdef uint32_t tier_shortest(const tier_t* tier) noexcept nogil:
    """The least length in a tier that is not empty."""
    cdef uint32_t word = 0
    cdef uint32_t number
    while tier.summary[word] == 0:
        word += 1
    number = (word << 6) + lowest_bit_zeros(tier.summary[word])
    return (number << 6) + lowest_bit_zeros(tier.pages[number].lengths)


cdef inline bint queue_put(queue_t* self, broadcast_t* item, uint32_t transmits) noexcept nogil:
    """Inserts an item into a tier. Returns False, and changes nothing, if out of memory."""
    cdef uint32_t bit = item.length & 63
    cdef page_t* page
    cdef tier_t* tier
    if self.order != ORDER_LENGTH:
        bucket_put(&self.line, item)
        self.line_unsent += item.transmits == 0
        return True
    tier = queue_tier(self, transmits)
    if tier == NULL:
        return False
    page = tier_page(self, tier, item.length >> 6)
    if page == NULL:
        return False
    item.transmits = <uint16_t>transmits
    bucket_put(&page.buckets[bit], item)
    page.lengths |= <uint64_t>1 << bit
    tier.count += 1
    self.lowest = min(self.lowest, transmits)
    self.highest = max(self.highest, transmits)
    return True


cdef inline void queue_unlink(queue_t* self, broadcast_t* item) noexcept nogil:
    """Unlinks an item from its tier. A page that becomes empty goes to the spare list."""
    cdef tier_t* tier
    cdef uint32_t number = item.length >> 6
    cdef uint32_t bit = item.length & 63
    cdef page_t* page
    if self.order != ORDER_LENGTH:
        bucket_drop(&self.line, item)
        self.line_unsent -= item.transmits == 0
        return
    tier = &self.tiers[item.transmits]
    page = tier.pages[number]
    tier.count -= 1
    bucket_drop(&page.buckets[bit], item)
    if page.buckets[bit].newest != NULL:
        return
    page.lengths &= ~(<uint64_t>1 << bit)
    if page.lengths == 0:
        tier.pages[number] = NULL
        tier.summary[number >> 6] &= ~(<uint64_t>1 << (number & 63))
        page.next_spare = self.spare_pages
        self.spare_pages = page


cdef void queue_finish(queue_t* self, broadcast_t* item) noexcept nogil:
    """Finish an item that was removed from its tier."""
    self.count -= 1
    self.count_behind -= item.behind != 0
    self.bytes -= broadcast_size(item)
    if item.name_len:
        map_drop(&self.names, &item.entry)
    if item.notify == 0:
        free(item)
        return
    item.older = NULL
    if self.finished == NULL:
        self.finished = item
    else:
        self.finished_last.older = item
    self.finished_last = item


cdef void queue_tighten(queue_t* self) noexcept nogil:
    """Shrink the range of tiers to those that have items."""
    while self.lowest < self.highest and self.tiers[self.lowest].count == 0:
        self.lowest += 1
    while self.highest > self.lowest and self.tiers[self.highest].count == 0:
        self.highest -= 1


cdef void queue_end(queue_t* self, broadcast_t* item) noexcept nogil:
    """Removes a queued item early, because it is superseded or evicted."""
    queue_unlink(self, item)
    queue_finish(self, item)


# ---- the queue

cdef bint queue_reserve(queue_t* self, uint32_t transmits, uint32_t length) noexcept nogil:
    """Allocates the tier and page for a new item; False if out of memory."""
    cdef tier_t* tier
    if self.order != ORDER_LENGTH:
        return True
    tier = queue_tier(self, transmits)
    return tier != NULL and tier_page(self, tier, length >> 6) != NULL


cdef bint queue_add(
    queue_t* self, slice_t name, uint32_t behind, slice_t payload, uint32_t notify,
    uint32_t skipped=0,
) noexcept nogil:
    """Queues a payload after `behind` tiers of others, as if it had already been sent `skipped`
    times. A named item replaces the item of the same name. Returns False, and changes nothing, if
    the payload is too long or there is no memory."""
    cdef broadcast_t* item
    cdef broadcast_t* old = NULL
    if payload.len > self.max_length or name.len > NAME_BYTES_MAX:
        return False
    if name.len and not map_reserve(&self.names):
        return False
    # Reserve the page first. If removing the old item empties it, it is still on the spare list.
    if not queue_reserve(self, behind + skipped, payload.len):
        return False
    item = broadcast_new(self, name, payload, notify)
    if item == NULL:
        return False
    if name.len:
        old = names_find(self, name, item.entry.hash)
        if old != NULL:
            queue_end(self, old)
        map_put(&self.names, &item.entry)
    self.next_id += 1
    item.id = self.next_id
    self.count += 1
    self.count_behind += behind != 0
    self.bytes += broadcast_size(item)
    item.behind = <uint16_t>behind
    queue_put(self, item, behind + skipped)
    if self.count > BROADCASTS_MAX:
        queue_prune(self, BROADCASTS_MAX)
    return True


cdef inline void inflight_init(inflight_t* aside) noexcept nogil:
    memset(aside, 0, sizeof(inflight_t))


cdef inline void inflight_count(inflight_t* aside, const broadcast_t* item) noexcept nogil:
    aside.count += 1
    aside.bytes += broadcast_size(item)


cdef inline void inflight_add(inflight_t* aside, broadcast_t* item) noexcept nogil:
    inflight_count(aside, item)
    item.older = NULL
    if aside.first == NULL:
        aside.first = item
    else:
        aside.last.older = item
    aside.last = item


cdef void queue_return(queue_t* self, inflight_t* aside) noexcept nogil:
    """Requeues the in-flight items, each one tier higher."""
    cdef broadcast_t* rest = aside.first
    cdef broadcast_t* item
    while rest != NULL:
        item = rest
        rest = item.older
        if not queue_put(self, item, item.transmits + 1):
            # Out of memory. The old tier still exists, but its page may have been reused.
            if not queue_put(self, item, item.transmits):
                queue_finish(self, item)
    inflight_init(aside)


cdef uint32_t queue_fill_by_age(
    queue_t* self, uint32_t overhead, uint32_t limit, uint32_t transmit_limit,
    take_fn take, void* ctx, inflight_t* aside,
) noexcept nogil:
    """The variant of queue_fill_packet for a queue ordered by age. An item that does not fit is not
    skipped: the next packet begins with it."""
    cdef uint32_t used = 0
    cdef bint more = True
    cdef broadcast_t* item = aside.next
    cdef broadcast_t* next_
    if not aside.begun:
        item = self.line.oldest if self.order == ORDER_OLDEST else self.line.newest
    aside.begun = True
    while more and item != NULL and used + overhead + item.length <= limit:
        next_ = item.newer if self.order == ORDER_OLDEST else item.older
        more = take(ctx, broadcast_payload(item))
        used += overhead + item.length
        self.line_unsent -= item.transmits == 0
        item.transmits += 1
        if item.transmits >= transmit_limit:
            queue_unlink(self, item)
            queue_finish(self, item)
        else:
            inflight_count(aside, item)
        item = next_
    aside.next = item
    return used


cdef uint32_t queue_fill_packet(
    queue_t* self, uint32_t overhead, uint32_t limit, uint32_t transmit_limit,
    take_fn take, void* ctx, inflight_t* aside,
) noexcept nogil:
    """Fills one packet of up to `limit` bytes; each item costs its length plus `overhead`. Returns
    the bytes used.

    Items that must be sent again are set aside, so that the next packet to the same destination
    gets other items. Do not add or prune until queue_return.
    """
    cdef uint32_t used = 0
    cdef uint32_t transmits, last
    cdef int32_t length
    cdef bint more = True
    cdef tier_t* tier
    cdef broadcast_t* item
    cdef broadcast_t* older = NULL
    if self.count == 0:
        return 0
    if self.order != ORDER_LENGTH:
        return queue_fill_by_age(self, overhead, limit, transmit_limit, take, ctx, aside)
    queue_tighten(self)
    transmits = self.lowest
    last = self.highest
    while more and transmits <= last and used + overhead < limit:
        item = older        # as long as the last item: if it fits, no longer one does
        if item == NULL or used + overhead + item.length > limit:
            tier = &self.tiers[transmits]
            older, length = NULL, -1
            if tier.count:
                length = tier_longest(tier, min(limit - used - overhead, self.max_length))
            if length < 0:
                transmits += 1
                continue
            item = tier.pages[length >> 6].buckets[length & 63].newest
        older = item.older
        queue_unlink(self, item)
        more = take(ctx, broadcast_payload(item))
        used += overhead + item.length
        if (transmits + 1 >= transmit_limit + item.behind
                or (item.behind and transmits + 1 == BROADCAST_TIERS_MAX)):
            queue_finish(self, item)
        else:
            inflight_add(aside, item)
    return used


cdef inline uint32_t queue_take(
    queue_t* self, uint32_t overhead, uint32_t limit, uint32_t transmit_limit,
    take_fn take, void* ctx,
) noexcept nogil:
    """Fills a single packet, and requeues its items at once."""
    cdef inflight_t aside
    cdef uint32_t used
    inflight_init(&aside)
    used = queue_fill_packet(self, overhead, limit, transmit_limit, take, ctx, &aside)
    queue_return(self, &aside)
    return used


cdef inline uint32_t queue_unsent(const queue_t* self) noexcept nogil:
    """The number of items that were never sent."""
    if self.order != ORDER_LENGTH:
        return self.line_unsent
    return self.tiers[0].count if self.tier_capacity else 0


cdef broadcast_t* queue_last(queue_t* self) noexcept nogil:
    """The item to drop first. In memberlist's order, that is the oldest of the shortest items in
    the highest tier. In a queue ordered by age, it is the oldest item."""
    cdef uint32_t length
    cdef tier_t* tier
    if self.order != ORDER_LENGTH:
        return self.line.oldest
    queue_tighten(self)
    tier = &self.tiers[self.highest]
    length = tier_shortest(tier)
    return tier.pages[length >> 6].buckets[length & 63].oldest


cdef void queue_clear(queue_t* self) noexcept nogil:
    """Finishes all items."""
    while self.count:
        queue_end(self, queue_last(self))


cdef void queue_prune(queue_t* self, uint32_t k) noexcept nogil:
    """Drops items, in the order of queue_last, until `k` are left."""
    while self.count > k:
        self.dropped += 1
        queue_end(self, queue_last(self))


cdef void queue_bound(queue_t* self, size_t bytes) noexcept nogil:
    """Like queue_prune, until the items use at most `bytes`."""
    while self.bytes > bytes:
        self.dropped += 1
        queue_end(self, queue_last(self))


cdef void queue_filter(queue_t* self, keep_fn keep, void* ctx) noexcept nogil:
    """Drops the named items for which `keep` returns False."""
    cdef broadcast_t* item
    cdef entry_t* entry
    cdef uint32_t bucket
    for bucket in range(self.names.buckets):
        entry = map_head(&self.names, bucket)[0]
        while entry != NULL:
            item = <broadcast_t*>entry
            entry = entry.next
            if not keep(ctx, broadcast_name(item), broadcast_payload(item)):
                self.dropped += 1
                queue_end(self, item)


cdef uint32_t queue_next_finished(queue_t* self) noexcept nogil:
    """Pops the oldest finished item and returns its `notify`; 0 if there is none."""
    cdef broadcast_t* item = self.finished
    cdef uint32_t notify
    if item == NULL:
        return 0
    notify = item.notify
    self.finished = item.older
    free(item)
    return notify
