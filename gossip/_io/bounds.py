"""Every bound of the drivers. core/base/limits.pxi has those of the core."""

from __future__ import annotations

from typing import Final

RECEIVE_BUFFER_BYTES: Final = 2 << 20
"""The UDP receive buffer that a node asks for; if the system refuses, it asks for half."""

RECEIVE_BUFFER_BYTES_MIN: Final = 64 << 10

BIND_ATTEMPTS: Final = 16
"""Number of attempts to find a port that is free for TCP and UDP, if `bind` asks for port 0."""

LISTEN_BACKLOG: Final = 256

ACCEPTED_AT_ONCE: Final = 16
"""Connections accepted in one turn of the loop."""

ACCEPT_PAUSE_SECONDS: Final = 1.0
"""How long accepting pauses after the system ran out of file descriptors."""

THREADS_MAX: Final = 64
"""Nodes of one process to which `driver="auto"` gives a thread. More would help little: there are
fewer cores, and each thread needs file descriptors."""

THREAD_STOP_SECONDS: Final = 5.0
"""How long closing a node waits for its packet thread."""

CLOCK_SECONDS: Final = 1.0
"""How often a node with replicated state checks whether the wall clock was corrected."""

PULSE_SECONDS: Final = 0.25
"""How often the lateness of the event loop is measured; more often if `app_stall_timeout` is short.
"""

LAG_WINDOW_SECONDS: Final = 60.0
"""How long the greatest lateness of the loop is remembered: at least half of this."""

CALL_GRACE_SECONDS: Final = 5.0
"""How much longer than its `timeout=` a blocking call waits for the node's thread to report the
timeout."""

LOOP_END_SECONDS: Final = 10.0
"""How long closing a blocking node waits for its thread."""

DISK_END_SECONDS: Final = 5.0
"""How long a closing node waits for its snapshot or its keyring file to be written."""

DISK_THREADS: Final = 64
"""Threads of one process that read and write the files of its nodes at the same time."""

LOOKUP_THREADS: Final = 16
"""Threads of one process that look up names of seeds. A silent name server blocks each for about
half a minute."""

EVENTS_AHEAD: Final = 64
"""Events that a blocking subscription takes over from the node's thread at once."""

WRITE_PIECE_BYTES: Final = 256 << 10
"""Bytes of a stream given to its transport at once; the rest waits until the kernel has taken
them."""

LINGER_SECONDS: Final = 2.0
"""How long a finished stream waits for its peer to close it."""

LINGERING_MAX: Final = 128
"""Finished streams that may wait for their peers; further ones are closed at once."""

KEEP_ALIVE_SECONDS: Final = 120
"""After this silence the system checks whether the peer of a stream still exists. This also shows
firewalls between the two that the connection is in use."""

KEEP_ALIVE_PAUSE_SECONDS: Final = 20
KEEP_ALIVE_TRIES: Final = 3
"""Time between two such checks, and how many must fail before the connection is closed."""

REPLY_GRANT_BYTES: Final = 256 << 10
"""A reply up to this size may always wait for its peer to read it."""

REPLIES_BYTES: Final = 128 << 20
"""Bytes of all replies that wait for their peers; a longer one that does not fit is cut off."""

PACKET_PAYLOAD_BYTES: Final = 1100
"""The largest question or answer in a packet: with its envelopes it gets through every network."""

UNPROVEN_ANSWER_BYTES: Final = 128
"""The largest answer in a packet to an asker that has not shown that it receives at its address."""

REPEAT_SECONDS: Final = 0.05
REPEAT_SECONDS_MAX: Final = 1.0
"""After how long a question is repeated over TCP, and the longest pause between further tries while
the member has no room for the stream."""

MISSES_MAX: Final = 3
TCP_ONLY_SECONDS: Final = 10.0
"""After this many questions in a row that needed TCP, a member is asked over TCP for this long."""

SLOTS_PER_MEMBER: Final = 64
"""Questions by packet that wait for one member; further ones go over TCP."""

ASKED_MEMBERS_MAX: Final = 4096
"""Members for which an asker remembers its slots."""

PACKET_QUESTIONS_MAX: Final = 64
"""Questions of others that wait for an answer by packet; further ones are sent to TCP."""

SLOTS_MAX: Final = 8192
"""Slots of askers whose last question and answer a node keeps."""

