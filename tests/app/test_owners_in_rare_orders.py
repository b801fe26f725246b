"""Orders of events that random deploys rarely draw: members that return, or that only some know."""

import asyncio
import itertools
import random
from typing import Any

import pytest

import gossip
from gossip._app import limits
from gossip._app.entries.receivers import Receivers
from gossip._app.ownership import majority
from gossip._app.ownership.feature import Ownership
from gossip._app.ownership.members import Members
from gossip._app.ownership.state import OwnerState
from gossip._app.ownership.view import Servers
from tests.app.pool import Pool, assert_caught, on, story_test
from tests.app.site import KEYS, LIMIT, Site, block_loop, cut, never_at


def declare(app, worker):
    rooms = gossip.Entries[Any, Any]()
    worker.rooms = rooms.local

    @app.function(handover=rooms, timeout=30, serial=False)
    async def bump(key: str, seconds: float) -> tuple[str, int]:
        await asyncio.sleep(seconds)
        rooms[key] = rooms.get(key, 0) + 1
        return worker.name, rooms[key]

    worker.bump = bump


def key_ranked(*order):
    keys, servers = map("room{}".format, itertools.count()), Servers(order)
    return next(key for key in keys if servers.ranking(key.encode()) == [*order])


async def call(worker, key, seconds=0.0):
    """Returns the owner and the count, or the error's text and None."""
    try:
        return await on(worker, worker.bump.at_owner(key, seconds))
    except gossip.GossipError as error:
        return str(error), None


async def call_until_owned_by(name, worker, key, durations, every):
    calls = []
    while not any(each.done() and each.result()[0] == name for each in calls[-50:]):
        calls += [asyncio.ensure_future(call(worker, key, each)) for each in durations]
        await asyncio.sleep(every)
    return [count for _, count in await asyncio.gather(*calls)]


async def partitioned(world):
    a, b, c = await Pool(world, declare).add(3)
    await asyncio.sleep(2)
    world.partition([a.host], [b.host, c.host])
    await world.until(lambda: (len(a.node.alive()), len(b.node.alive())) == (1, 2), within=120)
    return a, b, c


@story_test()
async def test_an_asker_learns_of_the_third_member_that_has_got_the_entry(world):
    pool, key = Pool(world, declare), key_ranked("w2", "w1", "w0")
    [former] = await pool.add()
    moving = asyncio.ensure_future(call(former, key, 10))
    delaying_the_release = asyncio.ensure_future(call(former, key_ranked("w1", "w0", "w2"), 25))
    [asker] = await pool.add()
    await asyncio.sleep(1)
    cut(world, pool.start(), asker.host)
    assert await moving == ("w0", 1)
    await asyncio.sleep(1)
    assert await call(asker, key) == ("bump did not run: w1 has no connection to w2", None)
    await delaying_the_release


@story_test()
async def test_a_caller_learns_of_the_newcomer_that_it_cannot_reach(world):
    pool = Pool(world, declare)
    _, caller = await pool.add(2)
    cut(world, pool.start(), caller.host)
    await asyncio.sleep(15)
    text, _ = await call(caller, key_ranked("w2", "w0", "w1"))
    assert "w1 has no connection to w2" in text


@story_test()
async def test_a_key_has_one_owner_when_a_partition_heals_except_for_one_link(world):
    a, b, _ = workers = await partitioned(world)
    world.heal()
    cut(world, a.host, b.host)
    await world.until(lambda: all(len(each.node.alive()) == 3 for each in workers), within=200)
    await asyncio.sleep(10)
    results = [await call(each, key_ranked("w0", "w1", "w2")) for each in workers]
    assert {name for name, count in results if count} <= {"w0"}


@pytest.mark.slow
@story_test(seeds=2)
async def test_after_a_partition_the_owner_waits_for_the_entry_of_the_other_side(world):
    _, caller, _ = await partitioned(world)
    await asyncio.sleep(20)
    key = key_ranked("w0", "w1", "w2")
    await call(caller, key)
    world.heal()
    counts = await call_until_owned_by("w0", caller, key, [0, 0.3], every=0.1)
    assert sorted(counts) == [*range(2, len(counts) + 2)]


async def calls_while_a_failed_worker_resumes(world):
    world.network(delay=(0.001, 0.01))
    paused, caller, _ = await Pool(world, declare).add(3)
    key = key_ranked("w0", "w1", "w2")
    await asyncio.sleep(2)
    await call(caller, key)
    world.stall(paused.host, 30)
    await asyncio.sleep(29.5)
    for _ in range(5):
        await call(caller, key)
    assert min(await call_until_owned_by("w0", caller, key, [0], every=0.003)) == 6, "stale"


