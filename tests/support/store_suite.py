"""What every engine of the store must do. Each check gets `connect(label="")`, which opens one
more connection to the same, initially empty store."""

import asyncio
from contextlib import AsyncExitStack, suppress

import pytest

from gossip._runtime.diagnostics.problems import Problems
from gossip._store import limits
from gossip._store.copy import delete_all
from gossip._store.rows import Conflict, Row, StoreError, Swap
from gossip._store.store import Store
from tests.support.coroutines import SECONDS_MAX


class Stores(AsyncExitStack):
    """Opens stores at one location, and closes them at the end of its block."""

    def __init__(self, location):
        super().__init__()
        self.location, self.problems = str(location), Problems()

    async def __call__(self, label="", node="node"):
        store = Store(self.location, label, node, self.problems)
        self.push_async_callback(store.close)
        await store.open()
        if store.status()["engine"] != "model":
            store._queue.patience = SECONDS_MAX  # the machine may be overloaded
        return store


async def run_check(check, location):
    async with Stores(location) as connect:
        await check(connect)
        assert [each for each in connect.problems.recent() if each.code == "store"] == []


async def all_rows(store, space, **options):
    return [row async for page in store.scan(space, **options) for row in page]


async def outcomes(*futures):
    found = await asyncio.gather(*futures, return_exceptions=True)
    return [type(each) if isinstance(each, Exception) else "done" for each in found]


async def a_row_is_inserted_replaced_updated_and_deleted(connect):
    store, other = await connect(), await connect()
    assert await other.get("s", b"k") == Row(b"k", 0, None)
    first = await store.swap("s", b"k", 0, b"one", used=2**63 - 1, mark=-5)
    assert await other.get("s", b"k") == Row(b"k", first, b"one", 2**63 - 1, -5)
    second = await store.swap("s", b"k", first, b"")
    assert await other.get("s", b"k", first) == Row(b"k", second, b"")
    assert await other.get("s", b"k", second) == Row(b"k", second, None)
    third = await store.swap("s", b"k", second, b"three")
    fourth = await store.update("s", b"k", third, mark=1)
    assert await other.get("s", b"k") == Row(b"k", fourth, b"three", 0, 1)
    assert len({0, first, second, third, fourth}) == 5
    assert await store.swap("s", b"k", fourth, None) == 0
    assert await other.get("s", b"k") == Row(b"k")
    assert await store.swap("s", b"k", 0, None) == 0


async def a_wrong_version_fails_alone_in_its_batch(connect):
    store = await connect()
    a, b, c, gone = [await store.swap("s", key, 0, b"old") for key in (b"a", b"b", b"c", b"gone")]
    await store.swap("s", b"gone", gone, None)
    assert await outcomes(
        store.swap("s", b"a", 0, b"new"),
        store.swap("s", b"b", b, None),
        store.swap("s", b"c", a, b"new"),
        store.swap("s", b"d", 0, b"new"),
        store.swap("s", b"gone", gone, None),
        store.swap("s", b"gone", gone, b"new"),
        store.update("s", b"gone", gone),
        store.swap("s", b"c", a, None),
        store.swap("s", b"a", 0, None),
    ) == [Conflict, "done", Conflict, "done", *[Conflict] * 5]
    rows = await store.get_many("s", [b"c", b"b", b"a", b"c", b"gone"])
    assert [row.version for row in rows] == [c, 0, a, c, 0]
    assert [row.value for row in await all_rows(store, "s")] == [b"old", b"old", b"new"]


async def writes_to_one_key_keep_their_order(connect):
    store = await connect()
    version = await store.swap("s", b"k", 0, b"0")
    assert await outcomes(
        store.swap("s", b"k", version, None),
        store.swap("s", b"k", version, None),
        store.swap("s", b"k", version, b"1"),
        store.swap("s", b"k", 0, b"2"),
        store.swap("s", b"k", 0, b"3"),
    ) == ["done", Conflict, Conflict, "done", Conflict]
    assert (await store.get("s", b"k")).value == b"2"


async def waiting_requests_share_a_commit(connect):
    store = await connect()
    before = store.status()["commits"]
    await asyncio.gather(*(store.swap("s", b"%d" % n, 0, b"v") for n in range(300)))
    assert store.status()["commits"] - before == 3
    assert store.status()["writes"] == 300


async def writers_that_collide_lose_no_increment(connect):
    async def increment(store, key):
        while True:
            row = await store.get("s", key)
            with suppress(Conflict):
                return await store.swap("s", key, row.version, b"%d" % (int(row.value or 0) + 1))

    stores = await asyncio.gather(connect(), connect(), connect())
    assert len({store.id for store in stores}) == 1
    await asyncio.gather(*(increment(store, b"k") for store in stores for _ in range(6)))
    assert (await stores[0].get("s", b"k")).value == b"18"
    firsts = [store.setdefault("s", b"first", b"%d" % n) for n, store in enumerate(stores)]
    assert len({*await asyncio.gather(*firsts)}) == 1