KEPT_ANSWERS_BYTES: Final = 128 << 20
"""Bytes of answers that are too large for a packet, and wait until their askers fetch them."""

FETCH_AT_CLOSE_SECONDS: Final = 1.0
"""How long a closing node waits until those answers are fetched."""

JOINS_AT_ONCE: Final = 8
"""Addresses called at the same time during one join."""

ADMISSION_SECONDS: Final = 10.0
"""How long an `accept_member` may take for one name before it counts as refused."""

KEY_CHANGES_WAITING: Final = 64
"""Key queries of a pool that wait for the keyring file; further ones are not answered."""

EVENTS_AT_ONCE: Final = 8
"""Events of the core published in one turn of the loop; the others wait for the next turn."""

EVENT_BYTES: Final = 64 << 20
"""Payload bytes that wait for one slow consumer before the oldest message is dropped."""

FACTS_MAX: Final = 1 << 18
"""Membership events and conflicts that wait for one slow consumer before a snapshot replaces them:
several per member at the default `max_members`."""

FACTS_KEPT: Final = 16
MEMBERS_IN_TROUBLE: Final = 1024
"""How many facts `why` remembers about a member in trouble, and about how many members."""

LATE_SECONDS: Final = 1.0
"""How late the event loop must be to count as a problem."""

PROBLEMS_MAX: Final = 64
PROBLEM_SECONDS: Final = 3600.0
"""How many problems are kept for `gossip doctor`, and for how long after they were noticed."""

CALL_SECONDS: Final = 3.0
CALLS_MAX: Final = 16
"""How long a node waits for a connection that an operator asked for, and for how many at once."""

REMINDER_SECONDS: Final = 300.0
"""How often the log repeats a problem that keeps a node from its pool, or two nodes from each
other."""

REMINDED_MAX: Final = 1024
"""Number of problems whose last log time a node remembers."""

UNREACHED_PROBES: Final = 5
"""Probe intervals without a ping from any member after which a node may doubt its own address."""

NAMES_LOGGED: Final = 8
"""Names in a log line about many members."""

NAMES_COMPARED: Final = 1000
"""The largest pool in which the error about an unknown name suggests similar ones."""

HINT_SECONDS: Final = 3.0
"""How long a program may wait for events of a node that was not started before a warning is
logged."""

NAMES_AT_ONCE: Final = 1024
"""Names of a snapshot that are looked up in one turn of the loop."""

RING_GONE_MAX: Final = 1000
"""Number of former members whose time of departure a ring remembers."""

LOG_BURST: Final = 50
"""Log lines of one kind allowed in a burst, and per second after that."""

LOG_LINES_PER_SECOND: Final = 5.0

STATE_FILE_SECONDS: Final = 172800
"""A file of shared records this old may hold records that the pool has since deleted and
forgotten."""

STATE_DELETION_SECONDS: Final = 259200
"""How long such a file remembers a deletion: as long as the core does, or an hour longer."""

STATE_FILE_PAUSE: Final = 0.5
"""Seconds between two writes to it."""

TRACE_BYTES: Final = 64 << 20
"""Bytes of a packet trace, half of them in the older file beside it."""

NEIGHBOUR_START_SECONDS: Final = 5.0
"""How long a process that has bound the port of `bind` may take to start listening, and how long a
node that has found no other waits for a stalled node of its machine."""

NEIGHBOUR_SECONDS: Final = 1.0
"""How long a node tries again to join the one that has its port. Also how long a node that has
joined one node of its machine waits for the others, and for its seeds."""

NEIGHBOUR_PAUSE: Final = 0.1
"""Seconds between two such tries."""

NEIGHBOUR_LOOK_SECONDS: Final = 0.5
"""How often a node with a free port checks whether a new node has the port of `bind`."""

LOCAL_NODES_MAX: Final = 256
"""Nodes of its own machine that a starting node calls."""

LOCAL_PING_SECONDS: Final = 0.25
"""How long a starting node waits for a listed node of its machine that does not answer a ping."""

STATE_SYNC_SECONDS: Final = 3.0
"""How long a node that has joined waits for the records of its pool."""

LEAVE_CALLS_MAX: Final = 64
"""The largest number of other members that a leaving node tells directly."""

LEAVE_CALL_SECONDS: Final = 0.2
"""How long a leaving node waits for members that have left themselves, and for its last records to
be sent."""
