# limits.pxi: every bound of the core, and every reason a packet is dropped for. Nothing else.
#
# The memberlist column of protocol §25 gives the wire's own limits; where ours is tighter the
# comment says why. docs/limits.md explains each to users.

cdef enum:
    # Names and metadata.
    NAME_BYTES_MAX = 255             # memberlist has none; a name must fit a log line and a row
    NAME_SERF_BYTES_MAX = 128        # under the name rule of Serf
    META_BYTES_MAX = 512             # protocol §25
    VSN_BYTES_MAX = 16               # version bytes of a claim; the first six have a meaning
    CLAIM_BYTES_MAX = 2048           # an encoded claim, or an entry of a push/pull
    LABEL_BYTES_MAX = 255            # protocol §8

    # One datagram.
    DATAGRAM_BYTES_MAX = 65536       # protocol §3
    PARTS_MAX = 1024                 # parts of all compounds of one datagram, nested ones included
    COMPOUND_PARTS_MAX = 255         # protocol §5
    PACK_PARTS_MAX = 4096            # messages collected for one destination
    DEPTH_MAX = 8                    # envelopes within envelopes; memberlist has none
    INFLATED_BYTES_MAX = 1 << 17     # decompressed bytes of one datagram, all levels together
    MSGPACK_DEPTH_MAX = 1024         # protocol §2.2
    OCTETS_MAX = 4096                # bytes of a string sent as an array of numbers, §2.2

    # What Python packs for the wire.
    PACK_BYTES_MAX = 65536           # it all goes into one datagram
    PACK_DEPTH_MAX = 8

    # One stream.
    STREAM_SEALED_MAX = 20971520     # protocol §25
    STREAM_INFLATED_MAX = 41943040
    STREAM_NODES_MAX = 1048576
    STREAM_USER_STATE_MAX = 20971520
    STREAM_USER_MESSAGE_MAX = 20971520
    STREAMS_INBOUND_MAX = 127        # protocol §10.3
    STREAMS_FREE_MAX = 112           # open to any address; the others only to those that have few
    STREAMS_SOURCE_MIN = 4           # streams from which on an address no longer has few
    STREAMS_MAX = 512                # in both directions, connections that stay open included
    STREAM_GRANT_BYTES = 1 << 18     # memory that each inbound stream may use in any case
    STREAMS_BYTES_MAX = 1 << 27      # memory of all inbound streams beyond that
    STREAMS_SOURCE_BYTES_MAX = 3 << 24    # the part of it for one address

    # Connections that stay open.
    WATCHED_MAX = 3                  # members that a node watches
    WATCHERS_MAX = 16                # members that may watch it, in addition to STREAMS_INBOUND_MAX
    WATCH_ROWS = 512                 # rows looked at in one probe interval to choose whom to watch
    WATCH_AGAIN_PROBES = 10          # probe intervals until a closed connection is opened again
    WATCH_SHORT_SECONDS = 60         # without them, after the system had no descriptors left
    RESTART_STEP = 10                # run unknown: an incarnation so much higher is a new one

    # Silence.
    NEIGHBOURS_MAX = 8               # members kept ready to send pulses, if nearer ones are silent
    PULSES_MAX = 16                  # acks that one ping can ask for, beside the first
    LISTENERS_MAX = 16               # members that get pulses from a node
    INQUIRIES_MAX = 8                # members that a node inquires about at the same time
    INQUIRY_HELPERS = 3              # members asked to ping one, in a round of an inquiry
    INQUIRY_WITNESSES = 6            # members asked just before the verdict
    INQUIRY_ROUNDS_MAX = 5           # spent waiting for nacks, until there is no verdict
    INQUIRY_ASKED_MAX = 18           # members asked in one inquiry
    INQUIRY_DELAYS_MAX = 8           # steps that may come late, until there is no verdict
    SILENCE_CONFIRMATIONS = 2        # helpers that must have got no answer either
    STRIKES_MAX = 3                  # each doubles the time that one member has to answer
    ALARMS_MAX = 5                   # each doubles the time that all have
    SILENCE_CASES_MAX = 8192         # members that are silent, or were lately
    SILENCE_NEWS_MAX = 32            # messages about them in one packet
    BURSTS_SPARE = 6                 # times in a row that a node passes such messages on at once
    BURSTS_PER_PROBE = 3             # in a probe interval after that, unless a packet is full
    SILENCES_ENDED_PER_SECOND = 4    # more of them count as a false alarm
    SILENT_ASKED_MAX = 64            # silent members that are pinged at once

    # Questions.
    QUESTIONS_HELD_MAX = 64          # questions of others that wait for an answer
    QUESTION_MS_MAX = 3600000        # how long one may wait

    # Keys.
    KEYS_MAX = 32
    REPLAY_WINDOW = 16384            # nonces of a generation; two generations are kept
    NONCE_BLOCK = 256                # nonces drawn from the system at once

    # Work: a unit is about 15 ns. No entry does more of what can wait than a slice of it.
    WORK_SLICE = 3000
    WORK_PACKET = 20                 # a datagram opened
    WORK_TIMER = 50                  # a timer that fires
    WORK_ROW = 6                     # a row, an entry or a message looked at
    WORK_CHANGE = 200                # an entry that changes a row: claims, events, broadcasts
    WORK_ENTRY = 4                   # an entry written
    WORK_RECORD = 40                 # a record of replicated state looked at
    WORK_MERGE = 20                  # a status time of Serf's merged
    WORK_PIECE = 2000                # a piece of a stream handed to the driver
    SCANNED_PER_WORK = 16            # bytes of Serf's state looked through
    PLAIN_PER_WORK = 4               # bytes compressed
    INFLATED_PER_WORK = 8            # bytes decompressed
    CIPHERED_PER_WORK = 32           # bytes sealed or opened
    COPIED_PER_WORK = 32             # bytes copied of an application's state or message
    CIPHER_PIECE_BYTES = 16384       # sealed or opened at once
    STREAM_PIECE_BYTES = 16384
    RELEASE_BYTES = 1 << 19          # memory returned to the system at once
    SPARE_BUFFERS = 2                # large buffers kept for the next stream
    SPARE_BYTES_MAX = 1 << 22        # the largest buffer that is kept

    # Members and the state machine.
    MEMBERS_MAX = 1 << 20
    PENDING_MAX = 1024               # names that wait for accept_member; and as many refused names
    SUSPICION_CONFIRMATIONS_MAX = 32
    BROADCAST_BYTES_MAX = 65535
    BROADCASTS_MAX = 1 << 20
    QUEUE_BYTES_MAX = 1 << 24        # of waiting broadcasts of the user, and of waiting user events
    QUEUE_ALONE_BYTES_MAX = 1 << 14  # the same while the node has no other member
    BROADCAST_TIERS_MAX = 256        # an item that was sent more often stays in the last tier
    PROTOCOL_VERSION_MIN = 1         # protocol §11
    PROTOCOL_VERSION_MAX = 5
    PROBE_ROWS_MAX = 512             # rows looked at for the next target of a probe
    PROBE_REMOVAL_ROWS = 4           # how many of these a row counts for that is removed on the way
    RANDOM_DRAWS_MAX = 2048          # to find random members of a kind
    INDIRECT_CHECKS_MAX = 64         # helpers of one probe, and destinations of one gossip round
    ERROR_TEXT_BYTES_MAX = 320       # what is kept of a peer's error text
    PENDING_ACKS_MAX = 1024          # relays for others, and own pings by hand
    RELAY_UNKNOWN_PER_SECOND = 16    # indirect pings to targets that are not members
    MISFIT_ROWS_MAX = 4096           # of a refused table, to name a member that does not fit
    PATH_BYTES = 1200                # a packet of this size gets through every network
    PATH_TRIES = 6                   # large pings lost until a member gets only such packets
    PATH_RETEST_PROBES = 8           # one ping in this many is then large, to test the path again
    PATH_TOLD_SECONDS = 3600         # between two reports of a narrow path
    UDP_FAILURES = 3                 # probes in a row that only TCP answered, until that is told
    UDP_FAILURES_TOLD = 128          # UDP answers of that member until it may be reported again
    UDP_TOLD_SECONDS = 60            # between two such reports of different members
    ASKED_AFTER_SLEEP = 3            # members asked for their state after a long silence
    REFUSED_WAIT_MAX = 16            # members that refused a packet and wait to be probed
    IN_VAIN_MAX = 8                  # probes of such members in a row that decide nothing
    RELAYS_REFUSED_MAX = 64          # the latest pings for others, which a refusal may belong to
    CRASH_WITNESSES = 32             # members asked whether they reach one that seems crashed
    CRASH_GRACE_PART = 10            # it has at least this part of the probe timeout to refute
    RESTART_EXPECTED_SECONDS = 30    # after a crash, with a call in each probe interval
    EXCUSED_SECONDS = 600            # for which refusals do not count, once a member refuted them
    ISOLATED_PROBES = 5              # probe intervals without any answer until a node is isolated
    LOST_MAX = 1024                  # failed members that a node remembers and tries to reach again
    FORMER_PLACES = 4                # own earlier addresses that are not taken for another node
    CONFLICT_INTERVAL_SECONDS = 60   # between two reports of one name conflict
    CONFLICTS_REMEMBERED = 1024
    UNAWARE_MAX = 8                  # peers that still know a former run of this node
    ANNOUNCEMENTS_MAX = 240          # calls to each of them
    MEETINGS_PER_SECOND = 16         # state exchanges with members that ping from a new address
    CORRECTIONS_PER_SECOND = 200     # answers to nodes that still have the old address of a member
    DOUBTS_MAX = 256                 # names claimed at two addresses, both of which are being asked
    EVENTS_MAX = 1 << 18             # about members, waiting for Python; and as many messages
    EVENT_BYTES_MAX = 1 << 26        # payload bytes of each of the two
    EVENTS_ORDERED_MAX = 256         # waiting user events that are put in the order of their times
    OUT_PACKETS_MAX = 512            # datagrams of one out batch
    OUT_BYTES_MAX = 1 << 20

    # Serf.
    USER_EVENT_BYTES_MAX = 9216      # Serf §10: name and payload, and the encoded message
    QUERY_BYTES_MAX = 9216           # an encoded query; Serf does not limit those that come in
    SERF_BUFFER_MAX = 65536          # slots of the event and of the query buffer
    MOMENT_MAX = 1024                # events, or queries, with the same Lamport time
    EVENTS_KEPT_BYTES_MAX = 1 << 22  # of recent events that a push/pull passes on to new members
    INTENTS_MAX = 16384              # recent intents about names that are not members
    QUERIES_ASKED_MAX = 1024         # unfinished queries of this node
    LEAVING_ASKED_MAX = 8            # members asked in each reap interval whether they leave
    QUERIES_HELD_MAX = 1024          # queries of others that wait for an answer
    VOTERS_EXTRA_MAX = 64            # members that may answer although they joined after the query
    RELAY_FACTOR_MAX = 255           # members that pass on one answer; the format allows no more
    REPLIES_PER_SECOND = 1000        # acks and responses to the queries of others
    CONFLICT_REPLIES_PER_SECOND = 16 # to a node that asks who has its name, at no member's address
    RELAYS_PER_SECOND = 500          # answers passed on for others, or given to others to pass on
    STATE_EVENTS_MAX = 65536         # events merged from one push/pull
    STATE_MOMENT_BYTES_MAX = 1 << 20    # of the events in it that have one Lamport time
    FORCED_LEAVES_MAX = 64           # unfinished force_leave calls
    TOLD_DIRECTLY_MAX = 8            # up to so many others, each is told all news directly
    NEWCOMER_TELLS_MAX = 64          # size of a pool in which a newcomer passes on all it learned
    NEWCOMER_BEHIND = 128            # in a larger one, what was sent less often than this is first
    TURNS_MAX = 64                   # up to this size of a pool, receivers take strict turns
    HURRY_EVENTS = 16                # user events never sent that start the next gossip round early
    HURRY_QUEUED = 128               # the same for all waiting user events
    EARLY_NS = 5000000               # at least, from the round before to an early one
    EARLY_ROUNDS_MAX = 20            # early rounds that a node can have in reserve
    EARLY_EACH = 2                   # that a regular round adds to the reserve,
    CALM_QUEUED = 4                  # if no more messages than this still wait after it
    URGENT_ROUNDS = 2                # in any case, if a member is said to have crashed
    BURST_PACKETS_MAX = 16           # to one member in one gossip round

    # Replicated state.
    RECORD_KEY_BYTES_MAX = 512
    RECORD_VALUE_BYTES_MAX = 524296  # 512 KiB, and the flags that Consul's keys have
    RECORDS_OWN_MAX = 8192           # records of one node; twice as many are accepted from another
    RECORDS_OWN_BYTES_MAX = 1 << 22  # their keys and values; also twice as many from another
    RECORD_VALUE_BYTES_OLD = 65536   # the same three for members of release 0.1
    RECORDS_OWN_OLD = 1024
    RECORDS_OWN_BYTES_OLD = 1 << 18
    RECORDS_BYTES_MAX = 1 << 28      # of the records of all nodes, plus 128 for each record
    RECORDS_GONE_MAX = 65536         # removed records that a slow watcher can still be told of
    RECORDS_UNKNOWN_BYTES_MAX = 1 << 20    # of records whose owners are not members yet,
    RECORDS_UNKNOWN_SECONDS = 60           # which are kept for so long
    RECORD_NEWS_BYTES_MAX = 1 << 18  # of records that wait to be sent
    RECORD_NEWS_BYTES_PER_SECOND = 1 << 20
    RECORD_ANSWER_BYTES = 1 << 16    # an answer that has reached this size ends with its bucket
    RECORD_ANSWERS_MAX = 8           # answers sent at the same time
    POOL_HOURS_MAX = 1 << 20         # for which a pool has run

