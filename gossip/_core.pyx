"""The protocol core: one translation unit, in layers. Each file uses only files included above it.

It has no socket, clock, system randomness, lock or log: `now_ns` and `seed` are arguments. Packets
are handled in C without the GIL. Python objects appear only in the shell.
"""

from libc.stdint cimport int8_t, int16_t, int32_t, int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.stdint cimport INT64_MAX, INT64_MIN, UINT16_MAX, UINT32_MAX, UINT64_MAX
from libc.stdlib cimport calloc, free, malloc, realloc
from libc.string cimport memcmp, memcpy, memmove, memset, strlen

cimport cython

include "core/base/limits.pxi"          # every bound of the core; what a packet is dropped for
include "core/base/faults.pxi"          # the errors that Python tells apart
include "core/base/planted.pxi"         # bugs that a test build can switch on
include "core/base/hash.pxi"            # keyed hashing of names
include "core/base/cursor.pxi"          # bounded reading and writing of wire bytes
include "core/base/buffer.pxi"          # an array of bytes that grows
include "core/base/large.pxi"           # large buffers: kept for reuse, or freed in pieces
include "core/base/pages.pxi"           # numbered items in pages: growing copies nothing
include "core/base/hash_map.pxi"        # a hash map that grows one bucket at a time
include "core/base/address.pxi"         # addresses, comparisons, allowed networks
include "core/base/rng.pxi"             # the seeded random numbers
include "core/base/timers.pxi"          # one heap of deadlines

include "core/wire/msgpack.pxi"         # the msgpack dialect of the wire
include "core/wire/lzw.pxi"             # the LZW compression of the wire
include "core/wire/messages.pxi"        # the messages, and a table of fields for each
include "core/wire/codec.pxi"           # messages as msgpack maps: decoding and encoding
include "core/wire/serf_messages.pxi"   # the messages of Serf, which user messages carry
include "core/wire/crc.pxi"             # CRC-32
include "core/wire/aead.pxi"            # encryption through function pointers; nonces; replays
include "core/wire/packet.pxi"          # the envelopes of a datagram: opening and building
include "core/wire/versions.pxi"        # whether the versions of a pool fit together
include "core/wire/stream.pxi"          # requests and replies on streams, read as they come in
include "core/wire/stream_write.pxi"    # a message in the envelopes of a stream

include "core/members/awareness.pxi"    # Lifeguard's local health score
include "core/members/suspicion.pxi"    # suspicion timers, and the formulas for their times
include "core/members/merge.pxi"        # the rules: claim and state in, verdict out
include "core/members/identity.pxi"     # who a member is, stored once for all tables of a process
include "core/members/abilities.pxi"    # what a member understands beyond memberlist and Serf
include "core/members/table.pxi"        # the member table: rows, order, random choice
include "core/members/places.pxi"       # finds the member at an address
include "core/members/broadcasts.pxi"   # the transmit-limited queue
include "core/members/lamport.pxi"      # Lamport clocks
include "core/members/dedup.pxi"        # which events and queries were seen at which Lamport time
include "core/members/intents.pxi"      # intents about names that are not members yet
include "core/members/serf_table.pxi"   # the members that Serf remembers

include "core/inspect/packets.pxi"      # packets as Python dictionaries
include "core/inspect/streams.pxi"      # the same for streams
include "core/inspect/pack.pxi"         # Python values as msgpack, for what only Python sends
include "core/inspect/serf.pxi"         # Serf's messages as dictionaries
include "core/inspect/structures.pxi"   # Python classes around the layers above, for their tests

