"""The core as Python sees it, with types. The files of `core/` explain how it works."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Protocol, Self, TypeAlias, final

from typing_extensions import disjoint_base

from gossip._translate import CoreEvent, MemberRow, StreamCommand

# what sort of build this is

OPTIMIZED: bool
"""Whether the compiler optimised it. A debug build is several times slower."""

PLANTED_BUGS: tuple[str, ...]
PLANTED_RECORD_BUGS: tuple[str, ...]
"""Those of replicated state."""

def plant(bug: str) -> None:
    """Gives all cores of this process one of these bugs from now on; "" removes it. Raises
    RuntimeError unless the core was built with GOSSIP_PLANTED=1."""

# codec

class _AEAD(Protocol):
    def encrypt(self, nonce: bytes, data: bytes, associated_data: bytes | None, /) -> bytes: ...
    def decrypt(self, nonce: bytes, data: bytes, associated_data: bytes | None, /) -> bytes: ...

@disjoint_base
class Cipher:
    """One key for one core, used without the GIL; `_evp` derives from it."""

@disjoint_base
class NonceSource:
    """Nonces without the GIL; `_evp` derives from it."""

DROP_REASON_NAMES: tuple[str, ...]
TYPE_NAMES: dict[int, str]
ERROR_TEXTS: dict[int, str]

FAULT_TEXTS_BY_NAME: dict[str, str]
"""Errors of requests and streams; `fault_of` in gossip/_translate.py finds the name of one."""

@final
class Envelope:
    def __init__(
        self,
        *,
        keys: Iterable[bytes | Cipher | _AEAD] = (),
        label: bytes = b"",
        refill: NonceSource | Callable[[int], bytes] | None = None,
        seal_version: int = 1,
        compression: bool = False,
        verify_incoming: bool = True,
        verify_outgoing: bool = True,
        skip_inbound_label_check: bool = False,
        refuse_replays: bool = False,
    ) -> None: ...
    def decode(self, data: bytes) -> dict[str, Any]: ...
    def encode(self, message: bytes, *, crc: bool = False) -> bytes: ...
    def overhead(self, *, gossip: bool) -> int: ...

def decode_packet(
    data: bytes, *, keys: Iterable[bytes | Cipher | _AEAD] = (), label: bytes = b""
) -> dict[str, Any]: ...
def encode_message(name: str, body: dict[str, Any]) -> bytes: ...
def lzw_compress(data: bytes) -> bytes: ...
def lzw_decompress(data: bytes, *, limit: int = 41943040) -> bytes: ...
def pack(value: object) -> bytes:
    """A value in the msgpack dialect of the wire: raw strings, short numbers, 8-byte floats."""

SERF_TYPE_NAMES: dict[int, str]

def decode_serf(data: bytes) -> dict[str, Any]: ...
def decode_own(data: bytes) -> dict[str, Any]: ...
def encode_serf(name: str, body: dict[str, Any]) -> bytes: ...

RESULT_NAMES: dict[int, str]

@final
class StreamReader:
    def __new__(cls, envelope: Envelope, *, reply: bool = False, limit: int = 0) -> Self: ...
    def feed(self, data: bytes) -> str: ...
    def end(self) -> str: ...
    def decoded(self) -> dict[str, Any]: ...
    @property
    def reply_error(self) -> str | None: ...

def encode_stream(envelope: Envelope, message: bytes, *, reply: bool = False) -> bytes: ...
def decode_stream(
    data: bytes,
    *,
    keys: Iterable[bytes | Cipher | _AEAD] = (),
    label: bytes = b"",
    reply: bool = False,
) -> dict[str, Any]: ...

# state

CLAIM_NAMES: dict[str, int]
FACTS: tuple[tuple[str, ...], ...]
MEMBER_ROW_BYTES: int
RULES: tuple[tuple[str, str, str], ...]
STATE_NAMES: dict[str, int]
VERDICT_NAMES: tuple[str, ...]

def is_old_news(relation: int, more: bool) -> bool: ...
def heaviest(key: bytes, seeds: bytes) -> int:
    """Which of the seeds, 8 bytes each, gives a key of 4 to 64 bytes the highest XXH3-64; of equals
    the first."""

def uncount(*objects: object) -> None:
    """On free-threaded Python, threads use these objects from now on without counting their
    references, and only the garbage collector frees them. Does nothing on other Pythons."""

def hash_name(seed: int, name: bytes) -> int: ...
def push_pull_scale_ns(interval_ns: int, n: int) -> int: ...
def retransmit_limit(mult: int, n: int) -> int: ...
def suspicion_k(mult: int, n: int) -> int: ...
def suspicion_min_ns(mult: int, n: int, interval_ns: int) -> int: ...
def suspicion_remaining_ns(
    k: int, confirmations: int, elapsed_ns: int, min_ns: int, max_ns: int
) -> int: ...
def suspicion_timeout_ns(k: int, confirmations: int, min_ns: int, max_ns: int) -> int: ...
def verdict(claim: str, facts: str) -> str: ...

@final
class Awareness:
    def __new__(cls, limit: int) -> Self: ...
    def apply(self, delta: int) -> int: ...
    def scale(self, duration_ns: int) -> int: ...

@final
class BroadcastQueue:
    def __new__(cls, max_length: int = 1400, seed: int = 0, *, order: str = "length") -> Self: ...
    def __len__(self) -> int: ...
    @property
    def nbytes(self) -> int: ...
    @property
    def unsent(self) -> int: ...
    def bound(self, size: int) -> None: ...
    def add(
        self, payload: bytes, name: bytes = b"", *, behind: int = 0, notify: int = 0
    ) -> bool: ...
    def fill(self, overhead: int, limit: int, transmit_limit: int, packets: int) -> int: ...
    def finished(self) -> list[int]: ...
    def prune(self, k: int) -> None: ...
    def take(self, overhead: int, limit: int, transmit_limit: int) -> list[bytes]: ...

@final
class Identities:
    def __new__(cls, seed: int = 0) -> Self: ...
    def __len__(self) -> int: ...
    @property
    def nbytes(self) -> int: ...

@final
class LamportClock:
    def __new__(cls, time: int = 0) -> Self: ...
    def increment(self) -> int: ...
    def time(self) -> int: ...
    def witness(self, seen: int) -> bool: ...

@final
class MemberTable:
    def __new__(cls, identities: Identities, seed: int = 0) -> Self: ...
    def __len__(self) -> int: ...
    def add(
        self,
        name: bytes,
        *,
        addr: bytes = ...,
        port: int = 7946,
        meta: bytes = b"",
        vsn: bytes = ...,
        state: int = 0,
        now: int = 0,
        own: bool = False,
    ) -> int: ...
    def choose(self, k: int, states: int = 1) -> list[int]: ...
    def counts(self) -> list[int]: ...
    def find(self, name: bytes) -> int | None: ...
    def find_members(self, rounds: int) -> int: ...
    def order(self) -> list[int]: ...
    def promote(self, row: int, state: int, now: int) -> None: ...
    def remove(self, row: int) -> None: ...
    def turn(self, at: int, now: int, gossip_to_the_dead_ns: int) -> int | None: ...
    def row(self, row: int) -> tuple[bytes, bytes, int, bytes, bytes, int, int]: ...
    def set_identity(
        self, row: int, name: bytes, addr: bytes, port: int, meta: bytes, vsn: bytes
    ) -> None: ...
    def set_state(self, row: int, state: int, now: int) -> None: ...

@final
class Rng:
    def __new__(cls, seed: int) -> Self: ...
    def below(self, n: int) -> int: ...
    def u64(self) -> int: ...

@final
class Suspicions:
    def __len__(self) -> int: ...
    def accuser(self, index: int) -> bytes: ...
    def confirm(self, index: int, from_: bytes, now: int) -> tuple[bool, int]: ...
    def deadline(self, index: int) -> int: ...
    def end(self, index: int) -> None: ...
    def row(self, index: int) -> int: ...
    def start(self, row: int, k: int, min_ns: int, max_ns: int, from_: bytes, now: int) -> int: ...

@final
class TimerHeap:
    def __len__(self) -> int: ...
    def arm(self, kind: int, ref: int, deadline: int) -> int: ...
    def cancel(self, handle: int) -> None: ...
    def next(self) -> tuple[int, int]: ...
    def pop_due(self, now: int) -> tuple[int, int, int, int] | None: ...
    def rearm(self, handle: int, deadline: int) -> None: ...

# swim

STAT_NAMES: tuple[str, ...]

@final
class Scratch:
    """Memory that a core needs only during a call, more than a megabyte. Cores may share one, if
    you take their datagrams (`transmits`) after each call. They then share its lock."""

    def __enter__(self) -> None:
        """Keeps other threads out of these cores. This thread may call them."""

    def __exit__(self, kind: object, error: object, trace: object) -> None: ...

@final
class Swim:
    """The state machine of one node, without a socket, clock or lock.

    In: datagrams, stream bytes, the time, requests. Out: datagrams, stream commands, events, the
    next deadline. Every `now` is nanoseconds of any clock that never goes back. A request returns a
    number; its answer is the event `("done", number, error or None, value)`.

    `settings` maps every Config field to an integer; durations are in ns, and their names end in
    `_ns`. A simulator may also set what is constant in memberlist (`_TRIALS` in
    core/shell/making.pxi). The same settings, seed and inputs give the same outputs. An argument
    out of range raises ValueError; a call before `start` or after `shutdown` raises RuntimeError.
    `bind_port`, if it differs from `port`, is used for peers that claim port 0 (protocol §4.6).
    A node has all abilities of core/members/abilities.pxi but those that `cannot` names.
    """

    def __new__(
        cls,
        settings: Mapping[str, int],
        *,
        name: bytes,
        address: bytes,
        port: int,
        bind_port: int = 0,
        meta: bytes = b"",
        label: bytes = b"",
        cidrs: Sequence[tuple[bytes, int]] | None = None,
        cannot: Iterable[str] = (),
        seed: int,
        identities: Identities | None = None,
        scratch: Scratch | None = None,
    ) -> Self: ...
    def share(self) -> None:
        """Makes every call take a lock from now on, because a worker thread shares this core.
        Raises ValueError if the core was made with `identities` or `scratch`, which the lock would
        not protect."""

    def start(self, now: int, clock: int = 0) -> None:
        """Adds this node to its member table and starts the timers (protocol §16, §20).

        `clock`: the present time of the wall clock in Unix seconds; 0: there is none. The first
        incarnation is the number of seconds since 2025, so it is higher than any of a former run.
        The clock also limits which incarnations of others are believed. A wrong clock, or one that
        goes back, does not keep a node out of the pool.
        """

    def shutdown(self) -> None:
        """Ends the node: it ignores all input and sends nothing (protocol §21)."""

    def receive(self, packets: Iterable[tuple[bytes, bytes, int]], now: int) -> None:
        """Datagrams as (bytes, source address, source port). Bad ones are counted, never raised."""

    def tick(self, now: int) -> None:
        """Fires the timers that are due. Early and late calls are fine."""

    def next_deadline(self) -> tuple[int, str] | None:
        """When to call `tick` next, and the name of the timer that is then due. While slices of a
        large push/pull wait, that is now, and the name is "work"."""

    def send_failed(self, ip: bytes, port: int, error: int, now: int) -> None:
        """The kernel refused a datagram to that address with that errno (protocol §16)."""

    def refused(self, ip: bytes, port: int, now: int) -> None:
        """The host at that address refused a datagram, because no process uses the port."""

    def transmits(self) -> list[tuple[bytes, bytes, int]]:
        """Removes and returns the datagrams to send, as (bytes, destination address, port)."""

    @property
    def waiting(self) -> bool:
        """Whether there are events or stream commands to take."""

    def events(self, at_most: int = ...) -> list[CoreEvent]:
        """Removes and returns the oldest events, not more than `at_most`."""

    def commands(self) -> list[StreamCommand]:
        """Removes and returns what the driver must do with streams."""

    def accept_stream(self, ip: bytes, port: int, now: int) -> int:
        """A peer has connected. Returns the number of the stream, or -1 if it must be refused."""

    def stream_opened(self, stream: int, now: int) -> None:
        """The connection of an "open" command is established."""

    def stream_received(self, stream: int, data: bytes, now: int) -> None:
        """Bytes came in, in pieces of any size. Streams that have ended are ignored."""

    def stream_ended(self, stream: int, now: int) -> None:
        """The peer has closed its side."""

    def stream_given_away(self, stream: int, now: int) -> None:
        """An inbound connection was not for the core: its stream ends without an error."""

    def stream_failed(self, stream: int, text: str, now: int, refused: bool = False) -> None:
        """The connection could not be made, or broke; `text` becomes the error of the request.
        refused: the other host refused it, because no process listens there."""

    def short(self, now: int) -> None:
        """The system has no file descriptors left: the core closes the connections that it only
        keeps to notice crashes, and does not make them again for a while."""

    def join(self, ip: bytes, port: int, node_name: bytes, now: int) -> int:
        """Exchanges the whole state with the node at that address (protocol §10.3)."""

    def expect(self, name: bytes, ip: bytes, port: int, until: int, now: int) -> None:
        """Names a member that this node knew before its restart. The core tries to reach it until
        that time, as it does with lost members. Ignored if the table has a member of that name, in
        any state."""

    def leave(self, now: int) -> int:
        """Leaves the pool; done when the message has been spread (protocol §21)."""

    def move(self, ip: bytes, port: int, now: int, introduced: bool = False) -> bool:
        """Says from now on that this node is at another address. Unless `introduced`, only while no
        other node knows the present one. Returns whether it has moved."""

    def ask_source(self, ip: bytes, port: int, now: int) -> int:
        """Asks the node at that address from which IP address this one speaks to it. The event
        "answered" brings the address, as 4 or 16 bytes."""

    def update_meta(self, meta: bytes, now: int) -> int:
        """Sets new metadata, up to 512 bytes; done when it has been spread (protocol §21)."""

    def change_ability(self, ability: str, on: bool, now: int) -> int:
        """Tells the pool that this node has an ability from now on, or no longer; done when that
        has been spread."""

    def ping(self, name: bytes, now: int) -> int:
        """Pings a member; the value of the answer is the round trip in ns."""

    def send(self, name: bytes, payload: bytes, reliable: bool, now: int) -> int:
        """Sends a message to one member: over a stream if `reliable`, else in one datagram."""

    def post(self, name: bytes, payload: bytes, now: int) -> None:
        """Sends a message in one datagram, if it can. No event follows, which saves time."""

    def ask(self, name: bytes, payload: bytes, wait_ns: int, now: int) -> int:
        """Sends a question over a stream. The event "answered" brings the answer, and then "done"
        comes. Raises ValueError if the question is too long."""

    def answer(self, question: int, payload: bytes | None, now: int) -> bool:
        """Answers the question of a "message" event; None: nobody will answer it. Returns False if
        the sender no longer waits. Raises ValueError if the answer is too long."""

    def give_up(self, request: int, now: int) -> None:
        """Stops waiting for the answer to a question."""

    def broadcast(self, payload: bytes, name: bytes = b"") -> None:
        """Sends a message to all members, best effort. It replaces an earlier one of that name."""

    def admit(self, name: bytes, allowed: bool, now: int) -> None:
        """Answers an "asked" event. Ignored if no such member waits."""

    @property
    def needs_gil(self) -> bool:
        """Whether handling a packet calls Python, because the cipher or the nonces need it."""

    def set_keys(
        self, aeads: Sequence[Cipher | _AEAD], refill: NonceSource | Callable[[int], bytes]
    ) -> None:
        """The key ring, primary first, and a source of random bytes for nonces (protocol §9)."""

    def reset_nonces(self) -> None:
        """Discards the nonces drawn in advance, so that a forked child never uses those of its
        parent."""

    def set_local_state(self, state: bytes) -> None:
        """Sets the user state that every push/pull carries from now on, up to 20 MiB."""

    def set_ack_payload(self, payload: bytes | None) -> None:
        """Sets the payload of acks to direct pings (protocol §23)."""

    def members(self) -> list[MemberRow]:
        """All rows of the table, including this node, and dead and left members. Not done in
        slices, so 100,000 rows take noticeable time."""

    def member(self, name: bytes) -> MemberRow | None:
        """One row, or None."""

    def stats(self) -> dict[str, int]:
        """Counters and gauges; `dropped_...` count what was not used, by reason."""

    def tells_run(self, name: bytes) -> bool:
        """Whether the member says which process it is, as releases from 0.2 on do."""

    def run_of(self, name: bytes) -> int:
        """The number of a member's process; 0 if it is not known."""

    def can(self, name: bytes, ability: str) -> bool:
        """Whether a member has said that it has this ability of core/members/abilities.pxi."""

    def all_can(self, ability: str) -> bool:
        """Whether all members that are up have it, this node included. Takes constant time."""

    def up_at(self, ip: bytes, port: int) -> bool:
        """Whether a member that is up has that address."""

    @property
    def broadcast_limit(self) -> int:
        """The largest payload of `broadcast` in bytes."""

    @property
    def member_count(self) -> int: ...
    @property
    def pinged(self) -> int:
        """When a member last pinged this node, so that its address works; 0: never."""

    @property
    def changes(self) -> int:
        """A number that rises whenever `members` would answer otherwise; 0 in a forked child."""

    @property
    def health_score(self) -> int:
        """Lifeguard's local health, 0 is best (protocol §17)."""

    @property
    def isolated(self) -> bool:
        """Whether no other node answers, although this one pinged several."""

    @property
    def incarnation(self) -> int: ...
    @property
    def was_first(self) -> bool:
        """After a name conflict: whether this node had the name before the other one."""

