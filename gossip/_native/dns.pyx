"""A DNS response cache that serves a UDP socket on its own thread, without the GIL.

Python builds the responses; this module knows no names or services. It looks up a query by its
bytes, and shuffles the cached records as `pack` in servers/dns/wire.py does. Every other datagram
is forwarded to the event loop.
"""

from libc.stdint cimport int64_t, uint8_t, uint32_t, uint64_t
from libc.stdlib cimport calloc, free
from libc.string cimport memcmp, memcpy, memset

cimport cython

from gossip._core cimport (
    Swim,
    gossip_count,
    gossip_read,
    hash_bytes,
    rng_below,
    rng_seed,
    rng_t,
    swim_member_changes,
    swim_record_changes,
)
from gossip._native.system cimport (
    MSG_DONTWAIT,
    MSG_NOSIGNAL,
    POLLIN,
    POLLNVAL,
    gossip_datagram,
    gossip_poll,
    gossip_receive,
    gossip_send,
    iovec,
    pollfd,
    pthread_mutex_init,
    pthread_mutex_lock,
    pthread_mutex_t,
    pthread_mutex_unlock,
)
from gossip._native.udp cimport monotonic_ns

cdef extern from "<sys/socket.h>" nogil:
    ssize_t send(int fd, const void* data, size_t size, int flags)

cdef enum:
    HEAD = 12                   # bytes of the header
    LABEL_BYTES = 63
    NAME_BYTES = 255
    OPT_BYTES = 9               # size of the EDNS record up to its options length
    KEY_BYTES = HEAD + NAME_BYTES + 4 + OPT_BYTES
    POINTER_END = 0x4000
    PACKET_BYTES = 65536
    CLIENT = 32                 # bytes reserved for a socket address
    BATCH = 16
    BUCKETS = 1024
    CODES = 16

CLIENT_BYTES = CLIENT

# The cache key of a query. It leaves out the ID, the case of the name, and EDNS options such as the
# cookie that `dig` generates each time.
cdef struct query_key_t:
    uint8_t[KEY_BYTES] key
    uint32_t size               # of the key
    uint32_t end                # offset in the packet after name, type and class

cdef struct record_t:
    const uint8_t* data         # the answer record, then its record for the Additional section
    uint32_t size, target, extra
    uint64_t* named             # number of the last response that included its additional record
    bint brings                 # whether the current response includes its additional record

# A cached response. One allocation holds this struct, then the array of `record_t`, then one
# counter per record (see `named`), then the encoded bytes.
cdef struct cached_t:
    cached_t* next
    query_key_t question
    uint32_t flags, count, wanted, needed, authority, edns
    int64_t room
    uint64_t draws
    record_t* records
    const uint8_t* ending       # the authority section, then the EDNS record

cdef struct mmsg_t:
    gossip_datagram[BATCH] headers
    iovec[BATCH] vectors
    uint8_t[BATCH][CLIENT + PACKET_BYTES] slots     # the client's address, then the packet


cdef inline uint32_t word_at(const uint8_t* at) noexcept nogil:
    return at[0] << 8 | at[1]


cdef inline uint8_t* put_word(uint8_t* out, uint32_t word) noexcept nogil:
    out[0], out[1] = <uint8_t>(word >> 8), <uint8_t>word
    return out + 2


cdef inline uint8_t* put(uint8_t* out, const uint8_t* data, size_t size) noexcept nogil:
    memcpy(out, data, size)
    return out + size


cdef bint read_query(const uint8_t* packet, size_t size, query_key_t* question) noexcept nogil:
    """Computes the cache key. Returns False unless the packet is a query with one question,
    followed by at most an EDNS record."""
    cdef uint32_t at = HEAD
    cdef uint32_t i
    if size <= HEAD or packet[2] & 0xF8 or memcmp(packet + 4, b"\0\1\0\0\0\0\0", 7) != 0:
        return False
    while packet[at]:
        if packet[at] > LABEL_BYTES:
            return False
        at += 1 + packet[at]
        if at >= size or at - HEAD >= NAME_BYTES:
            return False
    question.end = question.size = at + 5
    if question.end > size or packet[11] > 1:
        return False
    if packet[11]:
        question.size += OPT_BYTES
        if (question.size + 2 > size or memcmp(packet + question.end, b"\0\0\x29", 3) != 0
                or question.size + 2 + word_at(packet + question.size) > size):
            return False
    memcpy(question.key, packet, question.size)
    put_word(question.key, 0)
    for i in range(HEAD, at):
        if c'A' <= packet[i] <= c'Z':           # label lengths are all below 'A'
            question.key[i] |= 0x20
    return True


