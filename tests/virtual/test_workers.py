"""Workers that start and end: what a node knows when its start returns, and how its end looks."""

import asyncio
from functools import partial

import pytest

import gossip
import gossip.sim
from tests.virtual.programs import member, pool, seen_by


async def worker(name, found, **settings):
    """A worker without an address and without seeds. It notes what it knows after its start."""
    async with gossip.Node(name, **settings) as node:
        found[name] = {each.name for each in node.alive()}
        await asyncio.Future()


async def restart_the_first_of_three(world):
    found = {}
    first, *_ = [await world.run(worker, name, found) for name in "abc"]
    await world.stop(first)
    await world.restart(first)
    return found["a"]


@gossip.sim.test(seeds=3)
async def test_the_first_worker_knows_the_others_when_it_has_restarted(world):
    assert await restart_the_first_of_three(world) == {"a", "b", "c"}


def test_a_world_would_show_a_start_that_does_not_look_for_the_others(monkeypatch):
    monkeypatch.setattr(
        "gossip._runtime.join.local_join.LocalJoin.run", lambda *_: asyncio.sleep(0)
    )
    assert gossip.sim.World(seed=1).play(restart_the_first_of_three) == {"a"}


@gossip.sim.test(seeds=3)
async def test_of_any_two_workers_that_start_together_one_knows_the_other(world):
    found = {}
    hosts = [world.start(worker, f"w{n}", found) for n in range(12)]
    await world.until(lambda: len(found) == len(hosts))
    assert all(one in found[other] or other in found[one] for one in found for other in found)


@gossip.sim.test(seeds=1)
async def test_workers_with_different_labels_form_different_pools(world):
    found = {}
    for name in "a1", "b1", "a2", "b2":
        await world.run(partial(worker, label=name[0]), name, found)
    assert (found["a2"], found["b2"]) == ({"a1", "a2"}, {"b1", "b2"})


@gossip.sim.test(seeds=2)
async def test_a_stopped_worker_does_not_hold_up_a_start_and_is_joined_later(world):
    found = {}
    stopped = await world.run(worker, "stopped", found)
    world.stall(stopped, 30)
    began = world.now
    new = await world.run(partial(worker, state=True), "new", found)
    assert world.now - began < 0.5
    assert not new.node.state.ready
    await world.until(lambda: seen_by(new) == ["new", "stopped"] and new.node.state.ready)


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_many_stopped_workers_hold_up_a_start_no_longer_than_one(world):
    found = {}
    for host in [await world.run(worker, f"w{n}", found) for n in range(20)]:
        world.stall(host, 30)
    began = world.now
    await world.run(worker, "new", found)
    assert world.now - began < 0.3


@gossip.sim.test(seeds=1)
async def test_two_nodes_of_one_host_have_topics(world):
    async with (
        gossip.Node("a", bind="127.0.0.1:7001", topics=True) as a,
        gossip.Node("b", bind="127.0.0.1:7002", topics=True, seeds=[str(a.address)]) as b,
        b.topic("news") as news,
    ):
        a.topic("news").publish(b"next door")
        assert (await news.get(timeout=1)).data == b"next door"


# State.


async def with_state(name, found, seeds=("web-0",), **settings):
    async with gossip.Node(name, seeds=seeds, state=True, **settings) as node:
        found[name] = node.state.ready, len(node.state.shared)
        await asyncio.Future()


async def pool_with_records(world, size, count):
    hosts = await pool(world, size, partial(member, state=True))
    for number in range(count):
        hosts[0].node.state.shared[f"key/{number}"] = bytes(200)
    await world.until(lambda: all(len(host.node.state.shared) == count for host in hosts))
    return hosts


@pytest.mark.slow
@gossip.sim.test(seeds=4)
async def test_new_nodes_have_all_records_although_most_of_their_peers_are_as_new(world):
    found = {}
    await pool_with_records(world, 1, 1000)  # several answers
    for number in range(8):
        world.start(with_state, f"new-{number}", found)
    await world.until(lambda: len(found) == 8)
    assert set(found.values()) == {(True, 1000)}


@gossip.sim.test(seeds=6)
async def test_a_member_that_does_not_answer_does_not_keep_a_new_node_from_the_records(world):
    found = {}
    hosts = await pool_with_records(world, 3, 5)
    world.stall(hosts[1], 20)
    world.crash(hosts[2])
    await world.run(with_state, "new", found)
    assert found["new"] == (True, 5)


