"""Typed values, which are converted partly in Python and partly in an extension.

As a program, it counts the instructions. counted_calls.py counts the bytecodes.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime
from enum import Enum
from typing import Literal
from uuid import UUID

from bench.support import instructions
from gossip._app.values.codec import Codec


class Status(Enum):
    PAID = "paid"


@dataclass
class Order:
    id: UUID
    placed: datetime
    status: Status
    currency: Literal["EUR", "USD"]
    items: int
    price: float
    tags: list[str]
    note: str | None = None


CODEC, PLACED = Codec(list[Order], "orders"), datetime(2026, 1, 1, tzinfo=UTC)
ORDERS = [Order(UUID(int=n), PLACED, Status.PAID, "EUR", n, 9.5, ["new"]) for n in range(10)]


def round_trip() -> object:
    """Without a call, whose own work would hide a change."""
    return CODEC.decode(CODEC.encode(ORDERS))


if __name__ == "__main__":
    assert round_trip() == ORDERS
    instructions.counted(round_trip)
    instructions.report("typed_values", 1)
