"""`members`, `alive` and rings are updated by change, and always equal a fresh read."""

from __future__ import annotations

import random
from collections import Counter
from types import SimpleNamespace

import pytest

import gossip
from gossip._runtime.handles import member_lists, sorted_members
from gossip._serf.query_arguments import QueryParams
from gossip._util.answering import share_work
from gossip.members import TAGS_SLOT
from tests.support.call_counts import python_calls
from tests.support.invented_members import QUIET, alive, random_claim, receive
from tests.support.nodes import PATIENT, serf_node
from tests.support.waiting import until

FILTERS = [{}, {"role": "web"}, {"role": "db", "zone": "x"}, {"role": "nobody"}]


def fresh(node):
    return sorted(node._driver.layer.members(), key=lambda one: one.name)


def fresh_alive(node, tags):
    up = [one for one in fresh(node) if one.status in ("alive", "suspect")]
    return [one for one in up if tags.items() <= one.tags.items()]


@pytest.mark.parametrize(("seed", "scanned"), [(0, 256), (1, 1), (2, 1)])
async def test_random_changes_give_what_the_core_has(seed, scanned, monkeypatch):
    monkeypatch.setattr(member_lists, "LISTS_MAX", 3 + 2 * seed)
    monkeypatch.setattr(member_lists, "SCAN_MAX", scanned)
    monkeypatch.setattr(sorted_members, "CHUNK", scanned)
    rng, statuses = random.Random(seed), set()
    async with serf_node("a", **QUIET) as node:
        for step in range(1, 300):
            receive(node, random_claim(rng, 12, step))
            if rng.random() < 0.1:  # changes only Serf's table
                name = f"m{rng.randrange(12)}".encode()
                layer = node._driver.layer
                layer.serf.force_leave(name, rng.random() < 0.5, layer.now())
            if rng.random() < 0.3:
                assert node.members() == fresh(node)
            tags = rng.choice(FILTERS)
            assert node.alive(**tags) == fresh_alive(node, tags)
            assert node.answering(**tags) == share_work(fresh_alive(node, tags))
            assert node._lists.leaving() == [it for it in fresh(node) if it.status == "leaving"]
            statuses |= {one.status for one in fresh(node)}
        await node.close()
    assert statuses == set(gossip.Status)


@pytest.mark.parametrize("seed", range(3))
async def test_a_repeated_query_awaits_the_rows_that_its_members_have_now(seed, monkeypatch):
    monkeypatch.setattr(member_lists, "SCAN_MAX", 1)
    rng, rows_of_names = random.Random(seed), set()
    async with serf_node("a", **QUIET) as node:
        layer = node._driver.layer
        for step in range(1, 500):
            receive(node, random_claim(rng, 12, step))
            for one in fresh(node):
                if one.status in ("failed", "left"):  # frees its row for the next that joins
                    layer.serf.force_leave(one.name.encode(), True, layer.now())
            filters, tags = rng.choice(
                [
                    ({"exactly": {"role": "web"}}, {"role": "web"}),
                    ({"tags": {"role": "^d"}}, {"role": "db"}),
                    ({"tags": {"role": "^w"}}, {"role": "web"}),
                    ({"tags": {"role": "^d"}, "exactly": {"zone": "x"}}, FILTERS[2]),
                ]
            )
            members, rows = layer.matching(QueryParams("q", b"", **filters))
            assert members == fresh_alive(node, tags)
            assert rows == layer.rows_of(members)
            rows_of_names |= {*zip((one.name for one in members), rows, strict=True)}
        await node.close()
    assert len(rows_of_names) > len(dict(rows_of_names)), "some members have had several rows"


async def test_a_new_filter_reads_the_tags_of_few_members():
    async with serf_node("a", **QUIET) as node:
        receive(node, *(alive(n, role="web", id=str(n)) for n in range(1000)))
        node.alive(role="web", id="0")
        earlier = node.members()
        receive(node, alive(0, 2, role="web", id="7"))
        assert [one.name for one in node.alive(role="web", id="7")] == ["m0", "m7"]
        assert len(node._lists.candidates({"role": "web", "id": "7"}, node.members())) < 30
        assert node._lists.select_alive({"id": "0"}, earlier) == [earlier[1]]
        await node.close()


async def test_a_memberlist_gives_what_the_core_has():
    rng = random.Random(0)
    async with gossip.Memberlist("a", **PATIENT | QUIET) as node:
        for step in range(1, 200):
            receive(node, random_claim(rng, 12, step))
            assert (node.members(), node.alive()) == (fresh(node), fresh_alive(node, {}))
        await node.close()