@gossip.sim.test(seeds=1)
async def test_a_start_waits_for_as_long_as_records_keep_coming(world, caplog):
    found = {}
    await pool_with_records(world, 1, 2000)
    world.network(delay=(0.6, 0.6))
    began = world.now
    await world.run(with_state, "new", found)
    assert found["new"] == (True, 2000)
    assert world.now - began > 15
    assert "no records" not in caplog.text


@gossip.sim.test(seeds=1)
async def test_a_start_goes_on_when_records_stop_coming_and_says_so(world, caplog):
    found = {}
    (old,) = await pool_with_records(world, 1, 2000)
    world.network(delay=(0.1, 0.1))
    new = world.start(partial(with_state, seeds=["web-0"], suspicion_mult=30), "new", found)
    await asyncio.sleep(1.5)
    world.stall(old, 20)
    await world.until(lambda: found, within=12)
    ready, count = found["new"]
    assert (ready, 0 < count < 2000) == (False, True)
    assert "new: no records of the pool have arrived for 10 s" in caplog.text
    await world.until(lambda: new.node.state.ready)
    assert len(new.node.state.shared) == 2000


@gossip.sim.test(seeds=1)
async def test_the_first_node_is_ready_at_once_but_not_one_whose_seeds_are_away(world):
    found, began = {}, world.now
    first = await world.run(with_state, "web-0", found)
    assert (found["web-0"], world.now) == ((True, 0), pytest.approx(began, abs=0.01))
    first.node.state.shared["limit"] = b"10"
    world.network(loss=1)
    new = await world.run(with_state, "new", found)
    assert found["new"] == (False, 0)
    world.network(loss=0)
    await world.until(lambda: new.node.state.ready)
    assert new.node.state.shared["limit"] == b"10"


@gossip.sim.test(seeds=1)
async def test_a_later_join_waits_for_the_records_too(world):
    await pool_with_records(world, 2, 5)
    async with gossip.Node("late", bind="127.0.0.1:0", state=True) as node:
        await node.join("web-0")
        assert (node.state.ready, len(node.state.shared)) == (True, 5)


@gossip.sim.test(seeds=1)
async def test_a_join_whose_timeout_ends_before_the_records_raises(world):
    await pool_with_records(world, 1, 2000)
    world.network(delay=(0.1, 0.1))
    async with gossip.Node("late", bind="127.0.0.1:0", state=True) as node:
        with pytest.raises(gossip.TimeoutExpired, match="has joined, but not all records"):
            await node.join("web-0", timeout=1)
        await world.until(lambda: node.state.ready)
        assert len(node.state.shared) == 2000


@gossip.sim.test(seeds=1)
async def test_a_silent_seed_leaves_a_join_time_for_the_records(world):
    hosts = await pool_with_records(world, 2, 5)
    world.network(delay=(0.01, 0.01))
    world.stall(hosts[1], 20)
    async with gossip.Node("late", bind="127.0.0.1:0", state=True) as node:
        report = await node.join("web-0", "web-1", timeout=1)
        assert report.failed
        assert (node.state.ready, len(node.state.shared)) == (True, 5)


@gossip.sim.test(seeds=2)
async def test_a_default_of_two_new_machines_loses_against_the_value_of_the_pool(world):
    seeds = ["web-0", "a", "b"]
    old = await world.run(with_state, "web-0", {}, seeds)
    old.node.state.shared["limit"] = b"500"
    world.partition([], [old])  # new hosts join the first group
    _, new = [await world.run(with_state, name, {}, seeds) for name in "ab"]
    assert new.node.state.shared.setdefault("limit", b"10") == b"10"
    world.heal()
    await world.until(lambda: new.node.state.shared["limit"] == b"500", within=300)
    assert old.node.state.shared["limit"] == b"500"


@gossip.sim.test(seeds=2)
async def test_a_write_of_an_equal_value_wins_as_the_later_one_and_wakes_no_watcher(world):
    hosts = await pool_with_records(world, 2, 1)
    first, second = (host.node.state.shared for host in hosts)
    value, index = second["key/0"], second.index
    world.partition(hosts[:1], hosts[1:])
    first["key/0"] = b"earlier"
    await asyncio.sleep(0.1)
    second["key/0"] = value
    world.heal()
    await world.until(lambda: first["key/0"] == value)
    assert second.index_of("key/") <= index


# Ending.


async def leaves_by_hand(name):
    node = await gossip.Node(name, seeds=["web-0"]).start()
    try:
        await asyncio.Future()
    finally:
        await node.leave()
        await node.close()


