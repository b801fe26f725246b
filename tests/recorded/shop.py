"""An app with each kind of data that a store keeps. Each release with a store can run it."""

import asyncio
import enum
import time
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Generic, TypeVar
from unittest.mock import patch
from uuid import UUID

import gossip
from tests.recorded.recordings import RECORDS, has
from tests.support.waiting import until

T = TypeVar("T")
LIMIT = 10
TEN_YEARS = 3653 * 86400
SECONDS_MAX = 50


class State(enum.Enum):
    OPEN = "open"
    PAID = "paid"


@dataclass
class Gift:
    receiver: str


@dataclass
class Box(Generic[T]):
    content: T


@dataclass
class Order:
    id: UUID
    at: datetime
    within: timedelta
    price: Decimal
    state: State
    box: Box[date]
    notes: list[str | Gift | tuple[date, int]] = field(default_factory=list)
    seats: dict[int, bytes] = field(default_factory=dict)


Key = str | int | bytes
ORDER = Order(
    UUID(int=7),
    datetime(2030, 1, 2, 3, 4, 5, 6, UTC),
    timedelta(seconds=-1.5),
    Decimal("9.50"),
    State.PAID,
    Box(date(2030, 1, 2)),
    ["für dich", Gift("Bo"), (date(2030, 1, 3), 2)],
    {1: b"\0\xff"},
)
ORDERS = {"ann": [ORDER], "zoë": [ORDER] * 300, 7: [ORDER] * 2, "none": [], b"\xff": [ORDER]}
COUPONS = {"redeemed": None, "initial": 10, "added": 30}
TAKEN = {"ann": 3, "bo": LIMIT - 1, "never": 0}


def entries_of(key, value, initial=()):
    """Returns the mapping and the options that declare it. Releases before 0.15.0 take a dict."""
    if hasattr(gossip, "Entries"):
        entries = gossip.Entries[key, value](initial)
        return entries, {"handover": entries}
    entries = dict(initial)
    return entries, {"handover": entries, "handover_type": dict[key, value]}


class Shop:
    def __init__(self):
        self.app = app = gossip.App("shop")
        self.logins = app.limit("logins", LIMIT, per=30 * 86400)
        self.slots = []
        orders, with_orders = entries_of(Key, list[Order])
        coupons, with_coupons = entries_of(str, int, {"redeemed": 50, "initial": 10})

        @app.function(timeout=SECONDS_MAX, **with_orders)
        async def order(customer: Key, new: list[Order] | None) -> None:
            if new is None:
                del orders[customer]
            else:
                orders[customer] = new

        @app.function(timeout=SECONDS_MAX, **with_orders)
        async def ordered(customer: Key) -> list[Order] | None:
            return orders.get(customer)

        # Entries expire by the store's clock, which stands still while no worker runs.
        @app.function(timeout=SECONDS_MAX, expire_after=3600, **with_coupons)
        async def coupon(code: str, change: int = 0) -> int | None:
            if change < 0:
                del coupons[code]
            elif change:
                coupons[code] = change
            return coupons.get(code)

        @app.every(1, grace=600)
        async def tick(slot: datetime) -> None:
            self.slots.append(round(slot.timestamp()))

        self.order, self.ordered, self.coupon = order, ordered, coupon


def node_with(store):
    return gossip.Node("shop-1", bind="127.0.0.1:0", store=str(store), state=True)


async def fill(store):
    """Returns the last slot of the job."""
    shop = Shop()
    async with node_with(store) as node, shop.app.run(node):
        for customer, orders in {**ORDERS, "deleted": [ORDER]}.items():
            await shop.order.at_owner(customer, orders)
        await shop.order.at_owner("deleted", None)
        await shop.coupon.at_owner("redeemed", -1)
        await shop.coupon.at_owner("added", COUPONS["added"])
        for key, count in TAKEN.items():
            for _ in range(count):
                await shop.logins.take(key)
        for key, value in {**RECORDS, "deleted": b"x"}.items():
            node.state.shared[key] = value
        del node.state.shared["deleted"]
        await until(lambda: len(shop.slots) >= 2, SECONDS_MAX)
    return shop.slots[-1]


@contextmanager
def clock_at(seconds):
    """Sets the wall clock, which then runs on."""
    now = time.time_ns
    offset = int(seconds * 1e9) - now()
    with (
        patch("time.time_ns", lambda: now() + offset),
        patch("time.time", lambda: (now() + offset) / 1e9),
    ):
        yield


async def check(version, store, last_slot, downtime):
    """Opens the store that many seconds after the last run of its job."""
    shop = Shop()
    coupons = COUPONS if has(version, "deleted initial entries") else COUPONS | {"redeemed": 50}
    with clock_at(last_slot + downtime):
        async with node_with(store) as node, shop.app.run(node), asyncio.timeout(SECONDS_MAX):
            assert {key: await shop.ordered.at_owner(key) for key in ORDERS} == ORDERS
            assert await shop.ordered.at_owner("deleted") is None
            assert {code: await shop.coupon.at_owner(code) for code in coupons} == coupons
            assert dict(node.state.shared) == RECORDS
            if downtime < TEN_YEARS:  # by then the counts have ended, and the slots are too late
                taken = {key: LIMIT - 1 - (await shop.logins.take(key)).remaining for key in TAKEN}
                assert taken == TAKEN
                await until(lambda: shop.slots, SECONDS_MAX)
                assert shop.slots[0] == last_slot + 1
            assert [each.text for each in node.problems() if each.code == "store"] == []
