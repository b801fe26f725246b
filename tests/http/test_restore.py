"""A restore is refused whole, or runs in slices and says if it was interrupted."""

from __future__ import annotations

import asyncio
import gzip
import itertools
import os
import random
import tracemalloc

import pytest

import gossip
from gossip._admin.snapshot_archive import verify
from gossip._serf.record_maps import SharedRecords, Writable
from gossip._tls.intention_match import match_intention
from gossip._tls.spiffe import ServiceName
from gossip.catalog.intentions import Intention, replacement_steps
from gossip.consensus.fence_margin import FENCE_MAX, add_margin
from gossip.servers.http import restore
from tests.support.full_pool import fill
from tests.support.http_client import ask, server
from tests.support.signing_agents import SERVICE, agent, secret
from tests.support.snapshots import key, record, rule, snapshot
from tests.support.waiting import until

OLD = key("mine"), rule("*", "db", "deny"), record("external/db/node", b"{}")


def records(served):
    return dict(served.services.node.state.shared.items())


@pytest.mark.parametrize(
    ("row", "status", "words"),
    [
        (key("k" * 510), 413, "at most 509 bytes"),
        (key("large", bytes(524_289)), 413, "'large'"),
        (record("intention/" + "s" * 600, b""), 413, "at most 512 bytes"),
        (record("external/x/node", bytes(600_000)), 413, "'external/x/node'"),
        (key("flagged", flags=-1), 400, "row 3"),
        (key("flagged", flags="1"), 400, "'flagged'"),
        ({"key": "noise", "value": "not base64"}, 400, "'noise'"),
        (key(7), 400, "row 3"),
        (key("\ud800"), 413, "UTF-8"),
        (key("new"), 400, "'new' twice"),
        (record("config/limit", b"1"), 400, "'config/limit'"),
        ({"table": "later"}, 400, "row 3"),
        ([], 400, "row 3"),
    ],
)
async def test_a_bad_last_row_is_named_and_changes_nothing(row, status, words):
    async with server("a") as a:
        assert (await ask(a.address, "snapshot", snapshot(*OLD))).status == 200
        index = a.services.node.state.index
        refused = await ask(
            a.address, "snapshot", snapshot(key("new"), rule("a", "b", "deny"), row)
        )
        assert (refused.status, words in refused.text) == (status, True), refused.text
        assert refused.text.endswith("nothing was restored\n")
        assert a.services.node.state.index == index


async def test_rules_that_are_too_long_for_the_signed_list_change_nothing(tmp_path):
    async with agent("a", service_key_file=secret(tmp_path, "key", SERVICE)) as a:
        await a.ask("kv/mine", b"1")
        rules = [record(f"intention/s{n}/db", b"x" * 300_000) for n in range(2)]
        assert (await a.ask("snapshot", snapshot(*rules))).status == 413
        assert (await a.ask("kv/?keys")).json == ["mine"]


def test_damage_anywhere_in_the_file_is_refused_or_harmless():
    data = snapshot(*(key(f"k{n}", random.Random(n).randbytes(20)) for n in range(20)))
    for place in range(0, len(data), 7):
        damaged = data[:place] + bytes([data[place] ^ 0x55]) + data[place + 1 :]
        try:
            verify(damaged)
        except gossip.ArgumentError:
            continue
        assert [*restore.read_rows(damaged)] == [*restore.read_rows(data)]
    assert len(gzip.decompress(data)) % 512 == 0


@pytest.fixture
def small_pool(monkeypatch):
    """A pool has room for 100,000 bytes, by the rule of the core."""
    room, write = SharedRecords.room.fget, Writable._write

    def write_if_room(self, name, value, **options):
        if value is not None and SharedRecords(self._access).room < 0:
            raise gossip.NoRoomError("full")
        return write(self, name, value, **options)

    less = (1 << 28) // 8 * 7 - 100_000
    monkeypatch.setattr(SharedRecords, "room", property(lambda self: room(self) - less))
    monkeypatch.setattr(Writable, "_write", write_if_room)


async def test_the_total_counts_and_replaced_keys_make_room(small_pool):
    def keys(prefix, *sizes):
        return snapshot(*(key(f"{prefix}{n}", bytes(size)) for n, size in enumerate(sizes)))

    async with server("a") as a:
        for prefix, *sizes in (
            ("a", 0, 0, 60_000, 60_000),  # the last write may exceed the room
            ("a", 60_000, 30_000, 0, 0),  # later keys make room for earlier ones
            ("b", 60_000, 30_000, 1),
        ):
            assert (await ask(a.address, "snapshot", keys(prefix, *sizes))).status == 200
            found = {name: len(value) - 8 for name, value in records(a).items()}
            assert found == {f"kv/{prefix}{n}": size for n, size in enumerate(sizes)}
        before = records(a)
        refused = await ask(a.address, "snapshot", keys("c", 60_000, 60_000, 1))
        assert (refused.status, records(a)) == (507, before)