@pytest.mark.slow
@pytest.mark.parametrize("program", [member, leaves_by_hand])
@pytest.mark.parametrize("lag", [0, 0.05, 0.25, 0.45])
def test_a_reload_is_no_crash_whenever_the_new_worker_comes(program, lag):
    async def reload(world, delay):
        async def stop(host, after):
            await asyncio.sleep(after)
            await world.stop(host)

        hosts = await pool(world, 3, program)
        await asyncio.sleep(1)
        stopping = asyncio.gather(*map(stop, hosts, (0, 0, lag)))
        await asyncio.sleep(delay)
        new = await world.run(member, "new")
        await stopping
        await asyncio.sleep(10)
        return {each.name for each in new.node.members() if each.status != "left"}

    for seed, delay in enumerate([0, 0.002, 0.1, 0.2, 0.3, 0.4, 0.5, 0.7, 1.0]):
        assert gossip.sim.World(seed=seed).play(partial(reload, delay=delay)) == {"new"}, delay


@gossip.sim.test(seeds=3)
async def test_a_script_ends_at_once_and_all_members_have_what_it_sent(world):
    settings = {"state": True, "topics": True}
    hosts = await pool(world, 5, partial(member, **settings))
    events = [each.node.events(gossip.UserEvent, snapshot=False) for each in hosts]
    async with hosts[4].node.topic("news") as news:
        async with gossip.Node("script", seeds=["web-0"], **settings) as node:
            node.topic("news").publish(b"published")
            node.send_event("sent")
            node.state.shared["written"] = b"yes"
            began = world.now
        assert world.now - began < 0.1
        assert (await news.get()).data == b"published"
    for host, heard in zip(hosts, events, strict=True):
        assert host.node.member("script").status == "left"
        assert host.node.state.shared["written"] == b"yes"
        assert (await heard.get(timeout=0.01)).name == "sent"


@gossip.sim.test(seeds=2)
async def test_a_leave_that_a_member_does_not_confirm_takes_its_time_to_spread(world):
    *others, cut_off, leaving = await pool(world, 4)
    world.block([leaving], [cut_off])
    began = world.now
    await world.stop(leaving)
    assert 1 < world.now - began < 4
    assert {each.node.member("web-3").status for each in (*others, cut_off)} == {"left"}


@gossip.sim.test(seeds=1)
async def test_a_last_broadcast_is_sent_as_often_as_any(world):
    (host,) = await pool(world, 1)
    messages = host.node.events(gossip.MessageReceived, snapshot=False)
    async with gossip.Node("script", seeds=["web-0"]) as node:
        world.network(loss=1)
        node.broadcast(b"last")
        await asyncio.sleep(0.001)
        world.network(loss=0)
    assert (await messages.get(timeout=1)).payload == b"last"


@gossip.sim.test(seeds=1)
async def test_a_last_query_is_sent_although_nobody_waits_for_the_answers(world):
    (host,) = await pool(world, 1)
    queries = host.node.events(gossip.QueryReceived, snapshot=False)
    async with gossip.Node("script", seeds=["web-0"], early_gossip=False) as node:
        node.query("reload")
    assert (await queries.get(timeout=1)).name == "reload"


@gossip.sim.test(seeds=1)
async def test_a_query_that_is_over_does_not_delay_the_end(world):
    await pool(world, 1)
    async with gossip.Node("script", seeds=["web-0"]) as node:
        await node.query("_serf_ping", ack=True).responses()
        began = world.now
    assert world.now - began < 0.1


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_in_a_pool_that_starts_at_once_not_every_node_compares_with_every_other(world):
    size, nodes = 40, []

    async def stateful(name):
        node = gossip.Node(name, seeds=["w0", "w1", "w2"], state=True, plaintext=True)
        nodes.append(node)
        async with node:
            await asyncio.Future()

    for number in range(size):
        world.start(stateful, f"w{number}")
    await asyncio.sleep(2)
    assert all(node.state.ready for node in nodes)
    assert sum(node.stats().serf["record_comparisons"] for node in nodes) < size * size / 2


@gossip.sim.test(seeds=1)
async def test_a_leave_reaches_members_that_get_no_udp(world):
    hosts, network = await pool(world, 4), world._network
    numbers = [number for host in hosts for number in network.numbers_of(host)]
    async with gossip.Node("leaver", seeds=["web-0"]) as node:
        await world.until(lambda: all(len(host.node.alive()) == 5 for host in hosts))
        for number in numbers:
            network.engine.link(max(numbers) + 1, number, datagrams=False)
        await node.leave()
        assert {host.node.member("leaver").status for host in hosts} == {"left"}