async def pages_are_sorted_complete_and_bounded(connect):
    store = await connect()
    keys = [b"", b"\0", b"\0\0", b"\xff", *(b"k%d" % n for n in range(limits.SCAN_ROWS))]
    await asyncio.gather(*(store.swap("s", key, 0, key) for key in keys))
    assert [len(page) async for page in store.scan("s")] == [limits.SCAN_ROWS, 4]
    assert [row.value for row in await all_rows(store, "s")] == sorted(keys)
    bare = await all_rows(store, "s", values=False)
    assert [(row.key, row.value) for row in bare] == [(key, None) for key in sorted(keys)]
    for key in b"a", b"b", b"c":
        await store.swap("large", key, 0, bytes(limits.SCAN_BYTES * 2 // 3))
    assert [len(page) async for page in store.scan("large")] == [2, 1]


async def labels_share_no_row_and_names_are_never_sql(connect):
    names = ["", "a", "a/b", "a%2Fb", "%s?'; DROP TABLE gossip_store; --", "\0é\udc80\U0001f600"]
    stores = [await connect(label) for label in ("", "a", "a/b", "'\0%")]
    assert len({store.id for store in stores}) == len(stores)
    for number, store in enumerate(stores):
        await asyncio.gather(*(store.swap(f"b/{n}", b"';\0", 0, b"%d" % number) for n in names))
    for number, store in enumerate(stores):
        assert {*await store.spaces("b/")} == {f"b/{name}" for name in names}
        assert await store.spaces("b/a/") == ["b/a/b"]
        for name in names:
            assert [row.value for row in await all_rows(store, f"b/{name}")] == [b"%d" % number]


async def what_is_too_large_is_refused_alone(connect):
    store, key = await connect(), bytes(range(256)) * 10
    assert await outcomes(
        store.swap("s", key, 0, b"v"),
        store.swap("s", key * 2, 0, b"v"),
        store.swap("s", b"k", 0, bytes(limits.ROW_VALUE_BYTES_MAX + 1)),
    ) == ["done", StoreError, StoreError]


async def a_loser_is_kept_and_reported(connect):
    store = await connect("shop")
    await store.keep_loser("s", b"k", b"one", "the row is newer")
    await store.keep_loser("s", b"k", b"two", "the row is newer")
    assert {row.value for row in await all_rows(store, "lost/s")} == {b"one", b"two"}
    [problem] = connect.problems.recent()
    assert problem.text.endswith("gossip store list lost/s --values --label shop")


async def a_token_shows_whether_rows_are_shared_and_leaves_no_row(connect):
    store, same, other = await connect(), await connect(), await connect("other")
    async with store.token() as token:
        assert await same.has_token(token)
        assert not await other.has_token(token)
    assert [row.key for row in await all_rows(store, "store")] == [b"id"]


async def closing_waits_for_queued_writes_and_refuses_later_ones(connect):
    store = await connect()
    store.swap("s", b"k", 0, b"last")
    await store.close()
    with pytest.raises(StoreError, match="closed"):
        await store.get("s", b"k")
    assert (await (await connect()).get("s", b"k")).value == b"last"


CHECKS = [
    a_row_is_inserted_replaced_updated_and_deleted,
    a_wrong_version_fails_alone_in_its_batch,
    writes_to_one_key_keep_their_order,
    waiting_requests_share_a_commit,
    writers_that_collide_lose_no_increment,
    pages_are_sorted_complete_and_bounded,
    labels_share_no_row_and_names_are_never_sql,
    what_is_too_large_is_refused_alone,
    a_loser_is_kept_and_reported,
    a_token_shows_whether_rows_are_shared_and_leaves_no_row,
    closing_waits_for_queued_writes_and_refuses_later_ones,
]


def check_delete_all_beside_writes(engine):
    """Each row changes between the scan that finds it and its deletion."""
    keys, scan = [b"%d" % number for number in range(limits.COMMIT_ROWS + 1)], engine.scan
    for key in keys:
        engine.swap([Swap(space, key, 0, 1, b"") for space in ("/s", "/t")])

    def scan_and_write(space, start, values):
        for row in (page := scan(space, start, values)):
            assert engine.swap([Swap(space, row.key, row.version, row.version + 1, b"")]) == [True]
        return page

    engine.scan = scan_and_write
    assert delete_all(engine, "/s") == len(keys)
    assert (engine.count("/s"), engine.count("/t")) == (0, len(keys))
