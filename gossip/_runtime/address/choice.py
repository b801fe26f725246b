"""The rules for the advertised address: a state and an observation in, an action and a state out.

There is no I/O here. For a further unusual network, advise GOSSIP_ADVERTISE, and add no rule.
"""

from __future__ import annotations

from enum import Enum, auto


class State(Enum):
    """Why the node advertises its present address."""

    FIXED = auto()  # a setting names it
    INHERITED = auto()  # GOSSIP_ADVERTISE names it, but may be meant for an agent that is a seed
    GUESSED = auto()  # the machine's interfaces and routes suggest it
    CONNECTED = auto()  # a connection had this local address while the node was alone
    TESTED = auto()  # another machine has reached it
    ROUTED = auto()  # it leads to members that an earlier address did not serve
    REPORTED = auto()  # a peer sees it as the source of this node's traffic


class Observation(Enum):
    CONNECTION = auto()  # the node is alone, and a new connection has another local address
    OTHER_ROUTE = auto()  # the route to a seed or to the pool has another local address
    SAME_ROUTE = auto()  # the routes to all other machines have the advertised address
    REACHED = auto()  # another machine reaches the advertised address
    MISSED = auto()  # a machine reaches only another local address, which cuts off no member
    FIRST_CHOICE_WORKS = auto()  # all machines reach the address from before MISSED
    HELD_BY_AGENT = auto()  # an agent advertises the address in GOSSIP_ADVERTISE

    # Members do not reach the node, and a peer has reported another source address.
    NEW_SOURCE = auto()  # the node has never advertised that source
    FORMER_SOURCE = auto()  # the node has advertised that source before
    ADDRESS_LOST = auto()  # the machine no longer has the advertised address
    DOUBTFUL_SOURCE = auto()  # a member has that source, or only some machines miss this node


class Action(Enum):
    KEEP = auto()
    MOVE = auto()
    TEST = auto()
    WARN = auto()


_GIVEN = State.FIXED, State.INHERITED
_UNTESTED = State.GUESSED, State.CONNECTED, State.REPORTED
AUTOMATIC = *_UNTESTED, State.TESTED, State.ROUTED

_RULES: tuple[tuple[Observation, tuple[State, ...], Action, State | None], ...] = (
    # A connection between two local nodes can have any address, so it does not override ROUTED.
    (Observation.CONNECTION, _UNTESTED, Action.MOVE, State.CONNECTED),
    (Observation.CONNECTION, (State.TESTED,), Action.MOVE, None),
    (Observation.OTHER_ROUTE, _UNTESTED, Action.TEST, None),
    # SAME_ROUTE does not confirm a guess, because the default route leads to every address.
    (Observation.SAME_ROUTE, (State.CONNECTED, State.TESTED), Action.KEEP, State.ROUTED),
    (Observation.REACHED, _UNTESTED, Action.KEEP, State.TESTED),
    (Observation.MISSED, AUTOMATIC, Action.MOVE, State.ROUTED),
    (Observation.FIRST_CHOICE_WORKS, (State.ROUTED,), Action.MOVE, State.TESTED),
    (Observation.HELD_BY_AGENT, (State.INHERITED,), Action.MOVE, State.GUESSED),
    (Observation.NEW_SOURCE, AUTOMATIC, Action.MOVE, State.REPORTED),
    (Observation.NEW_SOURCE, _GIVEN, Action.WARN, None),
    # With ROUTED, the peer is still in the network that this node has left, and will move too.
    (Observation.FORMER_SOURCE, (*_GIVEN, *_UNTESTED, State.TESTED), Action.WARN, None),
    (Observation.ADDRESS_LOST, AUTOMATIC, Action.MOVE, State.REPORTED),
    (Observation.ADDRESS_LOST, _GIVEN, Action.WARN, None),
    (Observation.DOUBTFUL_SOURCE, tuple(State), Action.WARN, None),
)
"""An observation, the states in which it counts, the action, and the next state if that changes."""


def decide(state: State, observation: Observation) -> tuple[Action, State]:
    """Returns the action and the next state. Without a matching rule, nothing changes."""
    for observed, states, action, next_state in _RULES:
        if observed is observation and state in states:
            return action, next_state or state
    return Action.KEEP, state
