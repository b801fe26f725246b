"""A second app in the store of `shop.py`, with what only later releases can keep: a time with its
zone, and the names of an entry's fields."""

from dataclasses import dataclass
from datetime import datetime
from zoneinfo import ZoneInfo

import gossip
from tests.recorded.shop import SECONDS_MAX, entries_of, node_with

AT = datetime(2030, 3, 30, 9, tzinfo=ZoneInfo("Europe/Paris"))


@dataclass
class Reminder:
    at: datetime
    text: str = ""


@dataclass
class RenamedField:
    at: datetime
    note: str = ""


def declare(kind):
    app = gossip.App("diary")
    reminders, handover = entries_of(str, kind)

    @app.function(timeout=SECONDS_MAX, **handover)
    async def remind(user: str, new: kind | None = None) -> kind:
        if new is not None:
            reminders[user] = new
        return reminders[user]

    return app, remind


async def fill(store):
    app, remind = declare(Reminder)
    async with node_with(store) as node, app.run(node):
        await remind.at_owner("ann", Reminder(AT, "call Bo"))


async def read(store, kind=Reminder):
    app, remind = declare(kind)
    async with node_with(store) as node, app.run(node):
        return await remind.at_owner("ann")