def leave_room_for(values, shared):
    """Fills the pool with records that no snapshot holds, because a full snapshot is slow."""
    fill(shared, "filler/")
    for number in range(values):
        del shared[f"filler/{number}"]


async def test_a_snapshot_whose_intentions_need_their_reserve_is_restored():
    async with server("a") as a:
        shared = a.services.node.state.shared
        leave_room_for(4, shared)
        fill(shared)
        for number in range(8):
            shared[f"intention/web-{number}/db"] = b'{"Action": "deny"}'.ljust(500_000)
        saved = await ask(a.address, "snapshot")
        keys = {name for name in shared if name.startswith(("kv/", "intention/"))}
    async with server("b") as b:
        leave_room_for(4, b.services.node.state.shared)
        restored = await ask(b.address, "snapshot", saved.body)
        assert restored.status == 200, restored.text
        assert keys <= {*b.services.node.state.shared}


async def test_a_restore_that_filled_the_pool_and_was_interrupted_can_be_repeated(monkeypatch):
    async def interrupt(_):
        raise gossip.StateError("stopped")

    denial = record("intention/web/db", b'{"Action": "deny"}'.ljust(524_288))
    saved = snapshot(key("longer-than-a-filler", bytes(524_288)), denial)
    async with server("a") as a:
        shared = a.services.node.state.shared
        leave_room_for(1, shared)
        with monkeypatch.context() as patch:
            patch.setattr(restore.Restore, "_write_intentions", interrupt)
            assert (await ask(a.address, "snapshot", saved)).status == 500
        assert shared.room < 0
        for _ in range(2):  # the second time, the full pool has no room for the marker
            restored = await ask(a.address, "snapshot", saved)
            assert restored.status == 200, restored.text
            assert restore.UNFINISHED not in shared
            assert shared.pop("intention/web/db").startswith(b'{"Action": "deny"}')


async def test_intentions_beyond_their_reserve_are_refused_before_any_write(small_pool):
    rules = [record(f"intention/s{n}/db", bytes(500_000)) for n in range(35)]
    async with server("a") as a:
        refused = await ask(a.address, "snapshot", snapshot(*rules))
        assert (refused.status, records(a)) == (507, {})


async def test_the_loop_runs_between_slices_and_a_client_may_disconnect(monkeypatch):
    monkeypatch.setattr(restore, "SLICE_ROWS", 10)
    async with server("a") as a:
        shared = a.services.node.state.shared
        asking = asyncio.create_task(
            ask(a.address, "snapshot", snapshot(*(key(f"k{n}") for n in range(500))))
        )
        counts = [0]
        async with asyncio.timeout(30):
            while len(shared) < 500 or restore.UNFINISHED in shared:
                await asyncio.sleep(0)
                counts.append(len(shared))
                if counts[-1]:
                    asking.cancel()
        assert asking.cancelled()
        assert max(b - a for a, b in itertools.pairwise(counts)) <= 11


@pytest.mark.slow
async def test_a_restore_holds_few_values_in_memory_at_a_time():
    data = snapshot(*(key(f"k{n}", bytes(100_000)) for n in range(200)))
    async with server("a") as a:
        tracemalloc.start()
        try:
            assert (await ask(a.address, "snapshot", data)).json == {"Keys": 200}
            assert tracemalloc.get_traced_memory()[1] < 12_000_000  # the values have 20 MB
        finally:
            tracemalloc.stop()


@pytest.mark.parametrize("error", [gossip.TimeoutExpired, gossip.RequestError])
@pytest.mark.parametrize("lasts", [False, True])
async def test_a_restore_that_reaches_no_member_goes_on_and_warns_if_that_lasts(
    monkeypatch, caplog, error, lasts
):
    async def spread(self, *, timeout=None):
        if lasts or restore.UNFINISHED in self:
            raise error("nobody answers")

    async with server("a") as a:
        monkeypatch.setattr(type(a.services.node.state.shared), "spread", spread)
        reply = await ask(a.address, "snapshot", snapshot(*OLD))
        assert (reply.status, "kv/mine" in records(a)) == (200, True)
    assert ("nobody answers" in reply.headers.get("x-gossip-warnings", "")) == lasts
    assert ("nobody answers" in caplog.text) == lasts