# serf

SERF_STAT_NAMES: tuple[str, ...]

@final
class Serf:
    """The Serf layer of a core: statuses, user events, queries. Make one for each core, before the
    core starts.

    It uses the packets, streams and events of the `Swim`, and adds events of its own (`SerfEvent`).
    With it, the events "joined", "updated", "left" and "failed" follow Serf's rules for who left
    and who failed.

    User messages whose first byte is 10 or more do not belong to Serf, and come as "message".
    """

    def __new__(cls, swim: Swim, settings: Mapping[str, int]) -> Self: ...
    def event(self, name: bytes, payload: bytes | None, coalesce: bool, now: int) -> int:
        """Sends a user event to all members, and returns its Lamport time. Raises ValueError if it
        is too long (Serf §10), RuntimeError if `event_buffer` events already wait to be sent."""

    def drain(self, now: int) -> int:
        """Done when half of the room for events is free. Raises RuntimeError while another drain
        is running."""

    def query(
        self,
        name: bytes,
        payload: bytes | None,
        now: int,
        *,
        nodes: Sequence[bytes] = (),
        tags: Sequence[tuple[bytes, bytes]] = (),
        ack: bool = False,
        no_broadcast: bool = False,
        relay_factor: int = 0,
        timeout_ns: int = 0,
        awaited: Sequence[bytes] | None = None,
        acks_answer: bool = False,
        patient: bool = False,
    ) -> tuple[int, int, int]:
        """Asks all members that match. Returns the id, the Lamport time and the deadline in ns.

        The query ends early when all of `awaited` have answered or are gone; by default these are
        `nodes`, or every member. Once one has answered, only a `patient` query waits for silent
        ones. With `acks_answer` an ack counts as an answer. Raises ValueError if the query is too
        long, RuntimeError if too many are running (Serf §11).
        """

    def cancel_query(self, id: int) -> None:
        """Stops the events about a query of this node."""

    def accept_query(self, handle: int, matches: bool, now: int) -> None:
        """Answers a "filter" event: whether the tags of this node match."""

    def respond(self, handle: int, payload: bytes | None, now: int) -> None:
        """Answers a query, once. Raises ValueError if the answer is too long, RuntimeError if the
        query was answered already or has ended."""

    def ignore(self, handle: int) -> None:
        """This node will not answer the query. If it asked itself, it stops waiting for itself."""

    def joining(self, ignore_old: bool, now: int) -> None:
        """Call this before the push/pulls of a join. With `ignore_old` they bring no user events
        that were sent before. Raises RuntimeError after a leave."""

    def joined(self, ignore_old: bool, contacted: int, now: int) -> None:
        """Call this after them. If they reached a member, this node announces that it joins."""

    def leave(self, now: int) -> int:
        """Leaves the pool as Serf does (Serf §8); done when every step is finished."""

    def force_leave(self, name: bytes, prune: bool, now: int) -> int:
        """Marks a failed member as left, in the whole pool; `prune` also removes it."""

    def restore(self, clock: int, event_clock: int, query_clock: int) -> None:
        """Sets the clocks from a snapshot, before the start. Older events and queries are then
        ignored."""

    def clocks(self) -> tuple[int, int, int]:
        """The Lamport times of members, events and queries."""

    @property
    def state(self) -> str:
        """`alive`, `leaving` or `left`."""

    def members(self) -> list[MemberRow]:
        """All members, including failed and left ones. Not done in slices."""

    def member(self, name: bytes) -> MemberRow | None: ...
    def status(self, name: bytes) -> tuple[int, int, int] | None:
        """A member's status (1 alive, 2 leaving, 3 left, 4 failed), the Lamport time of its last
        intent, and when it failed or left in ns (0: it did not)."""

    def recent_intent(self, name: bytes) -> tuple[str, int] | None:
        """The last intent about a name that is not a member yet, and its Lamport time."""

    def set_reconnect_timeout(self, name: bytes, timeout_ns: int | None) -> None:
        """How long this member is kept after it fails or leaves; None: as the settings say."""

    def query_timeout_ns(self) -> int:
        """The default timeout of a query made now (Serf §11.1)."""

    @property
    def changes(self) -> int:
        """As `Swim.changes`, of the members that Serf remembers."""

    @property
    def alive_count(self) -> int:
        """Alive and suspect members, this node included."""

    def stats(self) -> dict[str, int]:
        """Counters and gauges of the layer. What it drops is counted in `Swim.stats`."""

