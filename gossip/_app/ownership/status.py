"""What one member tells another about the owners of keys."""

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple, TypeAlias

from gossip._app.ownership.view import Role
from gossip._app.values.codec import Codec

ROLE = Codec(Role, "the role of a member")
HELD = Codec(list[tuple[str, bytes]], "the held keys of a member")
SUSPECTS = Codec(dict[str, bool], "the suspects of a member")


class Status(NamedTuple):
    """A member sends its status to a peer whenever a field for that peer changes.

    Attributes:
        role: the sender's `Role`, encoded.
        term: random. It changes when the sender needs new releases from all members.
        seen: the receiver's term, as far as the sender knows it.
        epoch: changes each time that the receiver enters the sender's view; 0 outside of it.
        released: whether the sender, in its present phase, has released to the term `seen`.
        acknowledged: whether the sender has the release of the receiver, which drains.
        syncs: whether the sender needs `synced` and `held` from all members.
        synced: the ID of the sender's view, once it has nothing left to send in that view; else 0.
        held: the moved keys that the sender still uses, although it has synced.
        suspects: the members that do not answer the sender, and whether it has ever met each.
    """

    role: bytes = b""
    term: int = 0
    seen: int = 0
    epoch: int = 0
    released: bool = False
    acknowledged: bool = False
    syncs: bool = False
    synced: int = 0
    held: bytes = b""
    suspects: bytes = b""


Fields: TypeAlias = tuple[bytes, int, int, int, bool, bool, bool, int, bytes, bytes]
"""A `Status` on the wire, without the names of its fields."""


@lru_cache(maxsize=256)  # most statuses repeat the role of the one before
def decode_role(data: bytes) -> Role:
    role: Role = ROLE.decode(data)
    return role
