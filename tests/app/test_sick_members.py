"""Deploys while one worker or link is sick: all promises hold, and the healthy workers go on.

Each planted bug removes one rule of docs/internals/protocol/app.md.
"""

import asyncio
import itertools
import random
from dataclasses import replace
from functools import partial

import pytest

from gossip._app.entries import handover, mover
from gossip._app.messages import Peer
from gossip._app.ownership import asks, feature, members, view, vouches, waits
from gossip._app.ownership.state import OwnerState
from tests.app.pool import assert_caught, on, story_test
from tests.app.site import KEYS, LIMIT, VERSIONS, Site, block_loop, cut, never_at, report_silence


def watched(story):
    async def play(world, **options):
        site = Site(world, **options)
        with pytest.MonkeyPatch.context() as patch:
            site.watch(patch.setattr)
            await story(world, site)
            await site.check_recovery()

    play.__name__ = story.__name__
    return play


@watched
async def blocked_loop(world, site):
    """Two deploys in a row, so that workers that are not settled have successors too."""
    sick, *healthy = random.sample(await site.start(4), 4)
    block_loop(world, sick.host, 55)
    pools, stops = [[each.name for each in healthy]], []
    for _ in range(5):
        new, stop = await site.replace(healthy.pop(0))
        healthy.append(new)
        pools.append([each.name for each in healthy])
        stops.append(stop)
        await asyncio.sleep(1.5)
    keys = never_at(sick, pools)
    await site.check_progress(new, keys)
    await asyncio.gather(*stops)
    await site.check_progress(random.choice(healthy), keys)
    assert not any(map(site._is_lost, keys)), "an entry was lost"
    world._loop.resume(sick.host.process)


@watched
async def cut_link(world, site):
    """The other workers are replaced, and notice nothing."""
    one, other, *healthy = random.sample(await site.start(5), 5)
    cut(world, one.host, other.host, one_way=random.random() < 0.5)
    await asyncio.sleep(random.choice([0, 2, 12]))
    for old in healthy:
        new, stop = await site.replace(old)
        await stop
    await site.check_progress(new, job=True)
    assert not any(map(site._is_lost, KEYS)), "an entry was lost"


@watched
async def slow_start(world, site):
    """A new worker blocks its loop at some point of its start, while others are replaced."""
    healthy = await site.start(3)
    host = site.pool.start()
    await world.until(lambda: site.all[-1].host is host and site.all[-1].app._features._run)
    await asyncio.sleep(random.uniform(0, 0.3))
    block_loop(world, host, 25)
    sick, pools = site.all[-1], [[each.name for each in healthy]]
    sick.stopping = True  # it is no seed
    for _ in range(2):
        new, _ = await site.replace(healthy.pop(0))
        healthy.append(new)
        pools.append([each.name for each in healthy])
        await asyncio.sleep(1.5)
    await site.check_progress(new, never_at(sick, pools), limit=False)
    await world.until(lambda: not host.process.stalled_until, within=60, step=1)


@watched
async def anything(world, site):
    """Workers of several versions start, stop and crash at once, also at the ends of cut links."""
    pool = site.pool
    anchor, *_ = await site.start(random.randint(3, 4))  # so that gossip reaches everybody
    versions = random.choice([["one"], ["one"], ["one", "two"], [*VERSIONS]])
    stops, may_crash = [], True
    for _ in range(8):
        others = [each for each in pool.workers.values() if not each.stopping and each != anchor]
        step = random.choice(["start", "start", "stop", "stop", "block", "break", "crash"])
        if step == "start" or len(others) < 2:
            host = pool.start(partial(site.declare, version=random.choice(versions)))
            for other in others:
                if random.random() < 0.25:
                    cut(world, host, other.host, one_way=random.random() < 0.3)
        elif (worker := random.choice(others)).host.process.stalled_until:
            continue
        elif step == "stop":
            worker.stopping = True
            stops.append(asyncio.ensure_future(pool.stop(worker)))
        elif step == "block":
            block_loop(world, worker.host, random.uniform(0.1, 4))
        elif step == "break":
            for peer in [*worker.app._features._run.context.peers.values()]:
                worker.host.process.context.run(worker.node._links.sockets.drop, peer._connection)
        elif may_crash and "limit" not in site.features:
            await asyncio.sleep(2)  # gossip must know each worker before its voucher crashes
            site.lost.update(KEYS)
            may_crash = False
            pool.kill(worker)
        await asyncio.sleep(random.choice([0, 0.01, 0.1, 0.5, 2]))
    await asyncio.gather(*stops)
    await asyncio.sleep(5)


@watched
async def newcomers_behind_a_cut(world, site):
    """One worker learns of the newcomers only from their voucher, or from gossip."""
    far, voucher = random.sample(await site.start(2), 2)
    await site.pool.add(2, serve=False)  # gossip passes through these
    for first in True, False:
        cut(world, host := site.pool.start(), far.host)
        await world.until(lambda host=host: host.name in site.pool.workers, within=60, step=0.1)
        await asyncio.sleep(2)
        if first and random.random() < 0.5:
            await site.pool.stop(voucher)
        elif first:
            site.lost.update([*voucher.rooms])
            site.pool.kill(voucher)
            await world.until(lambda: not voucher.host.running and len(far.node.alive()) == 4)


