"""Ordinary fields, and models that have them, beside pydantic's JSON of the same values.

It measures each type of field, a call's result, and a stored entry. The store is a folder.
"""

from __future__ import annotations

import asyncio
import gc
import time
from collections.abc import Awaitable, Callable
from dataclasses import make_dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from functools import partial
from pathlib import Path
from statistics import median
from types import GenericAlias
from typing import Any, Literal
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
import pytest

import gossip
from bench.support.figures import Figures
from bench.support.messages import JSON, START, Message, State, messages
from gossip._app.values.codec import Codec

ROUNDS = 21
HISTORY = messages(1000)
TIMES = [each.at for each in HISTORY]
LOCAL_TIMES = [each.astimezone(ZoneInfo("Europe/Berlin")) for each in TIMES]
FIELDS: dict[str, tuple[Any, list[Any]]] = {
    "UUID": (UUID, [each.id for each in HISTORY]),
    "datetime": (datetime, TIMES),
    "local datetime": (datetime, LOCAL_TIMES),
    "AwareDatetime": (pydantic.AwareDatetime, TIMES),
    "local AwareDatetime": (pydantic.AwareDatetime, LOCAL_TIMES),
    "date": (date, [each.date() for each in TIMES]),
    "timedelta": (timedelta, [each - START for each in TIMES]),
    "Decimal": (Decimal, [Decimal(cents) / 100 for cents in range(1000)]),
    "Literal": (Literal["system", "user"], ["system", "user"] * 500),
    "enum": (State, [*State] * 500),
}

Work = Callable[[], Awaitable[object]]


async def beside(ours: Work, theirs: Work) -> tuple[float, float]:
    """The median processor time of `ours` in ns, and the median of its ratios to `theirs`."""

    async def cost(work: Work) -> int:
        before = time.process_time_ns()
        await work()
        return time.process_time_ns() - before

    gc.disable()  # a collection would meet one of the two by chance
    try:
        pairs = [(await cost(ours), await cost(theirs)) for _ in range(ROUNDS)]
    finally:
        gc.enable()
    return median(a for a, _ in pairs), median(a / b for a, b in pairs)


async def copy(encode: Callable[[Any], bytes], decode: Callable[[bytes], Any], value: Any) -> None:
    decode(encode(value))


async def field_ratios() -> dict[str, float]:
    ratios = {}
    for name, (kind, values) in FIELDS.items():
        record = make_dataclass("Record", [("it", kind)])
        for place, item, items in (
            ("alone", kind, values),
            ("optional", kind | None, values),
            ("in a dataclass", record, [*map(record, values)]),
        ):
            annotation: Any = GenericAlias(list, item)
            codec = Codec(annotation, name, private=True)
            adapter: Any = pydantic.TypeAdapter(annotation)
            _, ratios[f"{name}, {place}"] = await beside(
                partial(copy, codec.encode, codec.decode, items),
                partial(copy, adapter.dump_json, adapter.validate_json, items),
            )
    return ratios


def test_ordinary_fields(benchmark: Any, figures: Figures, extra: dict[str, Any]) -> None:
    extra["fields"] = benchmark.pedantic(lambda: asyncio.run(field_ratios()), rounds=1)
    figures.put("slowest_field", max(extra["fields"].values()))


async def returned_models() -> tuple[float, float]:
    async def history(room: str) -> list[Message]:
        return HISTORY

    server, client = gossip.App("chat"), gossip.App("chat")
    server.function()(history)
    call = partial(client.function()(history).at_owner, "lobby")
    async with (
        gossip.Node("a", bind="127.0.0.1:0") as a,
        server.run(a),
        gossip.Node("b", bind="127.0.0.1:0", seeds=[str(a.address)]) as b,
        client.run(b, serve=False),
    ):
        assert await call() == HISTORY
        return await beside(call, partial(copy, JSON.dump_json, JSON.validate_json, HISTORY))


def test_a_call_that_returns_models(benchmark: Any, figures: Figures) -> None:
    _, ratio = benchmark.pedantic(lambda: asyncio.run(returned_models()), rounds=1)
    figures.put("returned_models", ratio)


async def stored_models(folder: Path, count: int) -> dict[str, float]:
    app, history = gossip.App("chat"), messages(count)
    rooms = gossip.Entries[str, list[Message]]()

    @app.function(handover=rooms)
    async def last(room: str, change: bool) -> Message:
        lines = rooms.setdefault(room, history)
        if change:
            lines.append(lines.pop(0))
        return lines[-1]

    async def as_json() -> None:
        JSON.dump_json(history)

    async with gossip.Node(bind="127.0.0.1:0", store=str(folder)) as node, app.run(node):
        change, _ = await beside(partial(last.at_owner, "lobby", True), as_json)
        read, ratio = await beside(partial(last.at_owner, "lobby", False), as_json)
    return {"read": read, "change": change, "ratio": ratio}


@pytest.mark.parametrize("count", [100, 1000, 10_000])
def test_a_call_with_stored_models(
    count: int, tmp_path: Path, benchmark: Any, figures: Figures, extra: dict[str, Any]
) -> None:
    found = benchmark.pedantic(lambda: asyncio.run(stored_models(tmp_path, count)), rounds=1)
    figures.put(f"stored_models_{count}", found.pop("ratio"))
    extra[f"stored_models_{count}"] = found