async def test_one_change_makes_one_member_and_too_many_for_the_log_lose_nothing():
    async with serf_node("a", **QUIET) as node:
        receive(node, *(alive(number, role="web") for number in range(10)))
        before = node.alive(role="web")
        receive(node, alive(3, 2, role="web", zone="x"))
        after = node.alive(role="web")
        assert [new.name for old, new in zip(before, after, strict=True) if old is not new] == [
            "m3"
        ]
        assert node.alive(zone="x")[0] is after[3]
        receive(node, alive(5, 2, role="db"), *(alive(3, 3 + each) for each in range(5000)))
        assert node.alive(role="db") == fresh_alive(node, {"role": "db"}) != []
        await node.close()


@pytest.mark.parametrize("recent", [2, 1024])
async def test_a_ring_and_its_changes_equal_those_of_a_new_ring(recent, monkeypatch):
    monkeypatch.setattr("gossip._runtime.handles.ring_members.RECENT_MAX", recent)
    monkeypatch.setattr(sorted_members, "CHUNK", 2)
    rng = random.Random(recent)
    async with serf_node("a", tags={"role": "web"}, **QUIET) as node:
        ring = gossip.Ring(node, role="web")
        for step in range(1, 100):
            before = ring._current()
            receive(node, *(random_claim(rng, 12, 4 * step + n) for n in range(rng.randrange(4))))
            await until(lambda: not node._driver.core.waiting, every=0)
            new = gossip.Ring(node, role="web")
            names = [one.name for one in new.members()]
            assert [one.name for one in ring.members()] == names
            for key in ("k", "user:1", "user:2"):
                assert ring.owner(key).name == new.owner(key).name == ring.replicas(key, 2)[0].name
            known = {one.name for one in before.as_tuple}
            if change := ring._diff(before, ring._current()):
                known -= {one.name for one in change.left}
                known |= {one.name for one in change.joined}
            assert sorted(known) == names
        await node.close()


async def test_a_snapshot_has_the_members_that_were_converted_before():
    async with serf_node("a", **QUIET) as node:
        receive(node, *(alive(number, role="web") for number in range(10)))
        members = node.members()
        snapshot = await node.events().get()
        assert [*map(id, snapshot.members)] == [*map(id, members)]
        await node.close()


@pytest.mark.parametrize("joins", [1, 2, 10])
async def test_a_snapshot_matches_its_events_though_members_join_while_it_is_read(joins):
    async with serf_node("a", **QUIET) as node:
        lists, numbers = node._lists, [*range(joins)]

        def read_during_a_join(read=lists.all):
            if numbers:
                receive(node, alive(numbers.pop()))
            return read()

        lists.all = read_during_a_join
        events = node.events(gossip.MemberJoined)
        assert len(numbers) == max(0, joins - 3), "it does not wait for the end of a flood"
        receive(node, alive(99))
        assert (await events.get()).members == tuple(fresh(node)[:-1])
        assert (await events.get()).member.name == "m99"
        await node.close()


async def test_calls_with_a_small_answer_run_no_function_for_each_member():
    async with serf_node("a", **QUIET) as node:
        receive(node, *(alive(n, role="db" if n else "web") for n in range(500)))
        await until(lambda: not node._driver.core.waiting, every=0)
        ring, watch = gossip.Ring(node, where={}), node.watch_answering()
        ring.members(), await anext(watch)
        receive(node, alive(0, 2, role="web", zone="x"))
        with python_calls() as called:
            assert len(await anext(watch)) == 501
            assert [one.name for one in await node.wait_for(1, role="web")] == ["m0"]
            for filters in {"role": "web"}, {"tags": {"role": "w.b"}}:
                node.query("q", **filters).close()
            with pytest.raises(gossip.TimeoutExpired, match="1 of 2 members"):
                await node.wait_for(2, role="web", timeout=0.001)
            assert len(ring.replicas("key", 3)) == 3
        assert max(Counter(called).values()) < 100
        await node.close()


async def test_an_event_reaches_its_reader_past_all_that_has_no_use_for_it():
    async with serf_node("a", **QUIET) as node:
        events = node.events(gossip.MemberJoined, gossip.UserEvent, snapshot=False)
        with python_calls() as called:
            receive(node, alive(1))
            await events.get()
        assert "Links._is_needed" not in called
        with python_calls() as called:
            node.send_event("deploy")
            await events.get()
        assert "EventLog.report" not in called
        await node.close()