@pytest.mark.slow
@story_test(seeds=3)
async def test_no_call_runs_on_the_stale_entry_of_a_worker_that_has_just_resumed(world):
    await calls_while_a_failed_worker_resumes(world)


def keep_the_term_when_dropped(patch):
    begin = OwnerState.begin_term
    patch(OwnerState, "begin_term", lambda self, now: self.settled or begin(self, now))


@story_test()
async def test_a_stale_entry_does_not_replace_that_of_a_worker_that_was_only_blocked(world):
    pool, key = Pool(world, declare), key_ranked("w2", "w0", "w1")
    paused, caller = await pool.add(2)
    await asyncio.sleep(2)
    await call(caller, key)
    world.stall(paused.host, 40)
    paused.stopping = True  # it is no seed
    await world.until(lambda: len(caller.node.alive()) == 1, within=30)
    [new] = await pool.add()
    for _ in range(5):
        await call(caller, key)
    block_loop(world, new.host, 2.5)
    await asyncio.sleep(70)
    assert await call(caller, key) == ("w2", 6)


async def newcomers_that_have_not_met_the_members_with_the_counts(world):
    """They are a majority. One old member is cut off from them, and the other blocks its loop
    before it has sent them a row."""
    site = Site(world, "limit", calls=0)
    far, near = await site.start(2)
    for _ in range(LIMIT - 1):
        await site.check_progress(near)
    [owners] = near.app._features._run._owners
    owners._releases._release = lambda _: asyncio.Event().wait()
    hosts = [site.pool.start() for _ in range(3)]
    for host in hosts:
        cut(world, host, far.host)
    await world.until(lambda: len(site.pool.workers) == 5, within=60)
    block_loop(world, near.host, 20)
    new = site.pool.workers[hosts[0].name]
    for _ in range(3):
        await asyncio.gather(*(on(new, site.take(new, key)) for key in KEYS))
    site.check_safety()


def vote_against_any_member(patch):
    def suspects(members, lost, is_responsive):
        return {each.name: True for each in members if not is_responsive(each.name)}

    patch(majority, "suspects", suspects)


async def two_workers_are_busy_while_a_third_stops(world):
    """The second one may get busy before or after the first has been dropped."""
    site = Site(world, "limit", calls=0)
    first, second, leaver, caller, *_ = random.sample(await site.start(6), 6)
    for _ in range(LIMIT - 1):
        await site.check_progress(caller)
    block_loop(world, first.host, 8)
    stop = asyncio.ensure_future(site.pool.stop(leaver))
    await asyncio.sleep(random.choice([0, 0, 0.5, 0.9]))
    block_loop(world, second.host, 8)
    for _ in range(5):
        await asyncio.sleep(1)
        await asyncio.gather(*(on(caller, site.take(caller, key)) for key in KEYS))
    await stop
    await site.check_recovery()


def vote_against_two_members(patch):
    patch(majority, "_is_undecided", lambda _: False)


async def the_owner_of_a_job_stops_while_its_link_to_the_next_is_down(world):
    """Without the release, the next owner needs a sync, which the blocked worker holds up."""
    site = Site(world, "job", calls=0)
    workers = {each.name: each for each in await site.start(4)}
    leaver, successor, _, sick = map(workers.get, Servers(workers).ranking(b"report"))
    block_loop(world, sick.host, 40)
    peer = leaver.app._features._run.context.peers[successor.name]
    leaver.host.process.context.run(leaver.node._links.sockets.drop, peer._connection)
    cut(world, leaver.host, successor.host)
    stop = asyncio.ensure_future(site.pool.stop(leaver))
    await asyncio.sleep(3.5)
    world.heal()
    await stop
    await site.check_progress(successor, job=True)


def wait_for_no_acknowledgement(patch):
    drain = Ownership.drain

    def impatient(self):
        self._acknowledgements._is_patient = False
        return drain(self)

    patch(Ownership, "drain", impatient)


async def all_are_replaced_beside_a_blocked_worker(world):
    """As at gunicorn's SIGHUP: for a while the blocked worker is the only active one."""
    site = Site(world, "function", calls=0)
    sick, *old = await site.start(3)
    block_loop(world, sick.host, 45)
    stop = asyncio.ensure_future(site.pool.stop(*old))
    await asyncio.sleep(2)
    hosts = [site.pool.start(seeds=[old[0].name]) for _ in range(3)]
    await stop
    keys = never_at(sick, [[each.name for each in old], [each.name for each in hosts]])
    site.pool.kill(sick)
    await asyncio.sleep(8)
    await site.check_progress(site.pool.workers[hosts[0].name], keys)
    assert {site.counts[key] for key in keys} == {2}, "an entry was lost"