# Incarnations. A run starts with the number of seconds since the epoch below, by its wall clock. No
# incarnation may get close to 2^32, where a node could no longer refute. So a node accepts a claim
# only if its incarnation is not too far ahead of the node's own clock. How far depends on the
# claim: least for accusations of others, more for those of this node, most for alive claims. So
# every accusation that a node believes can be refuted, and all believe the refutation if their
# clocks are at most 17 years apart. The highest start is not above the least of the three limits,
# so a wrong clock keeps no node out.
cdef enum:
    INCARNATION_EPOCH = 1735689600   # the beginning of 2025, in Unix seconds
    INCARNATION_START_MAX = 1 << 30
    INCARNATION_AHEAD_ACCUSED = 1 << 30
    INCARNATION_AHEAD_OWN = 3 << 29
    INCARNATION_STEP_NOTED = 1 << 20 # a claim about us that is so far above our own is reported
cdef uint32_t INCARNATION_AHEAD_ALIVE = 1 << 31

# Lamport times of others are accepted up to the ceiling. Above it, a time may be ahead of this
# node's clock only by the step. The highest possible time is never accepted, because the clock
# would wrap to 0.
cdef uint64_t LAMPORT_CEILING = 0x4000000000000000
cdef uint64_t LAMPORT_STEP_MAX = 1 << 20

