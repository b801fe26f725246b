"""Decides whether a node has the data of its pool. There is no I/O here.

| state      | the node                 | lookups             | as a gateway |
|------------|--------------------------|---------------------|--------------|
| STARTING   | still waits for its pool | fail                | declines     |
| NOT_SYNCED | never had the data       | HTTP fails if empty | declines     |
| CUT_OFF    | reaches no other machine | use its last data   | declines     |
| CURRENT    | is in its pool           | use its data        | answers      |

A node can be NOT_SYNCED only if all its seeds are certainly on other machines. Any other node may
be the first of a new pool. DNS, `/ready` and `Services.ready` distinguish only STARTING.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple


class PoolData(Enum):
    """The states of the table above."""

    STARTING = auto()
    NOT_SYNCED = auto()
    CUT_OFF = auto()
    CURRENT = auto()


class StartFacts(NamedTuple):
    joined: bool = False
    has_records: bool = False  # `node.state.ready`
    expects_others: bool = False  # it has seeds, or its snapshot lists other members
    is_refused: bool = False  # for its key or its label: a pool exists that it cannot join
    is_first: bool = False  # its seeds resolve to no other node
    has_timed_out: bool = False


class PoolFacts(NamedTuple):
    is_not_synced: bool = False  # all its seeds are remote, and it has never had their records
    misses_pool: bool = False  # it has not reached its seeds or its former members
    isolated: bool = False  # `node.isolated`, which is false while a local member answers
    lost_members: int = 0  # of other machines; 0 if one of those members answers


def has_started(facts: StartFacts) -> bool:
    """Whether the node may leave STARTING. It never returns to that state."""
    if facts.joined:
        return facts.has_records
    if not facts.expects_others:
        return True
    return not facts.is_refused and (facts.is_first or facts.has_timed_out)


def state_after_start(facts: PoolFacts) -> PoolData:
    if facts.is_not_synced:
        return PoolData.NOT_SYNCED
    # If the only other member is lost, either of the two may be cut off.
    if facts.misses_pool or facts.isolated or facts.lost_members > 1:
        return PoolData.CUT_OFF
    return PoolData.CURRENT