cdef size_t draw(cached_t* answer, const uint8_t* packet, rng_t* rng, uint8_t* out) noexcept nogil:
    """Writes the response to a query, with its records shuffled, and returns its size."""
    cdef uint8_t* at = put(out, packet, answer.question.end)
    cdef record_t* record
    cdef int64_t room = answer.room
    cdef uint32_t end = answer.question.end
    cdef uint32_t count = 0, extras = 0
    cdef uint32_t i
    answer.draws += 1
    while count < answer.wanted:
        record = &answer.records[count]
        i = rng_below(rng, answer.count - count)
        record[0], record[i] = record[i], record[0]
        record.brings = record.extra and record.named[0] != answer.draws
        room -= record.size
        if record.brings:
            record.named[0] = answer.draws
            room -= record.extra
            room -= 2 if at - out + record.size - record.target < POINTER_END else record.target
        if room < 0:
            break
        at = put(at, record.data, record.size)
        count += 1
    at = put(at, answer.ending, answer.authority)
    for i in range(count):
        record = &answer.records[i]
        end += record.size
        if record.brings:
            if end - record.target < POINTER_END:
                at = put_word(at, 0xC000 | (end - record.target))
            else:
                at = put(at, out + end - record.target, record.target)
            at = put(at, record.data + record.size, record.extra)
            extras += 1
    at = put(at, answer.ending + answer.authority, answer.edns)
    put_word(out + 2, answer.flags | (0x0200 if count < answer.needed else 0))
    put_word(out + 6, count)
    put_word(out + 8, answer.authority > 0)
    put_word(out + 10, extras + (answer.edns > 0))
    return at - out


cdef cached_t* cached_new(bytes packet, plan, size_t* size) except NULL:
    """Copies a `Plan` of servers/dns/wire.py."""
    cdef cached_t made
    cdef cached_t* answer
    cdef uint64_t* named
    cdef uint8_t* at
    cdef bytes record, target, extra, ending = plan.authority + plan.edns
    cdef tuple found = tuple(plan.found)
    cdef dict firsts = {}
    cdef uint32_t i
    memset(&made, 0, sizeof(made))
    made.flags, made.needed, made.room = plan.flags, plan.needed, plan.room
    made.count, made.wanted = len(found), max(0, min(plan.wanted, len(found)))
    made.authority, made.edns = len(plan.authority), len(plan.edns)
    if not read_query(packet, len(packet), &made.question):
        raise ValueError("this query cannot be cached")
    if made.question.end + max(made.room, 0) + len(ending) > PACKET_BYTES:
        raise ValueError("the answer may not fit into a datagram")
    size[0] = sizeof(made) + made.count * (sizeof(record_t) + sizeof(uint64_t)) + len(ending)
    places = []
    for record, target, extra in found:
        if not record.endswith(target):
            raise ValueError("a record must end with its target")
        size[0] += len(record) + len(extra)
        places.append((record + extra, len(record), len(target),
                       firsts.setdefault(target, len(places))))
    answer = <cached_t*>calloc(1, size[0])
    if answer == NULL:
        raise MemoryError()
    answer[0] = made
    answer.records = <record_t*>(answer + 1)
    named = <uint64_t*>(answer.records + made.count)
    answer.ending = <uint8_t*>(named + made.count)
    at = put(<uint8_t*>answer.ending, ending, len(ending))
    for i in range(made.count):
        record, answer.records[i].size, answer.records[i].target, first = places[i]
        answer.records[i].data = at
        answer.records[i].extra = len(record) - answer.records[i].size
        answer.records[i].named = named + <uint32_t>first
        at = put(at, record, len(record))
    return answer


def key_of(bytes packet not None):
    """The cache key of a query; None if it cannot be cached."""
    cdef query_key_t question
    return question.key[:question.size] if read_query(packet, len(packet), &question) else None