async def test_a_query_for_named_members_matches_its_tags_against_those_alone(monkeypatch):
    async with serf_node("a", **QUIET) as node:
        layer, matched = node._driver.layer, []
        receive(node, *(alive(n, role="web" if n < 90 else "db", id=str(n)) for n in range(100)))
        select = layer.select_by_patterns
        monkeypatch.setattr(
            layer, "select_by_patterns", lambda *both: matched.extend(both[1]) or select(*both)
        )
        names = "m17", "m12", "m12", "m20", "m91", "unknown"
        call = QueryParams("q", b"", nodes=names, tags={"id": "1"}, exactly={"role": "web"})
        members, rows = layer._awaited(call)
        assert [one.name for one in members] == ["m12", "m17"]
        assert rows == layer.rows_of(members).tobytes()
        assert [one.name for one in matched] == ["m12", "m17", "m20"]
        await node.close()


async def test_a_query_for_many_named_members_converts_none_of_them_again():
    async with serf_node("a", **QUIET) as node:
        receive(node, *(alive(n, role="web" if n < 90 else "db") for n in range(100)))
        web = node.alive(role="web")
        names = tuple(f"m{number}" for number in range(10, 200))
        call = QueryParams("q", b"", nodes=names, exactly={"role": "web"})
        members, rows = node._driver.layer._awaited(call)
        assert [*map(id, members)] == [id(one) for one in web if one.name in names]
        assert len(members) == 80
        assert rows == node._driver.layer.rows_of(members).tobytes()
        await node.close()


async def test_a_small_answer_after_a_change_does_not_list_all_members(monkeypatch):
    async with serf_node("a", **QUIET) as node:
        receive(node, *(alive(n, id=str(n)) for n in range(20)))
        await until(lambda: not node._driver.core.waiting, every=0)
        ring = gossip.Ring(node)
        owner, _ = ring.owner("k"), node.answering(id="7")
        monkeypatch.delattr(sorted_members.SortedMembers, "as_list")
        receive(node, alive(3, 2, id="7"))
        await until(lambda: not node._driver.core.waiting, every=0)
        assert [one.name for one in node.answering(id="7")] == ["m3", "m7"]
        assert ring.owner("k").name == ring.replicas("k", 3)[0].name == owner.name
        monkeypatch.undo()
        await node.close()


@pytest.mark.parametrize("chunk", [1, 2, 5])
def test_sorted_members_equal_a_sorted_list_and_a_change_leaves_the_original(chunk, monkeypatch):
    monkeypatch.setattr(sorted_members, "CHUNK", chunk)
    rng, names = random.Random(chunk), [f"m{number}" for number in range(40)]
    model = {name: SimpleNamespace(name=name) for name in rng.sample(names, 20)}
    members, sizes = sorted_members.SortedMembers.of([*model.values()]), set()
    for step in range(600):
        changed = rng.sample(names, rng.choice([0, 1, 1, 3, 15]))
        before, listed = members, members.as_list().copy()
        for name in changed:
            model.pop(name, None)
            if rng.random() < (0, 1, 0.5)[step // 100 % 3]:
                model[name] = SimpleNamespace(name=name, step=step)
        members, assignments = members.replaced(changed, model.get)
        expected = [model[each] for each in sorted(model)]
        assert members.as_list() == [*map(members.at, range(len(model)))] == expected
        for name in rng.sample(names, 5):
            at = sorted_members.locate(expected, name)
            assert members.find(name) == (expected[at], at)
        assert [*map(before.at, range(len(listed)))] == listed
        for at, found in assignments:
            listed[at] = found
        assert listed == expected
        assert max(map(len, members._chunks)) < 2 * chunk
        sizes.add(len(model))
    assert {0, len(names)} <= sizes


async def test_many_changes_are_read_at_once_and_filters_decode_no_tags():
    async with serf_node("a", **QUIET) as node:
        node.alive(role="web")
        receive(node, *(alive(n, role=["web", "db"][n % 2], id=str(n)) for n in range(400)))
        with python_calls() as called:
            found = node.alive(role="web")
        assert len(called) < 100
        assert {TAGS_SLOT.__get__(one) for one in found} == {...}
        assert found == fresh_alive(node, {"role": "web"}) != []
        await node.close()