include "core/swim/events.pxi"            # events for the user, stored until the driver takes them
include "core/swim/crashes/state.pxi"     # what crash detection remembers
include "core/swim/moves/state.pxi"       # what is remembered about names at two addresses
include "core/swim/silence/state.pxi"     # what is remembered to find silent members
include "core/swim/node.pxi"              # the state of one node, and what all parts use
include "core/swim/sending.pxi"           # puts packets into the out batch
include "core/swim/queues.pxi"            # the broadcast queues of a node
include "core/swim/features.pxi"          # what the features hear, and in which order
include "core/swim/hearing.pxi"           # notices when no other node answers
include "core/swim/neighbours.pxi"        # the members that this node keeps an eye on
include "core/swim/blocked.pxi"           # a node that cannot send, for the simulator
include "core/swim/admission.pxi"         # which claims are accepted for judgement
include "core/swim/healing/heal.pxi"      # remembers failed members, and notices who came back
include "core/swim/healing/expected.pxi"  # members of before a restart, treated as lost ones
include "core/swim/moves/doubts.pxi"      # names that are claimed at two addresses
include "core/swim/moves/unaware.pxi"     # peers that do not know yet that this node restarted
include "core/swim/crashes/evidence.pxi"  # when refused packets show that a process has crashed
include "core/swim/transitions.pxi"       # a member's state changes, and what follows
include "core/swim/claims.pxi"            # alive, suspect, dead: merge.pxi judges, this acts
include "core/swim/gossip.pxi"            # piggybacking and the gossip round
include "core/swim/last_call.pxi"         # how a suspicion ends: the suspect is asked once more
include "core/swim/push_pull.pxi"         # writes and merges the whole member table
include "core/swim/commands.pxi"          # what the driver must do with streams
include "core/swim/session_table.pxi"     # the open streams: their number and memory
include "core/swim/crashes/held.pxi"      # connections that stay open, to notice their end
include "core/swim/talk.pxi"              # user messages with their senders, and questions
include "core/swim/misfits.pxi"           # streams that can never work, and why
include "core/swim/sessions.pxi"          # one request and one reply on a stream
include "core/swim/healing/redial.pxi"    # connects to lost members again, slowly
include "core/swim/waiters.pxi"           # pings beside the probe that wait for their acks
include "core/swim/path.pxi"              # how large the packets to a member may be
include "core/swim/probe.pxi"             # failure detection, and pings for the probes of others
include "core/swim/crashes/refusals.pxi"  # what follows a refused datagram or connection
include "core/swim/crashes/watch.pxi"     # whom this node watches, and what if it ends
include "core/swim/silence/cases.pxi"     # who is silent or was lately; how patient this node is
include "core/swim/silence/pulses.pxi"    # hears from its neighbours several times a second
include "core/swim/silence/news.pxi"      # tells the pool who is silent, and who answers again
include "core/swim/silence/verdicts.pxi"  # a member's silence begins and ends
include "core/swim/silence/inquiry.pxi"   # finds out whether a member is silent
include "core/swim/silence/helping.pxi"   # pings a member for the inquiry of another node
include "core/swim/moves/former_run.pxi"  # a process restarts at another address
include "core/swim/requests.pxi"          # the user's requests: join, leave, ping, send, ...
include "core/swim/moves/moving.pxi"      # this node gets another address
include "core/swim/dispatch.pxi"          # where packets and time come in

include "core/serf/node.pxi"            # the state of the Serf layer, and what its parts use
include "core/serf/asking.pxi"          # this node's own queries
include "core/serf/members.pxi"         # the status of members, and intents to join and leave
include "core/serf/events.pxi"          # user events
include "core/serf/queries.pxi"         # queries of others, answers, and answers passed on
include "core/serf/spread.pxi"          # broadcasts that every member passes on
include "core/serf/push_pull.pxi"       # the user state of a push/pull
include "core/serf/leaving.pxi"         # leaving, and force-leave
include "core/serf/upkeep.pxi"          # regular work: reaping, checking the queues
include "core/serf/dispatch.pxi"        # where memberlist calls the Serf layer

include "core/state/messages.pxi"       # replicated state: its messages
include "core/state/records.pxi"        # the records that a node keeps
include "core/state/judge.pxi"          # the rules: a record in, a verdict out
include "core/state/node.pxi"           # the state of one node, and what its parts use
include "core/state/push.pxi"           # sends new records at once
include "core/state/age.pxi"            # for how long the pool has run, and who missed that
include "core/state/clocks.pxi"         # whether this node's clock fits those of the pool
include "core/state/sync.pxi"           # the first exchange of records, after a start
include "core/state/compare.pxi"        # finds missed records by comparing sums
include "core/state/hear.pxi"           # takes records of others, and those that the user writes
include "core/state/checks.pxi"         # consistency checks, for tests
include "core/state/dispatch.pxi"       # where memberlist and Serf call it

include "core/shell/serf_views.pxi"     # Python objects from the Serf layer
include "core/shell/messages.pxi"       # messages that only nodes know, as dictionaries
include "core/shell/views.pxi"          # Python objects from rows, events and commands
include "core/shell/lock.pxi"           # the lock of a core that a worker thread shares
include "core/shell/references.pxi"     # objects that many threads use at once
include "core/shell/making.pxi"         # how a Swim is built and freed
include "core/shell/swim.pxi"           # the class Swim
include "core/shell/serf.pxi"           # the class Serf
include "core/shell/state.pxi"          # the class Records
include "core/shell/ring.pxi"           # who owns a key of a ring
include "core/shell/driver.pxi"         # what a driver in C needs besides packets and time