@cython.final
cdef class Repeater:
    """The response cache. Thread-safe, but not usable in a forked child. No thread waits for the
    GIL while it holds the lock."""

    cdef Swim core
    cdef uint64_t secret            # the key of the hash
    cdef uint64_t[CODES] counts     # atomic
    cdef pthread_mutex_t lock       # protects the fields below
    cdef (cached_t*)[BUCKETS] buckets
    cdef rng_t rng
    cdef uint64_t version
    cdef int64_t until_ns

    def __cinit__(self, Swim core not None, uint64_t secret, uint64_t seed):
        self.core, self.secret = core, secret
        rng_seed(&self.rng, seed)
        pthread_mutex_init(&self.lock, NULL)

    def __dealloc__(self):
        cdef cached_t* answer
        cdef int i
        for i in range(BUCKETS):
            while self.buckets[i] != NULL:
                answer = self.buckets[i]
                self.buckets[i] = answer.next
                free(answer)

    def keep(self, bytes packet not None, plan):
        cdef size_t size
        cdef cached_t* answer = cached_new(packet, plan, &size)
        free(self._replace(&answer.question, answer))
        return size

    def drop(self, bytes packet not None):
        cdef query_key_t question
        cdef cached_t* answer = NULL
        if read_query(packet, len(packet), &question):
            answer = self._replace(&question, NULL)
        cdef bint repeated = answer != NULL and answer.draws > 0
        free(answer)
        return repeated

    def changes(self):
        return swim_member_changes(self.core.swim), swim_record_changes(self.core.swim)

    def allow(self, uint64_t version, int64_t ns):
        pthread_mutex_lock(&self.lock)
        self.version, self.until_ns = version, monotonic_ns() + ns
        pthread_mutex_unlock(&self.lock)

    @property
    def allowed(self):
        pthread_mutex_lock(&self.lock)
        cdef bint allowed = self._allowed()
        pthread_mutex_unlock(&self.lock)
        return allowed

    def repeated(self):
        return [gossip_read(&self.counts[code]) for code in range(CODES)]

    def reply(self, bytes packet not None):
        cdef uint8_t[PACKET_BYTES] out
        cdef size_t size = self._reply(packet, len(packet), out)
        return out[:size] if size else None

    def run(self, int fd, int loop_fd):
        cdef mmsg_t* lanes = <mmsg_t*>calloc(2, sizeof(mmsg_t))
        cdef pollfd[2] fds
        if lanes == NULL:
            raise MemoryError()
        fds[0].fd, fds[0].events = fd, <short>POLLIN
        fds[1].fd, fds[1].events = loop_fd, <short>POLLIN
        with nogil:
            while True:
                if gossip_poll(fds, 2, -1) < 0:
                    continue        # a signal
                if fds[1].revents or fds[0].revents & POLLNVAL:
                    break
                self._serve(fd, loop_fd, &lanes[0], &lanes[1])
        free(lanes)

    cdef void _serve(self, int fd, int loop_fd, mmsg_t* asked, mmsg_t* told) noexcept nogil:
        """Serves one batch. If a socket buffer is full, the datagram is lost; clients retry."""
        cdef int i, sent, count = 0
        cdef size_t size
        cdef uint8_t* slot
        for i in range(BATCH):
            point(asked, i, asked.slots[i], CLIENT, PACKET_BYTES)
        for i in range(gossip_receive(fd, asked.headers, BATCH)):
            slot = asked.slots[i]
            size = self._reply(slot + CLIENT, asked.headers[i].msg_len, told.slots[count] + CLIENT)
            if size:
                point(told, count, slot, asked.headers[i].msg_hdr.msg_namelen, size)
                count += 1
            else:
                send(loop_fd, slot, CLIENT + asked.headers[i].msg_len, MSG_DONTWAIT | MSG_NOSIGNAL)
        i = 0
        while i < count:
            sent = gossip_send(fd, &told.headers[i], count - i)
            i += max(sent, 1)

    cdef size_t _reply(self, const uint8_t* packet, size_t size, uint8_t* out) noexcept nogil:
        """Writes the cached response and returns its size; 0 on a miss."""
        cdef query_key_t question
        cdef cached_t* answer
        cdef size_t written = 0
        if not read_query(packet, size, &question):
            return 0
        pthread_mutex_lock(&self.lock)
        answer = self._find_link(&question)[0]
        if answer != NULL and self._allowed():
            written = draw(answer, packet, &self.rng, out)
            gossip_count(&self.counts[answer.flags % CODES], 1)
        pthread_mutex_unlock(&self.lock)
        return written

    cdef bint _allowed(self) noexcept nogil:
        """Whether the cache is enabled and still valid. Both change counters only grow, so an
        unchanged sum means that neither has changed."""
        return (swim_member_changes(self.core.swim) + swim_record_changes(self.core.swim)
                == self.version and monotonic_ns() < self.until_ns)

    cdef cached_t** _find_link(self, const query_key_t* question) noexcept nogil:
        """Returns the address of the chain pointer that points to the cached response. On a miss,
        that pointer is NULL."""
        cdef uint64_t hashed = hash_bytes(self.secret, question.key, question.size)
        cdef cached_t** place = &self.buckets[hashed % BUCKETS]
        while place[0] != NULL and (place[0].question.size != question.size or memcmp(
                place[0].question.key, question.key, question.size) != 0):
            place = &place[0].next
        return place

    cdef cached_t* _replace(self, const query_key_t* question, cached_t* answer) noexcept nogil:
        """Stores a response and returns the old one, for the caller to free. Both may be NULL."""
        pthread_mutex_lock(&self.lock)
        cdef cached_t** place = self._find_link(question)
        cdef cached_t* former = place[0]
        if former != NULL:
            place[0] = former.next
        if answer != NULL:
            answer.next = place[0]
            place[0] = answer
        pthread_mutex_unlock(&self.lock)
        return former


cdef inline void point(mmsg_t* lane, int i, uint8_t* client, unsigned int client_size,
                       size_t size) noexcept nogil:
    """Sets up message header `i`: its data is in slot `i`, and its peer address is `client`."""
    lane.vectors[i].iov_base, lane.vectors[i].iov_len = lane.slots[i] + CLIENT, size
    lane.headers[i].msg_hdr.msg_iov, lane.headers[i].msg_hdr.msg_iovlen = &lane.vectors[i], 1
    lane.headers[i].msg_hdr.msg_name, lane.headers[i].msg_hdr.msg_namelen = client, client_size
