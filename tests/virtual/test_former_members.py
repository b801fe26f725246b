"""Seeds that were away for days, and addresses that have gone to another pool."""

import asyncio

import pytest

import gossip
import gossip.sim
from tests.virtual.idle_hours import HOUR, idle_for


async def member(name, settings):
    async with gossip.Node(**{"name": name} | settings):
        await asyncio.Event().wait()


def alive(host):
    return {each.name for each in host.node.alive()}


@pytest.mark.slow
@pytest.mark.parametrize(("settings", "heals"), [({}, True), ({"heal_time": HOUR}, False)])
@gossip.sim.test(seeds=1, within=30 * HOUR)
async def test_seeds_are_dialed_after_a_day_unless_heal_time_is_set(world, settings, heals):
    a, b = [await world.run(member, name, {"seeds": ["a"]} | settings) for name in "ab"]
    world.partition([a], [b])
    await idle_for(26 * HOUR)
    assert b.node.member("a") is None
    world.heal()
    await asyncio.sleep(120)
    assert (alive(a) == {"a", "b"}) == heals


async def start_pool(world, **settings):
    """Returns three members, and the settings for the next start on the host of the last."""
    own = {name: {"seeds": ["a"]} | settings for name in "abc"}
    hosts = [await world.run(member, name, own[name]) for name in own]
    await asyncio.sleep(5)
    own["c"].update(name="stranger", seeds=["c"])
    return *hosts, own["c"]


@gossip.sim.test(seeds=2)
async def test_a_leave_does_not_join_the_node_that_has_a_former_members_address(world):
    a, b, c, _ = await start_pool(world)
    await world.stop(c)
    await asyncio.sleep(2)
    await world.restart(c)
    await world.stop(b)
    await asyncio.sleep(20)
    assert (alive(a), alive(c)) == ({"a"}, {"stranger"})


@gossip.sim.test(seeds=1)
async def test_a_leave_reaches_a_member_that_has_left_but_still_runs(world):
    _, b, c, _ = await start_pool(world)
    await c.node.leave()
    before = c.node.stats().core["push_pulls_received"]
    await world.stop(b)
    assert c.node.stats().core["push_pulls_received"] == before + 1


@gossip.sim.test(seeds=1)
async def test_a_redial_that_meets_a_stranger_does_not_advise_sharing_the_key(world, caplog):
    a, b, c, stranger = await start_pool(world, key=b"1" * 32)
    world.crash(c)
    await asyncio.sleep(60)
    stranger["key"] = b"2" * 32
    await world.restart(c)
    await world.until(lambda: a.node.problems() + b.node.problems(), within=300, step=1)
    texts = [each.text for each in a.node.problems() + b.node.problems()]
    logged = [text for text in caplog.messages if "cannot exchange state" in text]
    assert len(logged) >= 2
    for text in texts + logged:
        assert "another pool" in text
        assert text.startswith("stranger") or "different encryption key" in text
        assert text.startswith("stranger") or "same key" not in text