async def test_an_interrupted_restore_says_so_and_can_be_repeated(monkeypatch, caplog):
    new, write = snapshot(key("one"), key("two"), rule("web", "db", "deny")), Writable._write

    def write_but_two(self, name, value, **options):
        if name == b"kv/two":
            raise gossip.NoRoomError("another member has filled the pool")
        return write(self, name, value, **options)

    async with server("a") as a:
        await ask(a.address, "snapshot", snapshot(*OLD))
        with monkeypatch.context() as fault:
            fault.setattr(Writable, "_write", write_but_two)
            broken = await ask(a.address, "snapshot", new)
        assert (broken.status, "interrupted" in broken.text) == (500, True)
        assert "interrupted" in caplog.text
        assert (await ask(a.address, "kv/?keys")).json == ["mine", "one"]  # deletions come last
        [warning] = verify((await ask(a.address, "snapshot?stale")).body).warnings
        assert warning == "a restore at a has not finished"
        assert (await ask(a.address, "snapshot", new)).json == {"Keys": 2}
        assert (await ask(a.address, "kv/?keys")).json == ["one", "two"]
        assert verify((await ask(a.address, "snapshot")).body).warnings == []


@pytest.mark.parametrize("stops", [False, True])
async def test_no_rule_is_relaxed_while_a_member_lacks_the_stricter_ones(
    monkeypatch, caplog, stops
):
    monkeypatch.setattr(restore, "CONFIRM_SECONDS", 3600 if stops else 0.01)
    monkeypatch.setattr("gossip.servers.http.connections.SHUTDOWN_TIMEOUT", 0.01)
    monkeypatch.setattr("gossip._admin.intention_sync.checksum", lambda *_: os.urandom(32))
    async with server("a") as a:
        node = a.services.node
        await ask(a.address, "snapshot", snapshot(rule("*", "db", "deny")))
        async with server("b", node) as b:
            await until(lambda: node.stats().serf["record_peers"])
            new = snapshot(rule("web", "db", "deny"), key("new"))
            asking = asyncio.create_task(ask(a.address, "snapshot", new))
            await until(lambda: "intention/web/db" in records(b))
            if stops:
                await a.close()
                await asyncio.gather(asking, return_exceptions=True)
                assert "the agent stops; the restore was interrupted" in caplog.text
            else:
                assert "have not confirmed the stricter ones: b;" in (await asking).text
                assert "kv/new" in records(a)
            assert "intention/*/db" in records(a)


def test_no_order_of_the_changes_allows_a_call_that_both_sets_of_rules_deny():
    names = [*itertools.product(("web", "Web", "web.dc1", "api", "*"), ("db", "*"))]
    calls = [*itertools.product(("web", "api", "other"), ("db", "cache"), (True, False))]
    allow, deny = b'{"Action":"allow"}', b'{"Action":"deny"}'
    rng = random.Random(1)

    def some_rules():
        chosen = rng.sample(names, rng.randrange(6))
        return {"intention/{}/{}".format(*each): rng.choice((allow, deny, b"?")) for each in chosen}

    def allowed(book):
        rules = [Intention(*name.split("/")[1:], value == allow) for name, value in book.items()]
        for source, destination, default in calls:
            found = match_intention(rules, ServiceName(source, "dc1"), destination, "dc1")
            if found.allowed if found else default:
                yield source, destination, default

    for _ in range(200):
        old, new = some_rules(), some_rules()
        book, permitted = dict(old), {*allowed(old), *allowed(new)}
        for step in replacement_steps(old, new):
            for name in rng.sample([*step], len(step)):
                book[name] = step[name]
                book = {name: value for name, value in book.items() if value is not None}
                assert {*allowed(book)} <= permitted, (old, new, book)
        assert book == new


def test_the_margin_never_lowers_a_token_or_takes_it_past_31_bits():
    assert add_margin(4) == 10_000_004
    assert FENCE_MAX - 1000 < add_margin(FENCE_MAX - 1000) < FENCE_MAX - 100
    assert add_margin(2**40) == 2**40


async def test_a_restore_is_marked_as_unfinished_before_it_deletes_keys_to_make_room(
    small_pool, monkeypatch
):
    write = Writable._write

    def delete_one(self, name, value, **options):
        if name == b"kv/old-1":
            raise gossip.StateError("the node is closed")
        return write(self, name, value, **options)

    async with server("a") as a:
        await ask(a.address, "snapshot", snapshot(key("old-0", bytes(60_000))))
        await ask(a.address, "kv/old-1", b"1")
        monkeypatch.setattr(Writable, "_write", delete_one)
        new = snapshot(key("new", bytes(60_000)), key("old-1", b""))
        assert "interrupted" in (await ask(a.address, "snapshot", new)).text
        assert "kv/old-0" not in records(a)
        assert verify((await ask(a.address, "snapshot?stale")).body).warnings


@pytest.mark.slow
async def test_a_save_holds_the_values_only_once_at_a_time():
    async with server("a") as a:
        for n in range(200):
            a.services.node.state.shared[f"kv/k{n}"] = bytes(100_000)
        tracemalloc.start()
        try:
            assert (await ask(a.address, "snapshot")).status == 200
            assert tracemalloc.get_traced_memory()[1] < 35_000_000  # 27 MB as base64
        finally:
            tracemalloc.stop()