cdef enum DropReason:
    DROP_NONE = 0
    # Envelopes (packet.pxi).
    DROP_EMPTY
    DROP_LABEL_EMPTY
    DROP_LABEL_TRUNCATED
    DROP_LABEL_MISMATCH
    DROP_LABEL_UNEXPECTED
    DROP_SEAL_VERSION
    DROP_SEAL_TOO_SMALL
    DROP_DECRYPT
    DROP_PADDING
    DROP_REPLAYED
    DROP_CRC
    DROP_NO_TYPE
    DROP_UNKNOWN_TYPE
    DROP_COMPOUND_TRUNCATED
    DROP_PART_TRUNCATED
    DROP_TOO_MANY_PARTS
    DROP_TOO_DEEP
    DROP_COMPRESS_ALGORITHM
    DROP_LZW_INVALID
    DROP_LZW_TRUNCATED
    DROP_INFLATED_TOO_LARGE
    DROP_SEAL                        # on the way out: no nonce, or the cipher failed
    # Bodies (messages.pxi).
    DROP_DECODE
    # The state machine (swim/node.pxi).
    DROP_PING_WRONG_NODE
    DROP_SOURCE_ADDRESS
    DROP_NAME
    DROP_META
    DROP_ADDRESS
    DROP_VSN
    DROP_CIDR
    DROP_INCARNATION_JUMP
    DROP_MEMBERS_FULL
    DROP_NEW_NAMES
    DROP_NOT_ACCEPTED
    DROP_ACK_UNKNOWN
    DROP_RELAYS_FULL
    DROP_RELAY_UNKNOWN_TARGET
    DROP_OUT_FULL
    DROP_NO_MEMORY
    # The Serf layer.
    DROP_SERF_TYPE
    DROP_LAMPORT_JUMP
    DROP_EVENT_TOO_LARGE
    DROP_QUERY_TOO_LARGE
    DROP_MOMENT_FULL
    DROP_RESPONSE_UNKNOWN
    DROP_VOTERS_FULL
    DROP_REPLY_FOREIGN
    DROP_REPLY_RATE
    DROP_RELAY_FOREIGN
    DROP_RELAY_RATE
    DROP_STATE_EVENTS
    DROP_STATE_FULL
    DROP_STATE_AHEAD
    DROP_REASONS

DROP_REASON_NAMES = (
    "none", "empty", "label_empty", "label_truncated", "label_mismatch", "label_unexpected",
    "seal_version", "seal_too_small", "decrypt", "padding", "replayed", "crc", "no_type",
    "unknown_type", "compound_truncated", "part_truncated", "too_many_parts", "too_deep",
    "compress_algorithm", "lzw_invalid", "lzw_truncated", "inflated_too_large", "seal", "decode",
    "ping_wrong_node", "source_address", "name", "meta", "address", "vsn", "cidr",
    "incarnation_jump", "members_full", "new_names", "not_accepted", "ack_unknown", "relays_full",
    "relay_unknown_target", "out_full", "no_memory", "serf_type", "lamport_jump",
    "event_too_large", "query_too_large", "moment_full", "response_unknown", "voters_full",
    "reply_foreign", "reply_rate", "relay_foreign", "relay_rate", "state_events",
    "state_full", "state_ahead",
)
assert len(DROP_REASON_NAMES) == DROP_REASONS
