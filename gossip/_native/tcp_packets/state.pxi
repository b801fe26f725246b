# state.pxi: the data structures of packet connections.
#
# A packet connection is a long-lived TCP connection that carries packets in one direction, from the
# node that dialed it. The receiver sends one byte, the greeting, and nothing else. Replies use a
# separate connection to the sender's advertised address. So no packets are ever sent on a
# connection that a stranger opened, and a reply proves that the advertised address works, as with
# UDP.

cdef enum:
    GROUP_SLOTS = 384       # the limits in gossip/_io/limits.py stay within this
    DRAINING_MAX = 64
    FAILED_PEERS_MAX = 64

cdef enum PacketRole:
    UNUSED
    OUTBOUND
    FROM_MEMBER
    FROM_STRANGER           # inbound, until a valid packet comes from a member
    DRAINING                # inbound and half-closed, until the member has closed its side too
    ROLES

cdef struct packet_connection_t:
    addr_t peer             # outbound only
    uint8_t role
    bint greeted
    short events            # what the poller waits for
    int fd
    int error               # outbound: the errno of a failed connect or send, else 0
    int64_t opened_ns
    int64_t used_ns         # time of the last packet; FROM_STRANGER, DRAINING: when it got the role
    uint8_t* buffer         # unsent frames, or the start of a received one; NULL if `size` is 0
    size_t size

cdef struct group_t:        # the connections of one direction
    int first_fd            # where its slots begin in the table's `fds`
    int used                # one more than the highest slot in use
    int[<int>ROLES] counts
    packet_connection_t[GROUP_SLOTS] slots

cdef struct packets_t:
    # Protects `outbound`, because any thread may send. Never call the core while holding it.
    pthread_mutex_t mutex
    bint closed
    group_t outbound
    addr_t[FAILED_PEERS_MAX] failed_peers   # a ring: their last outbound connection has failed
    uint32_t failures       # how many entries were ever written to that ring
    group_t inbound         # under the table's mutex

cdef struct packet_limits_t:    # gossip/_io/limits.py explains them
    int outbound_kept, connections_max, strangers_max
    int unsent_bytes, ack_timeout_ms
    int64_t refusal_ns, stranger_ns

cdef struct packet_counts_t:
    size_t outbound, members, strangers, buffered_bytes