@watched
async def newcomers_beside_a_blocked_worker(world, site):
    [old] = await site.start(1)
    block_loop(world, old.host, 20)
    new, _ = await site.pool.add(2)
    for _ in range(LIMIT):
        await asyncio.gather(*(on(new, site.use(new, key)) for key in KEYS))
    await world.until(lambda: not old.host.process.stalled_until, within=60, step=1)


@watched
async def short_lives(world, site):
    """Workers stop while their entries are on the way to them."""
    await site.start(2)
    for _ in range(3):
        host = site.pool.start()
        await world.until(lambda host=host: site.is_sent_entries(host), step=0.001)
        await world.stop(host)


@watched
async def three_versions(world, site):
    """The third version makes the second outrank the first."""
    await site.start(2)
    for version in "apart", "two":
        [new] = await site.pool.add(declare=partial(site.declare, version=version))
        await site.check_progress(new)
    await site.pool.stop(new)


STORIES = [
    *itertools.product([blocked_loop, cut_link, slow_start, anything], ["function", "limit job"]),
    (newcomers_behind_a_cut, "function limit"),
    (newcomers_beside_a_blocked_worker, "function limit job"),
    (short_lives, "function limit job"),
    (three_versions, "function"),
]


@pytest.mark.slow
@pytest.mark.parametrize(("story", "features"), STORIES)
@story_test()
async def test_a_deploy_keeps_its_promises_and_the_healthy_go_on(world, story, features):
    await story(world, features=features)


@pytest.mark.slow
@story_test(seeds=3)
async def test_a_false_report_of_silence_beside_a_cut_link_stops_no_take(world):
    """A dropped worker would need the counts of the other end of the link before it went on."""
    site = Site(world, features="limit")
    world.network(delay=(0.0005, 0.02))
    one, other, *healthy = await site.start(4)
    cut(world, one.host, other.host)
    for silent in True, False:
        await asyncio.sleep(3)
        for worker in one, *healthy:
            report_silence(worker, other.name, silent)
    await asyncio.sleep(3)
    await site.check_progress(healthy[0])


def wait_for_no_leaver(patch):
    awaited = waits.Waits.awaited
    patch(waits.Waits, "awaited", lambda self, *key: awaited(replace(self, above=[]), *key))


def ignore_lists(patch):
    patch(members.Members, "merge", lambda *_: None)


def ignore_strangers(patch):
    patch(members.Members, "strangers", lambda _: [])


def forget_after_a_timeout(patch):
    def is_gone(self, member):
        return self._app.loop.time() > member.heard + 2

    patch(members.Members, "_is_gone", is_gone)
    ignore_strangers(patch)  # its keys would wait for it as a stranger


def never_vouch(patch):
    patch(OwnerState, "vouch", lambda *_: b"")


def pass_on_no_vouch(patch):
    vouch = OwnerState.vouch
    patch(OwnerState, "vouch", lambda self, now: vouch(self, now) if self.settled else b"")


def let_a_vouch_cover_all_keys(patch):
    patch(vouches.Vouches, "has_path", lambda self, _: bool(self.direct))


def check_only_the_root_of_a_path(patch):
    has_path = vouches.Vouches.has_path

    def root_only(self, outranks):
        return has_path(self, lambda voucher: bool(voucher.parents) or outranks(voucher))

    patch(vouches.Vouches, "has_path", root_only)


def never_ask(patch):
    patch(asks.Asks, "ask", lambda *_: None)


def answer_without_the_entry(patch):
    async def at_once(*_):
        return True

    patch(feature.Ownership, "_release_key", at_once)


def accept_any_batch(patch):
    on_batch = handover.Handover._on_batch

    def accept(self, peer: Peer, names: list[str], encoded: list[bytes]) -> bool:
        if not on_batch(self, peer, names, encoded):
            entries = self.groups["bump"].entries
            entries.add(peer.name, [*map(entries.read, encoded)], replace=False)
        return True

    patch(handover.Handover, "_on_batch", accept)


def run_while_the_entry_travels(patch):
    patch(mover.Mover, "_batch_with", lambda *_: None)


def trust_the_order_of_three_versions(patch):
    def tiers(name, versions):
        return view._counts(versions).get(view.merged_group(name, versions), {})

    patch(view, "tiers", tiers)
    patch(waits, "tiers", tiers)


UNSAFE = "two owners|lacks the entry"


@pytest.mark.parametrize(
    ("plant", "story", "features", "symptom"),
    [
        (wait_for_no_leaver, cut_link, "function", UNSAFE),
        (ignore_lists, newcomers_behind_a_cut, "function", UNSAFE),
        (ignore_strangers, newcomers_behind_a_cut, "function", UNSAFE),
        (forget_after_a_timeout, cut_link, "function", UNSAFE),
        (never_vouch, blocked_loop, "function", "no progress"),
        (pass_on_no_vouch, blocked_loop, "function", "no progress"),
        (let_a_vouch_cover_all_keys, newcomers_behind_a_cut, "function", UNSAFE),
        (check_only_the_root_of_a_path, newcomers_behind_a_cut, "function", UNSAFE),
        (never_ask, blocked_loop, "function", "no progress"),
        (answer_without_the_entry, newcomers_behind_a_cut, "function", UNSAFE),
        (accept_any_batch, short_lives, "function", UNSAFE),
        (run_while_the_entry_travels, short_lives, "function", UNSAFE),
        (trust_the_order_of_three_versions, three_versions, "function", UNSAFE + "|no progress"),
    ],
)
def test_a_planted_bug_is_caught(plant, story, features, symptom):
    assert_caught(plant, partial(story, features=features), symptom)