def send_without_a_ping(patch):
    patch(Receivers, "peer", lambda self, name: self._peers.get(name))


async def the_voucher_leaves_behind_a_cut(world):
    """`far` has heard of the newcomer only while that was starting."""
    pool, key = Pool(world, declare), key_ranked("w2", "w1", "w3", "w0")
    _, voucher = await pool.add(2)
    await asyncio.sleep(2)
    await call(voucher, key)
    may_serve = asyncio.Event()
    has_met = Ownership._has_met_the_pool
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            Ownership,
            "_has_met_the_pool",
            lambda self: has_met(self) and (self._name != "w2" or may_serve.is_set()),
        )
        patch.setattr("gossip._app.limits.DISCOVER_SECONDS", 30)
        newcomer, far = pool.start(), pool.start()
        for host in newcomer, voucher.host:
            cut(world, far, host)
        await world.until(lambda: "w3" in pool.workers, within=60)
        await asyncio.sleep(2)
        may_serve.set()
        await world.until(lambda: "w2" in pool.workers, within=60)
    await pool.stop(voucher)
    await asyncio.sleep(3)
    assert await call(pool.workers["w2"], key) == ("w2", 2)
    assert (await call(pool.workers["w3"], key))[1] is None, "two owners"


def trust_a_list_that_says_starting(patch):
    patch(Members, "starting_unseen", lambda _: [])


BUGS = [
    (send_without_a_ping, all_are_replaced_beside_a_blocked_worker, "was lost"),
    (trust_a_list_that_says_starting, the_voucher_leaves_behind_a_cut, "two owners"),
    (vote_against_any_member, newcomers_that_have_not_met_the_members_with_the_counts, "too much"),
    (vote_against_two_members, two_workers_are_busy_while_a_third_stops, "too much"),
    (
        wait_for_no_acknowledgement,
        the_owner_of_a_job_stops_while_its_link_to_the_next_is_down,
        "no progress",
    ),
]


@pytest.mark.slow
@pytest.mark.parametrize("story", [story for _, story, _ in BUGS])
@story_test(seeds=2)
async def test_the_promises_hold_beside_a_cut_link_or_a_blocked_loop(world, story):
    await story(world)


@pytest.mark.parametrize(
    ("plant", "story", "symptom"),
    [(keep_the_term_when_dropped, calls_while_a_failed_worker_resumes, "stale"), *BUGS],
)
def test_a_planted_bug_is_caught(plant, story, symptom):
    assert_caught(plant, story, symptom)


@pytest.mark.slow
@story_test()
async def test_the_log_names_the_blocked_worker_for_which_the_job_of_a_crashed_one_waits(
    world, caplog
):
    site = Site(world, "job", calls=0)
    workers = {each.name: each for each in await site.start(4)}
    crashed, successor, _, sick = map(workers.get, Servers(workers).ranking(b"report"))
    block_loop(world, sick.host, 20)
    site.pool.kill(crashed)
    await asyncio.sleep(18)
    assert f"cannot take over keys of its jobs: they wait for {sick.name}" in caplog.text
    await asyncio.sleep(3)
    await site.check_progress(successor, job=True)
    site.check_safety()


@story_test()
async def test_a_sender_of_entries_waits_only_until_its_ping_is_answered(world):
    world.network(delay=(0.001, 0.001))
    sender, _ = await Pool(world, declare).add(2)
    app = sender.app._features._run.context

    async def seconds_waited_for(name):
        receivers, began = Receivers(app, app.peers, bool), world.now
        assert receivers.peer(name) is None
        await receivers.wait(name)
        assert receivers.peer(name) is app.peers.get(name)
        return world.now - began

    assert await on(sender, seconds_waited_for("w1")) < limits.REFUSED_SECONDS / 2
    assert await on(sender, seconds_waited_for("gone")) == pytest.approx(
        limits.REFUSED_SECONDS, abs=0.005
    )


@story_test(seeds=2)
async def test_a_worker_that_is_stopped_as_soon_as_its_successor_runs_has_vouched_for_it(world):
    """Beside a blocked worker the successor cannot settle, so it needs that vouch."""
    site = Site(world, "function", calls=0)
    old, sick = await site.start(2)
    world.network(delay=(0.05, 0.06))
    block_loop(world, sick.host, 30)
    [new] = await site.pool.add()
    stop = asyncio.ensure_future(site.pool.stop(old))
    await site.check_progress(new, never_at(sick, [[old.name], [new.name]]))
    await stop
    site.check_safety()
