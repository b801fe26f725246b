# paged_array.pxi: a paged array of fixed-size items. Growing it never moves or copies an item.
#
# So a pointer to an item stays valid while the item lives, and growing costs the same at any size.

cdef enum:
    PAGE_BITS = 8
    PAGE_ITEMS = 1 << PAGE_BITS

cdef struct pages_t:
    void** pages
    uint32_t count              # capacity in items
    uint32_t room               # capacity of the page list
    uint32_t item_bytes


cdef inline void pages_init(pages_t* self, size_t item_bytes) noexcept nogil:
    memset(self, 0, sizeof(pages_t))
    self.item_bytes = <uint32_t>item_bytes


cdef bint pages_grow(pages_t* self) noexcept nogil:
    """Adds a zeroed page; False if out of memory."""
    cdef uint32_t number = self.count >> PAGE_BITS
    if self.count >= <uint32_t>1 << 30:
        return False
    if number == self.room and not array_grow(
            <void**>&self.pages, &self.room, sizeof(void*), 4):
        return False
    self.pages[number] = calloc(PAGE_ITEMS, self.item_bytes)
    if self.pages[number] == NULL:
        return False
    self.count += PAGE_ITEMS
    return True


cdef void pages_free(pages_t* self) noexcept nogil:
    cdef uint32_t number
    for number in range(self.count >> PAGE_BITS):
        free(self.pages[number])
    free(self.pages)
    pages_init(self, self.item_bytes)


cdef inline void* page_of(const pages_t* self, uint32_t at) noexcept nogil:
    """The page that holds item `at`; its index within the page is `in_page(at)`."""
    return self.pages[at >> PAGE_BITS]


cdef inline uint32_t in_page(uint32_t at) noexcept nogil:
    return at & (PAGE_ITEMS - 1)
