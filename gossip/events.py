"""What `node.events()` gives: one class for each kind of event.

Every event is a frozen dataclass, made for `match`. How events are delivered, and which of them can
be merged or lost when a reader is slow, is described in `gossip.Subscription`.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Generator
from dataclasses import dataclass, field
from typing import Any, ClassVar, Literal, TypeAlias

from gossip._pickles import added_fields
from gossip._plain import Plain
from gossip.errors import StateError
from gossip.members import Address, Member


def kind_of(event: type[EventBase]) -> str:
    """`MemberJoined` is of the kind `member_joined`."""
    return re.sub(r"(?<!^)(?=[A-Z])", "_", event.__name__).lower()


class EventBase(Plain):
    """What all events have."""

    __slots__ = ()

    def as_dict(self) -> dict[str, Any]:
        """The event for JSON: `{"event": "member_joined", "member": ...}`; see `Member.as_dict`."""
        return {"event": kind_of(type(self)), **super().as_dict()}


Fact = EventBase  # its former name, which is also that of a class in `gossip.evidence`


@dataclass(frozen=True, slots=True)
class MembersSnapshot(EventBase):
    """All members at one moment, this node included. The first item of every subscription."""

    members: tuple[Member, ...]


@dataclass(frozen=True, slots=True)
class EventsLost(EventBase):
    """Events are missing here; a `MembersSnapshot` follows.

    This reader was too slow, or, if it listens to `UserEvent`, user events of the pool did not
    reach this node in time.

    Attributes:
        count: how many are missing.
    """

    count: int


@dataclass(frozen=True, slots=True)
class MemberJoined(EventBase):
    """A member is alive that is new, or had failed or left before."""

    member: Member


@dataclass(frozen=True, slots=True)
class PoolJoined(EventBase):
    """This node has met another member, the first one since its start. `joined` is now true."""

    member: Member


@dataclass(frozen=True, slots=True)
class MemberUpdated(EventBase):
    """A living member changed its tags or metadata, its versions or its address."""

    member: Member


@dataclass(frozen=True, slots=True)
class InternalUpdate(MemberUpdated):
    """A living member changed only tags that nodes tell each other.

    Not for users: only a subscription that names this type gets it.
    """


@dataclass(frozen=True, slots=True)
class MemberSilent(EventBase):
    """A member answers nobody just now: its machine may be gone, or its process stands still.

    Send it no work, but move no data yet. `MemberAnswers` follows, or seconds later `MemberFailed`.

    Attributes:
        member: the silent member.
        by: the name of the node that found it out.
    """

    member: Member
    by: str


@dataclass(frozen=True, slots=True)
class MemberAnswers(EventBase):
    """A silent member answers again."""

    member: Member


@dataclass(frozen=True, slots=True)
class MemberSuspected(EventBase):
    """A member did not answer. It is marked as failed unless it proves in time that it is alive.

    Attributes:
        member: the suspected member.
        by: the name of the node that suspected it first.
    """

    member: Member
    by: str


@dataclass(frozen=True, slots=True)
class SuspicionConfirmed(EventBase):
    """Another node suspects the same member, which shortens the time until it fails (protocol §18).

    Attributes:
        member: the suspected member.
        by: the name of the node that confirms the suspicion.
    """

    member: Member
    by: str


@dataclass(frozen=True, slots=True)
class MemberRefuted(EventBase):
    """A suspected member proved that it is alive."""

    member: Member


@added_fields({2: "cause"})
@dataclass(frozen=True, slots=True)
class MemberFailed(EventBase):
    """A member is marked as failed.

    Attributes:
        member: the failed member.
        by: the name of the node that suspected it first, or that announced the failure. Its own
            name if it was `restarted`.
        confirmations: how many other nodes confirmed the suspicion.
        suspect_for: seconds from the suspicion to the failure; 0 if another node announced the
            failure.
        cause: "crashed" if its process is gone, since its machine refused packets and connections;
            "silent" if nobody got an answer, as when a machine loses its power or its network; None
            if it is not known, as from Go members and nodes without `crash_evidence`.
    """

    member: Member
    by: str
    confirmations: int
    suspect_for: float
    cause: Literal["crashed", "silent"] | None = None

    @property
    def restarted(self) -> bool:
        """Whether the member is back already, as a new process. `MemberJoined` comes next."""
        return self.by == self.member.name

    @property
    def process_ended(self) -> bool:
        """Whether its process is gone. A `MemberJoined` that follows is about another one."""
        return self.restarted or self.cause == "crashed"


@dataclass(frozen=True, slots=True)
class MemberLeft(EventBase):
    """A member left the pool on purpose."""

    member: Member


@dataclass(frozen=True, slots=True)
class MemberReaped(EventBase):
    """A member that failed or left long ago, or was pruned, is forgotten. Only for a `Node`."""

    member: Member


@dataclass(frozen=True, slots=True)
class NameConflict(EventBase):
    """Another process uses the name of a member. Give each node a name of its own.

    Published at most once a minute for each name and address.

    Attributes:
        existing: the member that has the name; it can be this node.
        address: the address of the other process, which does not become a member.
        meta: its metadata.
    """

    existing: Member
    address: Address
    meta: bytes


@added_fields({2: "member answer", 3: "name"})
@dataclass(frozen=True, slots=True)
class MessageReceived(EventBase):
    """A message that a member sent with `send`, `request` or `broadcast`.

    Attributes:
        payload: the message.
        source: the address it came from; None if the message was wrapped so that it is not known.
        reliable: whether it came over TCP, or is a request, which is repeated if it is lost.
        member: the name of the sender; None if it is not known, as for TCP messages of Go members.
        name: which part of the program is asked, if the sender used `request(..., name=...)`.
    """

    payload: bytes
    source: Address | None
    reliable: bool
    member: str | None = field(default=None, compare=False)
    answer: Callable[[bytes], None] | None = field(default=None, repr=False, compare=False)
    name: str = ""

    _left_out: ClassVar[frozenset[str]] = frozenset({"answer"})

    @property
    def is_question(self) -> bool:
        """Whether the sender used `request` and waits for a `reply`."""
        return self.answer is not None

    def reply(self, payload: bytes) -> Awaitable[None]:
        """Answers a `request`, once. You may await it, but need not.

        Raises:
            ArgumentError: the answer is too long.
            StateError: the message is no question, was answered already, or the sender has stopped
                waiting.
        """
        if self.answer is None:
            raise StateError(
                "the sender of this message does not wait for a reply: use send(event.member, ...)"
            )
        self.answer(payload)
        return _Done()

    def __copy__(self) -> MessageReceived:
        return self

    def __deepcopy__(self, memo: object) -> MessageReceived:
        return self

    def __reduce__(self) -> tuple[Any, ...]:
        """For another process, where it cannot be answered."""
        answer = None if self.answer is None else _cannot_answer
        return type(self), (
            self.payload,
            self.source,
            self.reliable,
            self.member,
            answer,
            self.name,
        )


class _Done(Awaitable[None]):
    """An awaitable that is done already."""

    def __await__(self) -> Generator[None, None, None]:
        return
        yield


@dataclass(frozen=True, slots=True)
class StateReceived(EventBase):
    """The application's state of another node, which came with a push/pull (protocol §10.3).

    Attributes:
        payload: what the other node gave to `set_local_state`.
        join: whether the other node was joining.
    """

    payload: bytes
    join: bool


@dataclass(frozen=True, slots=True)
class LoopLagged(EventBase):
    """The event loop of this process was late by `seconds`, more than `loop_lag_bound`.

    Something blocked the loop, the interpreter or the machine.
    """

    seconds: float


@dataclass(frozen=True, slots=True)
class PingCompleted(EventBase):
    """A member answered a probe. Published only with `report_pings=True`.

    Attributes:
        member: the member.
        rtt: the round-trip time in seconds.
        payload: what the member gave to `set_ack_payload`.
    """

    member: Member
    rtt: float
    payload: bytes


@dataclass(frozen=True, slots=True)
class PartitionHealed(EventBase):
    """Members that had failed are alive again, without a restart: a partition has ended.

    A Go member, or one of an older release, may have been restarted: it does not say so.

    Published as soon as all are back; otherwise when no further one has come back for ten probe
    intervals.

    Attributes:
        lost: the names of all members that had failed within `heal_time`, sorted.
        regained: the names of those that are back, sorted. The node goes on calling the others.
    """

    lost: tuple[str, ...]
    regained: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Isolated(EventBase):
    """No other node answers this one any more: it may be cut off, and its member list out of date.

    Not published in pools of fewer than three members, where a node cannot tell.

    Attributes:
        silent_for: seconds since the last packet from another node.
    """

    silent_for: float


@dataclass(frozen=True, slots=True)
class IsolationEnded(EventBase):
    """This node hears from others again.

    Attributes:
        isolated_for: seconds since `Isolated`.
    """

    isolated_for: float


@dataclass(frozen=True, slots=True)
class UserEvent(EventBase):
    """A node used `send_event` (Serf §10). Only a `Node` gets this, also for its own events.

    Attributes:
        name: the name of the event.
        payload: its payload.
        ltime: its Lamport time. If the sender of an event knew of another one, its own has the
            higher time.
        coalesce: whether a newer event of this name may replace this one.
    """

    name: str
    payload: bytes
    ltime: int
    coalesce: bool


@dataclass(frozen=True, slots=True)
class QueryReceived(EventBase):
    """A node asks a question (Serf §11). Only a `Node` gets this, also for its own queries.

    Attributes:
        name: the name of the query.
        payload: its payload.
        ltime: its Lamport time.
        source: the name of the node that asks.
        deadline: when answers stop counting, in seconds of `time.monotonic()`.
    """

    name: str
    payload: bytes
    ltime: int
    source: str
    deadline: float
    answer: Callable[[bytes], None] = field(repr=False, compare=False)

    _left_out: ClassVar[frozenset[str]] = frozenset({"deadline", "answer"})

    def __copy__(self) -> QueryReceived:
        return self

    def __deepcopy__(self, memo: object) -> QueryReceived:
        return self

    def __reduce__(self) -> tuple[Any, ...]:
        """For another process, where it cannot be answered."""
        told = self.name, self.payload, self.ltime, self.source, self.deadline
        return type(self), (*told, _cannot_answer)

    def respond(self, payload: bytes) -> None:
        """Answers the query, once and before its deadline.

        Raises:
            ArgumentError: the answer is too long; a shorter one may follow.
            StateError: the query was answered already, or its deadline has passed.
        """
        self.answer(payload)


def _cannot_answer(payload: bytes) -> None:
    raise StateError("only the process that received this can answer it")


Event: TypeAlias = (
    MembersSnapshot
    | EventsLost
    | MemberJoined
    | PoolJoined
    | MemberUpdated
    | MemberSilent
    | MemberAnswers
    | MemberSuspected
    | SuspicionConfirmed
    | MemberRefuted
    | MemberFailed
    | MemberLeft
    | MemberReaped
    | NameConflict
    | MessageReceived
    | StateReceived
    | LoopLagged
    | PingCompleted
    | PartitionHealed
    | Isolated
    | IsolationEnded
    | UserEvent
    | QueryReceived
)
