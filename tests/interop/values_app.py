"""A worker whose entries have classes and unions. It runs until its input ends.

Arguments: its name, its address, and its seeds.
"""

import asyncio
import enum
import logging
import sys
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Literal
from uuid import UUID, uuid4

import pydantic

import gossip


class Author(pydantic.BaseModel):
    name: str
    _visits: int = 0


@dataclass
class Room:
    lines: list[str | Author | tuple[date, int]] = field(default_factory=list)


State = enum.Enum("State", {"OPEN": "open", "PAID": "paid"})
Extras = enum.Flag("Extras", ["WRAPPED", "INSURED"])


@dataclass
class Delivery:
    day: date | None
    within: timedelta
    extras: Extras
    signed: datetime | None = None


class Order(pydantic.BaseModel):
    id: UUID
    at: datetime
    paid: pydantic.AwareDatetime
    price: Decimal
    kind: Literal["gift", "own"]
    state: State
    delivery: Delivery


def an_order(at):
    delivery = Delivery(at.date(), timedelta(seconds=-1.5), Extras.WRAPPED | Extras.INSURED)
    return Order(
        id=uuid4(), at=at, paid=at, price="9.50", kind="own", state="paid", delivery=delivery
    )


app = gossip.App("chat")
rooms = gossip.Entries[str, Room]()
orders = gossip.Entries[str, list[Order]]()


@app.function(timeout=60, handover=orders)
async def order(customer: str, new: Order) -> list[Order]:
    orders.setdefault(customer, []).append(new)
    return orders[customer]


@app.function(timeout=60, handover=rooms)
async def say(room: str, line: str | Author | tuple[date, int]) -> Room:
    rooms.setdefault(room, Room()).lines.append(line)
    return rooms[room]


@app.function(timeout=60, handover=rooms)
async def grow(room: str, size: int) -> int:
    rooms.setdefault(room, Room()).lines.append("x" * size)
    return sum(map(len, rooms[room].lines))


async def main(name, bind, *seeds):
    logging.basicConfig(format="%(levelname)s %(message)s")
    async with gossip.Node(name, bind=bind, seeds=[*seeds]) as node, app.run(node):
        print("running", flush=True)
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