RECORD_VERDICT_NAMES: tuple[str, ...]
STATE_STAT_NAMES: tuple[str, ...]

RecordRow: TypeAlias = tuple[bytes, bytes, bytes | None, bool, int, bytes]
"""A record: owner, key, value (None: deleted), whether the owner has failed, index of its last
change on this node, stamp (empty: this node no longer keeps the record)."""

@final
class Records:
    """The replicated state of a core: records that every node keeps. Make one for each core, after
    its `Serf` and before the core starts. clock: the wall clock at `now`, in ns since 1970.

    If records change after a reader has read all changes, the event `("records",)` comes, once.
    """

    def __new__(cls, swim: Swim, clock: int, now: int) -> Self: ...
    def follow(self, clock: int, now: int, behind: bool) -> bool:
        """Follows the wall clock if it was corrected, or if the machine slept. Returns whether it
        did. behind: a member's clock is far ahead, so a jump of a minute forward is enough."""

    def put(self, key: bytes, value: bytes | None, shared: bool, now: int) -> bool:
        """Writes or deletes (None) a record of this node, or a shared one. Returns whether there
        was one to delete. Raises ValueError if it is too long, RuntimeError if there are too many,
        PermissionError if the clock of this node is wrong; then nothing has changed."""

    def growth(self, key: bytes, value: bytes | None) -> int | None:
        """By how many bytes `put` of this shared record would lower `room`; None if it would change
        nothing. Writes nothing. Raises as `put` does, except for lack of room."""

    @property
    def room(self) -> int:
        """Bytes that are left for writes. Below 0, `put` only deletes."""

    def load(self, rows: Iterable[tuple[bytes, bytes | None, bytes]], now: int) -> None:
        """Adds shared records from a file: key, value, stamp. Raises ValueError if a row is not a
        record."""

    def resume(self, hours: int, doubt: bool, since: int, now: int) -> None:
        """Continues the count of the hours that the pool ran; call it before `load`.

        hours: of a file; 0: it has none. doubt: whether the pool may have gone on for long without
        this node. since: Unix time; deletions since then are remembered, however old they are."""

    def hours(self, now: int) -> int:
        """How long the pool has run; 0: nobody has said so yet."""

    @property
    def outdated(self) -> int:
        """How often old records were forgotten, because the pool had run on for long without the
        node that had them in its file."""

    def get(self, owner: bytes, key: bytes) -> RecordRow | None: ...
    def count(self, owner: bytes) -> int:
        """How many records a node has; empty: how many are shared."""

    def changes(
        self, prefix: bytes, owner: bytes | None, index: int, id: int, begun: int
    ) -> tuple[tuple[int, int, int], bool, list[RecordRow]] | None:
        """The changes after a place, in their order. Returns the place after them, whether there
        are more, and the records. Returns None if changes after this place are already forgotten:
        then begin again.

        index, id, begun: the place that the last call returned; three zeros are the beginning.
        owner: only records of this node; empty: only shared ones; None: records of all nodes."""

    def changed(self, prefix: bytes, owner: bytes | None, index: int) -> int:
        """The index of the last such change after `index`; 0: there is none."""

    @property
    def forgotten(self) -> int:
        """Removals up to this index may have left no trace."""

    def begin_sync(self) -> None:
        """From now until `sync` is done, members are told that records may be missing here."""

    def sync(self, now: int) -> int:
        """Done when this node has the records of the members that it knows. A further call takes
        the place of this one, which is then never done."""

    def spread(self, now: int) -> int:
        """Done when all changes that this node made were sent. Raises RuntimeError while another
        call waits for that."""

    @property
    def index(self) -> int:
        """The index of the last change on this node."""

    def version(self) -> int:
        """The same for `Kept`: 0 if the core does not run, or in a forked child."""

    def fault(self) -> str | None:
        """For tests: the first inconsistency in the internal structures. Reads all records."""

    @property
    def root(self) -> int:
        """The sum over all records; nodes with the same records have the same sum."""

    def stats(self) -> dict[str, int]: ...
