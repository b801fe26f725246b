"""`gossip store list --values --format json` decodes entries without their program."""

import asyncio
import json
import tracemalloc
from collections import deque
from contextlib import closing
from dataclasses import dataclass
from datetime import date
from typing import Any

import msgpack
import pytest
from click.testing import CliRunner
from hypothesis import given, settings
from hypothesis import strategies as st

import gossip
from gossip._store.rows import Swap
from gossip._store.sqlite import SQLite
from gossip.cli._entry_json import entry_fields
from gossip.cli._output import Output
from gossip.cli.main import main
from tests.support.nodes import serf_node


@dataclass
class Refund:
    cents: int


@dataclass
class Order:
    day: date
    last: Refund | list[str]
    recent: deque[int]
    notes: Any


def listed(folder, space, *more):
    words = "store", "list", space, "--format", "json", "--store", str(folder), *more
    done = CliRunner().invoke(main, words, catch_exceptions=False)
    assert done.exit_code == 0, done.output
    return [json.loads(line, parse_constant=pytest.fail) for line in done.output.splitlines()]


def write(folder, space, values):
    with closing(SQLite(str(folder), True)) as engine:
        for number, value in enumerate(values):
            engine.swap([Swap(f"/{space}", b"%03d" % number, 0, 1, value)])


def row_of(encoded_value):
    return msgpack.packb([b"\x92\xa1k" + encoded_value])


NOTES = [
    (("a", (1, None)), ["a", [1, None]]),
    (["four", "items", "no", "tag"], ["four", "items", "no", "tag"]),
    ({7: "int", "7": "str", (1, 2): True}, [[7, "int"], ["7", "str"], [[1, 2], True]]),
    (b"\xff", {"bytes_hex": "ff"}),
    ([1.5, float("nan"), float("-inf")], [1.5, "nan", "-inf"]),
    ([-(2**70), 2**20000], [-(2**70), hex(2**20000)]),
    ("é\udc80", "é\udc80"),
]


def test_entries_that_an_app_has_saved_are_decoded(tmp_path):
    app = gossip.App("shop")
    orders = gossip.Entries[int, Order]()

    @app.function(handover=orders)
    async def order(number: int) -> None:
        notes = [value for value, _ in NOTES]
        orders[number] = Order(date(2026, 1, 2), Refund(5), deque([1], maxlen=3), notes)

    async def save():
        async with serf_node("a", store=tmp_path) as node, app.run(node):
            await order.at_owner(7)

    asyncio.run(save())
    [row] = listed(tmp_path, "entries/shop/order", "--values")
    assert [*row] == ["key", "key_hex", "value_hex", "entries"]
    notes = [shown for _, shown in NOTES]
    value = {"day": "2026-01-02", "last": {"cents": 5}, "recent": [[1], 3], "notes": notes}
    assert row["entries"] == [{"key": 7, "value": value}]
    assert listed(tmp_path, "entries/shop/order") == [{"key": "7", "key_hex": "37"}]
    assert all("entries" not in row for row in listed(tmp_path, "names/shop", "--values"))


def test_a_row_that_is_empty_or_not_valid_does_not_end_the_list(tmp_path):
    invalid = [
        b"\xc1",
        msgpack.packb({"no": "list"}),
        msgpack.packb([b"\x01"]),
        row_of(b""),
        row_of(b"\x01\x01"),
        row_of(b"\xdd\xff\xff\xff\xff"),
        row_of(b"\xd4\x09\x00"),
        row_of(b"\x91" * 5000 + b"\x01"),
    ]
    late = row_of(b"\xc9\x00\x00\x00\x01\x03\x05")
    write(tmp_path, "lost/entries/shop/order", [*invalid, b"", b"\x90", late])
    rows = listed(tmp_path, "lost/entries/shop/order", "--values")
    entries = [None] * len(invalid) + [[], [], [{"key": "k", "value": 5}]]
    assert [row["entries"] for row in rows] == entries
    assert ["error" in row for row in rows] == [each is None for each in entries]


@pytest.mark.slow
@settings(max_examples=100)
@given(st.binary(max_size=24))
def test_any_bytes_give_valid_json(data):
    json.dumps([entry_fields(data), entry_fields(row_of(data))], allow_nan=False)


def test_memory_does_not_grow_with_the_space(tmp_path, monkeypatch):
    write(tmp_path, "entries/shop/order", [row_of(msgpack.packb("x" * 200_000))] * 80)
    lengths = []
    monkeypatch.setattr(Output, "json", lambda _, row: lengths.append(len(row["entries"])))
    tracemalloc.start()
    try:
        listed(tmp_path, "entries/shop/order", "--values")
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert lengths == [1] * 80
    assert peak < 8_000_000  # half of the space
